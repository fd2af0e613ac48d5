---------------------------------- MODULE Swim ----------------------------------
(* Who is alive? Members probe each other and spread what they find out. Probes fail by mistake, messages arrive late,
   twice or never, and members crash and restart.

   What a member knows about another one is a record: its incarnation, its version, and its state. Of two records the
   greater one is right, so the order in which they arrive doesn't matter. Only a member itself raises its incarnation,
   when it restarts, and its version, when others suspect it.

   The operators in the code:

   - `Merged`: `Table::merge`
   - `Refuted`: `Gossip::hear_about_self`
   - `Gossip`, `Arrive`: `Gossip::learn`, for each member in a message
   - `Detect`, `Mistake`: `Gossip::accuse`, after direct and indirect probes have failed
   - `IsAcknowledged`: `Gossip::on_ack`
   - `Declare`: `Gossip::judge`
   - `Leave`: `Gossip::say_goodbye`
   - `Forget`: `Table::forget_one`
   - `Restart`, `RestartWiped`: a start with a higher incarnation, or with a lower one because the clock was set back

   Differences from the code:

   - Any member may gossip to any other, and a suspicion may end at any moment. There are no packets, time, metadata
     or other clusters. `SwimValues` has the keys.
   - If a trusted member is reported dead, the code first suspects it for a period.
   - The module forgets a dead member only when nothing says that it is alive. The code waits 60 periods, and until the
     dead outnumber the living. If older news turn up then, the member returns until it is probed again. *)
EXTENDS Naturals, FiniteSets, TLC

CONSTANTS
    Members,
    Mistakes,       \* How often the probe of a running member fails.
    Crashes,        \* How often a member crashes or leaves.
    Wipes,          \* How often a member restarts without its disk, and so with its first incarnation.
    Delays,         \* How many messages arrive late, and any number of times.
    Forgets,        \* How often a member forgets a dead one.
    Fault           \* "none", or a mistake that the properties must find.

VARIABLES
    up,             \* Whether a member is running.
    known,          \* What each member knows about each. Of a stopped member, only its own record is left, on its disk.
    late,           \* Messages that may still arrive.
    buried,         \* The greatest record with which each member has ever seen each other one dead.
    spent           \* How often each limited thing has happened.

vars == <<up, known, late, buried, spent>>

(* A record is <<incarnation, version, state>>. *)
Alive == 1
Suspect == 2
Dead == 3
Left == 4
Unknown == <<0, 0, 0>>
First == <<1, 0, Alive>>
StateOf(record) == record[3]
IsDown(record) == StateOf(record) \in {Dead, Left}
In(record, state) == <<record[1], record[2], state>>

IsGreater(a, b) ==
    \/ a[1] > b[1]
    \/ a[1] = b[1] /\ (a[2] > b[2] \/ (a[2] = b[2] /\ a[3] > b[3]))

---------------------------------------------------------------------------------
(* Records. *)

Merged(old, new) ==
    IF old = Unknown THEN IF StateOf(new) = Alive \/ Fault = "suspicion-creates" THEN new ELSE old
    ELSE IF IsGreater(new, old) \/ (Fault = "late-alive" /\ StateOf(new) = Alive /\ IsDown(old)) THEN new
    ELSE old

(* A member hears something about itself that is greater than its own record. It is running, so it raises that. *)
Refuted(own, new) ==
    IF ~IsGreater(new, own) \/ Fault = "no-refutation" THEN own
    ELSE IF new[1] = own[1] THEN <<own[1], new[2] + 1, Alive>>
    ELSE IF Fault = "keep-incarnation" THEN own
    ELSE <<new[1] + 1, 0, Alive>>

Learn(n, x, record) ==
    /\ record # known[n][x]
    /\ known' = [known EXCEPT ![n][x] = record]
    /\ buried' = IF IsDown(record) /\ IsGreater(record, buried[n][x]) THEN [buried EXCEPT ![n][x] = record] ELSE buried

Hear(n, x, record) == Learn(n, x, IF n = x THEN Refuted(known[n][n], record) ELSE Merged(known[n][x], record))

