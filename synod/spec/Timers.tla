-------------------------------- MODULE Timers --------------------------------
(* Time and timers in the log.                                                                                     *)
(*                                                                                                                 *)
(* A leader puts a stamp before each batch. It names the latest stamp that the leader knows, and says how much     *)
(* time the leader has measured since it wrote or applied that one. The log's clock advances by that amount only   *)
(* if the named stamp is the previous one in the log, so no interval counts twice. A stamp fires a due timer.      *)
(*                                                                                                                 *)
(* A stamp also has a wall time, which commands see. It advances by at least as much as the log's clock, so that   *)
(* a timer's command sees its deadline whatever the leader's clock reads. For that, a leader must know the wall    *)
(* time so far, and so it counts no time until it has applied the first stamp of its term.                         *)
(*                                                                                                                 *)
(* The log is that of any protocol with matching prefixes: an election keeps the committed entries, and any number *)
(* of the others. Monotonic clocks have no common origin and start again with a process. Wall clocks are arbitrary.*)

(* There is one timer, no clock drift and no `synodctl reset-time`. Only tests and simulations check that a
   timer does fire. *)

EXTENDS Integers, Sequences

CONSTANTS Nodes, MaxTime, MaxLog, Delay

VARIABLES
    time,       \* real time, which no node can read
    log,        \* stamps; `schedules` says that the batch behind one sets the timer
    commit,
    leader,
    term,       \* the index of the leader's first stamp, and the highest wall time that it has written
    known,      \* per node: the index of the latest stamp that it knows, and the real time at which it learned of it
    applied     \* per node: how much of the log its state contains

vars == <<time, log, commit, leader, term, known, applied>>

Max(a, b) == IF a > b THEN a ELSE b
Initial == [elapsed |-> 0, wall |-> 0, due |-> -1, setAt |-> -1, deadline |-> -1, fired |-> <<>>]
NewTerm == [first |-> 0, wall |-> 0]

\* The rules that the planted faults replace.
Credit(state, stamp, index) == IF stamp.after = index - 1 /\ index > 1 THEN stamp.since ELSE 0
Wall(state, stamp) == Max(state.wall, stamp.wall)
DueAfterFiring(state) == -1
WallOfStamp(clock, logged, since) == Max(clock, logged + since)
IsUnsure == term.first > applied[leader]
KnownAfterElection(node) == IF known[node].index > applied[node] THEN [index |-> applied[node], at |-> time] ELSE known[node]

Apply(state, stamp, index) ==
    LET ticked == [state EXCEPT !.elapsed = @ + Credit(state, stamp, index), !.wall = Wall(state, stamp)]
        fired == IF ticked.due >= 0 /\ ticked.due <= ticked.elapsed
                 THEN [ticked EXCEPT !.due = DueAfterFiring(ticked), !.fired = Append(@, [at |-> stamp.at, wall |-> ticked.wall])]
                 ELSE ticked
    IN IF stamp.schedules /\ fired.setAt < 0
       THEN [fired EXCEPT !.due = fired.elapsed + Delay, !.setAt = stamp.at, !.deadline = fired.wall + Delay]
       ELSE fired

RECURSIVE StateAt(_)
StateAt(index) == IF index = 0 THEN Initial ELSE Apply(StateAt(index - 1), log[index], index)

Init ==
    /\ time = 0 /\ log = <<>> /\ commit = 0 /\ leader \in Nodes /\ term = NewTerm
    /\ known = [node \in Nodes |-> [index |-> 0, at |-> 0]]
    /\ applied = [node \in Nodes |-> 0]

Pass == time < MaxTime /\ time' = time + 1 /\ UNCHANGED <<log, commit, leader, term, known, applied>>

\* Only the first two batches can schedule, and only the first stamp has a wall clock that is ahead. That keeps the model small.
Stamp ==
    /\ Len(log) < MaxLog
    /\ LET since == IF IsUnsure THEN 0 ELSE time - known[leader].at
           wall == WallOfStamp(IF log = <<>> THEN 1 ELSE 0, Max(StateAt(applied[leader]).wall, term.wall), since)
       IN /\ \E schedules \in {FALSE, Len(log) < 2} :
              log' = Append(log, [after |-> known[leader].index, since |-> since, at |-> time, wall |-> wall, schedules |-> schedules])
          /\ term' = [first |-> IF term = NewTerm THEN Len(log) + 1 ELSE term.first, wall |-> Max(term.wall, wall)]
    /\ known' = [known EXCEPT ![leader] = [index |-> Len(log) + 1, at |-> time]]
    /\ UNCHANGED <<time, commit, leader, applied>>

\* Applying an entry shows that it is committed.
Learn(node) ==
    /\ applied[node] < Len(log)
    /\ applied' = [applied EXCEPT ![node] = @ + 1]
    /\ commit' = Max(commit, applied'[node])
    /\ known' = [known EXCEPT ![node] = IF @.index < applied'[node] THEN [index |-> applied'[node], at |-> time] ELSE @]
    /\ UNCHANGED <<time, log, leader, term>>

Elect(node) ==
    /\ leader' = node /\ term' = NewTerm
    /\ \E kept \in commit..Len(log) : log' = SubSeq(log, 1, kept)
    /\ known' = [it \in Nodes |-> KnownAfterElection(it)]
    /\ UNCHANGED <<time, commit, applied>>

\* A follower restarts, and restores a snapshot or opens its database.
Restart(node) ==
    /\ node # leader
    /\ \E index \in 0..commit :
        /\ applied' = [applied EXCEPT ![node] = index]
        /\ known' = [known EXCEPT ![node] = [index |-> index, at |-> time]]
    /\ UNCHANGED <<time, log, commit, leader, term>>

Next == Pass \/ Stamp \/ \E node \in Nodes : Learn(node) \/ Elect(node) \/ Restart(node)
Spec == Init /\ [][Next]_vars

NeverEarly == LET state == StateAt(commit) IN \A i \in DOMAIN state.fired : state.fired[i].at >= state.setAt + Delay
SeesItsDeadline == LET state == StateAt(commit) IN \A i \in DOMAIN state.fired : state.fired[i].wall >= state.deadline
AtMostOnce == Len(StateAt(commit).fired) <= 1
NeverGoesBack == \A index \in 1..commit : StateAt(index).wall >= StateAt(index - 1).wall

\* Violated, which shows that a timer can fire without any delay.
NeverOnTime == LET state == StateAt(commit) IN \A i \in DOMAIN state.fired : state.fired[i].at # state.setAt + Delay
===============================================================================
