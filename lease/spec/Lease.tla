---------------------------------- MODULE Lease ----------------------------------
(* One lock, holders that want it, and grantors that follow each other. When may a grantor give the lock to somebody else?

   Time passes in ticks, and everybody counts them. A holder's clock may miss one tick in every term. Messages take any
   number of ticks, arrive twice, or get lost.

   The operators in the code:

   - `Ask`, `Hear`, `left`: `Holder::sent`, `Holder::renewed`, `Holder::left`
   - `Grant`: `Grantor::renew`, or `Table::apply` if the lock is free or the lease may have ended
   - `AskToEnd`: `Grantor::poll`
   - `End`: `Table::maintain`
   - `Elect`: `Upkeep::Lead`, then `Grantor::new`
   - `Release`: `Holder::lost`, then `Operation::Release`

   With punctual leaders, a crashed holder's lock is free after at most two TTLs, plus one for each new leader
   (`lease-in-time`). That takes a last request delayed by a whole TTL; usually it takes less than one.

   The replicated table is a single variable, and only a holder's clock can be slow. Queues, shared locks, lock delays and
   checkpoints of the remaining time are left to `tests/rules`. *)
EXTENDS Naturals, FiniteSets, TLC

CONSTANTS
    Holders,
    Term,           \* How long a lease lasts, in ticks of the grantor.
    Elections,      \* How many grantors follow the first one.
    Fault,          \* "none", or a mistake that the properties must find.
    Limit           \* How long a crashed holder keeps the lock if grantors are punctual. 0 if they may be late.

VARIABLES
    owner,          \* Who has the lock according to the replicated table, or Nobody.
    grantor,        \* The latest grantor. Earlier ones may still believe that they lead.
    age,            \* For each grantor, the ticks since it renewed the lease.
    asked,          \* Grantors that have asked the table to end the lease, as they know it.
    ends,           \* Grantors whose request to end the lease is on its way.
    requests,       \* Requests on their way: who sent them, and how long ago by the sender's clock.
    answers,        \* Successful answers on their way, with the age of their request.
    left,           \* For each holder, how many ticks it may still use the lock.
    exact,          \* For each holder, how many ticks its clock counts before it may miss another one.
    crashed,        \* Holders that have stopped for good.
    waited          \* For how many ticks a crashed holder has had the lock. Always 0 if grantors may be late.

vars == <<owner, grantor, age, asked, ends, requests, answers, left, exact, crashed, waited>>

Nobody == "nobody"
Grantors == 0..Elections
(* A holder stops one tick early, since its clock may have missed one. *)
OwnTerm == IF Fault = "equal-clocks" THEN Term ELSE Term - 1
Max(a, b) == IF a > b THEN a ELSE b
Min(a, b) == IF a < b THEN a ELSE b

TypeOK ==
    /\ owner \in Holders \cup {Nobody}
    /\ grantor \in Grantors
    /\ age \in [Grantors -> 0..Term]
    /\ asked \subseteq Grantors /\ ends \subseteq Grantors
    /\ requests \subseteq Holders \X (0..Term) /\ answers \subseteq Holders \X (0..Term)
    /\ left \in [Holders -> 0..Term] /\ exact \in [Holders -> 0..Term]
    /\ crashed \subseteq Holders /\ waited \in 0..Limit + 1

Init ==
    /\ owner = Nobody /\ grantor = 0 /\ age = [g \in Grantors |-> 0]
    /\ asked = {} /\ ends = {} /\ requests = {} /\ answers = {}
    /\ left = [h \in Holders |-> 0] /\ exact = [h \in Holders |-> 0] /\ crashed = {} /\ waited = 0

---------------------------------------------------------------------------------
(* Holders. *)

(* Asks for the lock, or for a renewal. Nothing more happens to a request that is as old as a term. *)
Ask(h) ==
    /\ h \notin crashed /\ <<h, 0>> \notin requests
    /\ requests' = requests \cup {<<h, 0>>}
    /\ UNCHANGED <<owner, grantor, age, asked, ends, answers, left, exact, crashed, waited>>

(* The lease counts from when the request was sent. *)
Hear(h) ==
    /\ h \notin crashed
    /\ \E answer \in answers :
        LET passed == IF Fault = "count-from-answer" THEN 0 ELSE Min(answer[2], OwnTerm)
        IN  answer[1] = h /\ OwnTerm - passed > left[h] /\ left' = [left EXCEPT ![h] = OwnTerm - passed]
    /\ UNCHANGED <<owner, grantor, age, asked, ends, requests, answers, exact, crashed, waited>>