Spend(what, limit) == spent[what] < limit /\ spent' = [spent EXCEPT ![what] = @ + 1]

---------------------------------------------------------------------------------
(* Messages. Those that are lost are simply never sent here. *)

Gossip(m, n, x) ==
    /\ m # n /\ up[m] /\ up[n]
    /\ known[m][x] # Unknown
    /\ Hear(n, x, known[m][x])
    /\ UNCHANGED <<up, late, spent>>

Delay(m, x) ==
    /\ up[m] /\ known[m][x] # Unknown
    /\ Spend("delays", Delays)
    /\ late' = late \cup {<<x, known[m][x]>>}
    /\ UNCHANGED <<up, known, buried>>

Arrive(n, message) ==
    /\ up[n]
    /\ Hear(n, message[1], message[2])
    /\ UNCHANGED <<up, late, spent>>

---------------------------------------------------------------------------------
(* Failure detection. *)

Doubt(n, x) ==
    /\ n # x /\ up[n]
    /\ StateOf(known[n][x]) = Alive
    /\ Learn(n, x, IF Fault = "others-raise" THEN <<known[n][x][1], known[n][x][2] + 1, Suspect>>
                   ELSE In(known[n][x], Suspect))

(* Any other running member may have taken over the address of a stopped one, and then answers the probes that are sent there.
   Only an answer from the target of the probe counts. *)
Answering(n, x) == IF up[x] THEN {x} ELSE {m \in Members \ {n} : up[m]}
IsAcknowledged(n, x) == \E m \in Answering(n, x) : m = x \/ Fault = "any-ack"

(* Direct and indirect probes fail. *)
Detect(n, x) == ~IsAcknowledged(n, x) /\ Doubt(n, x) /\ UNCHANGED <<up, late, spent>>
Mistake(n, x) == up[x] /\ Doubt(n, x) /\ Spend("mistakes", Mistakes) /\ UNCHANGED <<up, late>>

(* Nobody has refuted the suspicion in time. *)
Declare(n, x) ==
    /\ n # x /\ up[n]
    /\ StateOf(known[n][x]) = Suspect
    /\ Learn(n, x, In(known[n][x], Dead))
    /\ UNCHANGED <<up, late, spent>>

(* A dead member is forgotten after a long time. By then, nobody believes or says that it is alive. *)
Forget(n, x) ==
    /\ up[n] /\ IsDown(known[n][x])
    /\ \/ Fault = "forget-early"
       \/ /\ \A m \in Members : up[m] => StateOf(known[m][x]) # Alive
          /\ \A message \in late : message[1] = x => StateOf(message[2]) # Alive
    /\ Spend("forgets", Forgets)
    /\ known' = [known EXCEPT ![n][x] = Unknown]
    /\ UNCHANGED <<up, late, buried>>

---------------------------------------------------------------------------------
(* Members come and go. *)

Alone(n, own) == [x \in Members |-> IF x = n THEN own ELSE Unknown]
Fresh == [x \in Members |-> Unknown]

Stop(n) ==
    /\ up[n]
    /\ Spend("crashes", Crashes)
    /\ up' = [up EXCEPT ![n] = FALSE]
    /\ buried' = [buried EXCEPT ![n] = Fresh]
    /\ UNCHANGED late

Crash(n) == Stop(n) /\ known' = [known EXCEPT ![n] = Alone(n, known[n][n])]

(* A member tells all others that it leaves. Messages get lost, so any of them may hear it. *)
Leave(n, reached) ==
    /\ reached # {} /\ \A m \in reached : m # n /\ up[m]
    /\ up[n]
    /\ Spend("crashes", Crashes)
    /\ up' = [up EXCEPT ![n] = FALSE]
    /\ LET Heard(m) == Merged(known[m][n], In(known[n][n], Left))
       IN /\ known' = [m \in Members |->
                IF m = n THEN Alone(n, known[n][n])
                ELSE IF m \in reached THEN [known[m] EXCEPT ![n] = Heard(m)]
                ELSE known[m]]
          /\ buried' = [m \in Members |->
                IF m = n THEN Fresh
                ELSE IF m \in reached /\ IsDown(Heard(m)) THEN [buried[m] EXCEPT ![n] = Heard(m)]
                ELSE buried[m]]
    /\ UNCHANGED late

