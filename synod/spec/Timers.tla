-------------------------------- MODULE Timers --------------------------------
(* Time and timers in the log.                                                                                     *)
(*                                                                                                                 *)
(* A leader puts a stamp before each batch. It names the latest stamp that the leader knows, and says how much     *)
(* time the leader has measured since it wrote or applied that one. The log's clock advances by that amount only   *)
(* if the named stamp is the previous one in the log, so no interval counts twice. A stamp fires a due timer.      *)
(*                                                                                                                 *)
(* The log is that of any protocol with matching prefixes: an election keeps the committed entries, and any number *)
(* of the others. Monotonic clocks have no common origin and start again with a process. Wall clocks are arbitrary.*)
EXTENDS Integers, Sequences

CONSTANTS Nodes, MaxTime, MaxLog, Delay

VARIABLES
    time,       \* real time, which no node can read
    log,        \* stamps; `schedules` says that the batch behind one sets the timer
    commit,
    leader,
    known,      \* per node: the index of the latest stamp that it knows, and the real time at which it learned of it
    applied     \* per node: how much of the log its state contains

vars == <<time, log, commit, leader, known, applied>>

Max(a, b) == IF a > b THEN a ELSE b
Initial == [elapsed |-> 0, wall |-> 0, due |-> -1, setAt |-> -1, fired |-> <<>>]

\* The rules that the planted faults replace.
Credit(state, stamp, index) == IF stamp.after = index - 1 /\ index > 1 THEN stamp.since ELSE 0
Wall(state, stamp) == Max(state.wall, stamp.wall)
DueAfterFiring(state) == -1
KnownAfterElection(node) == IF known[node].index > applied[node] THEN [index |-> applied[node], at |-> time] ELSE known[node]

Apply(state, stamp, index) ==
    LET ticked == [state EXCEPT !.elapsed = @ + Credit(state, stamp, index), !.wall = Wall(state, stamp)]
        fired == IF ticked.due >= 0 /\ ticked.due <= ticked.elapsed
                 THEN [ticked EXCEPT !.due = DueAfterFiring(ticked), !.fired = Append(@, stamp.at)]
                 ELSE ticked
    IN IF stamp.schedules /\ fired.setAt < 0 THEN [fired EXCEPT !.due = fired.elapsed + Delay, !.setAt = stamp.at] ELSE fired

RECURSIVE StateAt(_)
StateAt(index) == IF index = 0 THEN Initial ELSE Apply(StateAt(index - 1), log[index], index)

Init ==
    /\ time = 0 /\ log = <<>> /\ commit = 0 /\ leader \in Nodes
    /\ known = [node \in Nodes |-> [index |-> 0, at |-> 0]]
    /\ applied = [node \in Nodes |-> 0]

Pass == time < MaxTime /\ time' = time + 1 /\ UNCHANGED <<log, commit, leader, known, applied>>

\* Only the first two batches can schedule, and only the first stamp has a wall clock that is ahead. That keeps the model small.
Stamp ==
    /\ Len(log) < MaxLog
    /\ \E schedules \in {FALSE, Len(log) < 2} :
        log' = Append(log, [after |-> known[leader].index, since |-> time - known[leader].at, at |-> time,
                            wall |-> IF log = <<>> THEN 1 ELSE 0, schedules |-> schedules])
    /\ known' = [known EXCEPT ![leader] = [index |-> Len(log) + 1, at |-> time]]
    /\ UNCHANGED <<time, commit, leader, applied>>

\* Applying an entry shows that it is committed.
Learn(node) ==
    /\ applied[node] < Len(log)
    /\ applied' = [applied EXCEPT ![node] = @ + 1]
    /\ commit' = Max(commit, applied'[node])
    /\ known' = [known EXCEPT ![node] = IF @.index < applied'[node] THEN [index |-> applied'[node], at |-> time] ELSE @]
    /\ UNCHANGED <<time, log, leader>>

Elect(node) ==
    /\ leader' = node
    /\ \E kept \in commit..Len(log) : log' = SubSeq(log, 1, kept)
    /\ known' = [it \in Nodes |-> KnownAfterElection(it)]
    /\ UNCHANGED <<time, commit, applied>>

\* A follower restarts, and restores a snapshot or opens its database.
Restart(node) ==
    /\ node # leader
    /\ \E index \in 0..commit :
        /\ applied' = [applied EXCEPT ![node] = index]
        /\ known' = [known EXCEPT ![node] = [index |-> index, at |-> time]]
    /\ UNCHANGED <<time, log, commit, leader>>

Next == Pass \/ Stamp \/ \E node \in Nodes : Learn(node) \/ Elect(node) \/ Restart(node)
Spec == Init /\ [][Next]_vars

NeverEarly == LET state == StateAt(commit) IN \A i \in DOMAIN state.fired : state.fired[i] >= state.setAt + Delay
AtMostOnce == Len(StateAt(commit).fired) <= 1
NeverGoesBack == \A index \in 1..commit : StateAt(index).wall >= StateAt(index - 1).wall

\* Violated, which shows that a timer can fire without any delay.
NeverOnTime == LET state == StateAt(commit) IN state.fired # <<state.setAt + Delay>>
===============================================================================