(* Returns the lock. What is still on its way belongs to this attempt, and the next one ignores it. *)
Release(h) ==
    /\ left[h] > 0 /\ owner = h
    /\ owner' = Nobody /\ left' = [left EXCEPT ![h] = 0]
    /\ requests' = {m \in requests : m[1] # h} /\ answers' = {m \in answers : m[1] # h}
    /\ ends' = {}
    /\ UNCHANGED <<grantor, age, asked, exact, crashed, waited>>

Crash(h) ==
    /\ h \notin crashed
    /\ crashed' = crashed \cup {h} /\ left' = [left EXCEPT ![h] = 0]
    /\ UNCHANGED <<owner, grantor, age, asked, ends, requests, answers, exact, waited>>

---------------------------------------------------------------------------------
(* Grantors. *)

(* The latest grantor answers, because only it can confirm that it leads. If the lease may have ended, the table decides, and
   earlier requests to end the lease no longer count. *)
Grant ==
    \E request \in requests :
        LET h == request[1]
            in_memory == owner = h /\ (grantor \notin asked \/ Fault = "renew-ending")
        IN  /\ owner \in {h, Nobody}
            /\ owner' = h /\ age' = [age EXCEPT ![grantor] = 0]
            /\ answers' = answers \cup {request}
            /\ asked' = IF in_memory THEN asked ELSE asked \ {grantor}
            /\ ends' = IF in_memory \/ Fault = "end-renewed" THEN ends ELSE {}
            /\ UNCHANGED <<grantor, requests, left, exact, crashed, waited>>

(* A grantor that was replaced does this too. *)
AskToEnd(g) ==
    /\ g <= grantor /\ owner # Nobody /\ age[g] = Term /\ g \notin ends
    /\ ends' = ends \cup {g} /\ asked' = asked \cup {g}
    /\ UNCHANGED <<owner, grantor, age, requests, answers, left, exact, crashed, waited>>

(* The table ends the lease, if the latest grantor asked for it. *)
End(g) ==
    /\ g \in ends
    /\ ends' = ends \ {g}
    /\ owner' = IF g = grantor \/ Fault = "any-grantor" THEN Nobody ELSE owner
    /\ UNCHANGED <<grantor, age, asked, requests, answers, left, exact, crashed, waited>>

(* The next grantor doesn't know of renewals, so it starts a full term. *)
Elect ==
    /\ grantor < Elections
    /\ grantor' = grantor + 1
    /\ age' = [age EXCEPT ![grantor + 1] = IF Fault = "no-term-at-takeover" THEN Term - 1 ELSE 0]
    /\ UNCHANGED <<owner, asked, ends, requests, answers, left, exact, crashed, waited>>

---------------------------------------------------------------------------------
(* Time. *)

(* The leader has something to do. *)
IsDue == grantor \in ends \/ (owner # Nobody /\ age[grantor] = Term)

(* All clocks advance, except those that miss this tick. *)
Tick ==
    /\ Limit = 0 \/ ~IsDue
    /\ \E missing \in SUBSET {h \in Holders : exact[h] = 0} :
        LET Later(m) == IF m[1] \in missing THEN m ELSE <<m[1], m[2] + 1>>
            Aged(messages) == {m \in {Later(it) : it \in messages} : m[2] < Term}
        IN  /\ age' = [g \in Grantors |-> IF g > grantor \/ Fault = "no-timer" THEN age[g] ELSE Min(age[g] + 1, Term)]
            /\ left' = [h \in Holders |-> IF h \in missing \/ left[h] = 0 THEN left[h] ELSE left[h] - 1]
            /\ exact' = [h \in Holders |-> IF h \in missing THEN Term ELSE Max(exact[h], 1) - 1]
            /\ requests' = Aged(requests) /\ answers' = Aged(answers)
            /\ waited' = IF Limit > 0 /\ owner \in crashed THEN Min(waited + 1, Limit + 1) ELSE 0
            /\ UNCHANGED <<owner, grantor, asked, ends, crashed>>

Next ==
    \/ \E h \in Holders : Ask(h) \/ Hear(h) \/ Release(h) \/ Crash(h)
    \/ Grant \/ Elect \/ Tick
    \/ \E g \in Grantors : AskToEnd(g) \/ End(g)

Spec == Init /\ [][Next]_vars

(* Time passes, and grantors do their work. Nobody has to crash, ask or be elected. *)
FairSpec == Spec /\ WF_vars(Tick) /\ \A g \in Grantors : WF_vars(AskToEnd(g)) /\ WF_vars(End(g))

---------------------------------------------------------------------------------
(* Two holders never use the lock at the same time. *)
OneHolder == Cardinality({h \in Holders : left[h] > 0}) <= 1

(* Who uses the lock also has it. *)
HolderIsOwner == \A h \in Holders : left[h] > 0 => owner = h

(* If a holder crashes, others can have the lock. *)
CrashedHolderLosesLock == \A h \in Holders : h \in crashed ~> owner # h

(* It doesn't take longer than this. *)
FreeInTime == waited <= Limit

(* The lock passes from one holder to another although the first one never returned it. *)
NeverTaken == ~(\E h \in crashed : \E other \in Holders \ crashed : left[other] > 0 /\ owner = other /\ grantor > 0)

Symmetry == Permutations(Holders)
=================================================================================