Begin(n, incarnation) ==
    /\ ~up[n]
    /\ up' = [up EXCEPT ![n] = TRUE]
    /\ known' = [known EXCEPT ![n] = Alone(n, <<incarnation, 0, Alive>>)]
    /\ UNCHANGED <<late, buried>>
Restart(n) == Begin(n, known[n][n][1] + 1) /\ UNCHANGED spent
RestartWiped(n) == Begin(n, 1) /\ Spend("wipes", Wipes)

---------------------------------------------------------------------------------

Init ==
    /\ up = [n \in Members |-> TRUE]
    /\ known = [n \in Members |-> [x \in Members |-> First]]
    /\ late = {}
    /\ buried = [n \in Members |-> Fresh]
    /\ spent = [mistakes |-> 0, crashes |-> 0, wipes |-> 0, delays |-> 0, forgets |-> 0]

Next ==
    \/ \E n, x \in Members :
        \/ Detect(n, x) \/ Mistake(n, x) \/ Declare(n, x) \/ Forget(n, x) \/ Delay(n, x)
        \/ \E m \in Members : Gossip(m, n, x)
    \/ \E n \in Members : Crash(n) \/ Restart(n) \/ RestartWiped(n) \/ \E message \in late : Arrive(n, message)
    \/ \E n \in Members, reached \in SUBSET Members : Leave(n, reached)

Spec == Init /\ [][Next]_vars

(* Messages get through again and again, and timeouts pass. *)
Fair ==
    \A n, x \in Members :
        /\ WF_vars(Detect(n, x)) /\ WF_vars(Declare(n, x))
        /\ \A m \in Members : WF_vars(Gossip(m, n, x))
FairSpec == Spec /\ Fair

Symmetry == Permutations(Members)

---------------------------------------------------------------------------------
(* Safety. *)

States == {Alive, Suspect, Dead, Left}
TypeOK ==
    \A n, x \in Members :
        /\ known[n][x] = Unknown \/ (known[n][x][1] > 0 /\ known[n][x][3] \in States)
        /\ up[n] => StateOf(known[n][n]) = Alive
        /\ (~up[n] /\ x # n) => known[n][x] = Unknown

(* Once a member has seen another one dead, it never believes in the same or an older record of it again. *)
NoResurrection ==
    \A n, x \in Members :
        (known[n][x] # Unknown /\ ~IsDown(known[n][x])) => IsGreater(known[n][x], buried[n][x])

(* Nobody knows more about a member than the member itself. (If it has lost its disk, others do.) *)
OnlyOwnersRaise ==
    \A n, x \in Members : ~IsGreater(In(known[n][x], 0), In(known[x][x], 0))

(* Records only grow, unless they are forgotten. Only a record that says "alive" makes an unknown member known. *)
Stays(n) == up[n] /\ up'[n]
KnowledgeGrows ==
    [][\A n, x \in Members : (Stays(n) /\ known'[n][x] # Unknown) => ~IsGreater(known[n][x], known'[n][x])]_vars
OnlyAliveCreates ==
    [][\A n, x \in Members :
        (Stays(n) /\ known[n][x] = Unknown /\ known'[n][x] # Unknown) => StateOf(known'[n][x]) = Alive]_vars

(* Liveness: in the end, all running members know that exactly they are alive. *)
Running == {n \in Members : up[n]}
Agreement == <>[](\A n \in Running : {x \in Members : StateOf(known[n][x]) = Alive} = Running)

---------------------------------------------------------------------------------
(* Things that must be possible. Each says that something never happens, and a cfg shows that this is wrong. *)

NeverRefuted == \A n \in Members : known[n][n][2] = 0
NeverDeadByMistake == \A n, x \in Members : (up[x] /\ IsDown(known[n][x])) => known[n][x][1] < known[x][x][1]
NeverForgotten == spent.forgets = 0
NeverBack == \A n, x \in Members : n # x => ~(known[n][x][1] > 1 /\ buried[n][x] # Unknown /\ ~IsDown(known[n][x]))
=================================================================================
