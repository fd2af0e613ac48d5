------------------------------- MODULE Readings -------------------------------
(* The calls of one process for one node. `Generator` gives an id in one step. Here a call first reads the wall clock and
   takes its position later, so its reading may be old. Each call may also come from a newly created generator.

   The operators in the code:

   - `Create`: `Builder::build`, which finds the node's cursor in `idgen/src/registry.rs`
   - `Read`, `ReadAgain`: `take_by` in `idgen/src/generator.rs`
   - `Take`, `Refuse`: `take` and `check` in `idgen/src/generator/slot.rs`, with the default policies

   Differences from the code:

   - `Take` raises `seen` and `next` atomically. The loom tests cover the two steps.
   - The module leaves out floors, ceilings, blocks and spare nodes. *)
EXTENDS Naturals, FiniteSets

CONSTANTS
    Threads,
    Sequences,      \* Sequence numbers in a tick.
    MaxWall,        \* The wall clock stops here.
    MaxLead,        \* How far ids may be ahead after a step back.
    Ids,            \* The most ids that are given out.
    Steps,          \* How often the wall clock is set back.
    Fault           \* "none", or a mistake that the invariants must find.

VARIABLES
    wall, steps,
    next, seen,     \* The cursor: the next position, and the latest reading.
    call,           \* Each thread is "idle", has "read" the clock, or knows that it has stepped "back".
    reading,
    given, gives

vars == <<wall, steps, next, seen, call, reading, given, gives>>

Max(a, b) == IF a > b THEN a ELSE b
Tick(position) == position \div Sequences

Init ==
    /\ wall = 0 /\ steps = 0 /\ next = 0 /\ seen = 0 /\ given = {} /\ gives = 0
    /\ call = [t \in Threads |-> "idle"]
    /\ reading = [t \in Threads |-> 0]

Advance == wall < MaxWall /\ wall' = wall + 1 /\ UNCHANGED <<steps, next, seen, call, reading, given, gives>>

SetBack ==
    /\ steps < Steps /\ steps' = steps + 1
    /\ \E to \in 0..MaxWall : to < wall /\ wall' = to
    /\ UNCHANGED <<next, seen, call, reading, given, gives>>

(* A new generator continues with the cursor of its node. *)
Create ==
    /\ IF Fault = "new-cursor" THEN next' = 0 /\ seen' = 0 ELSE UNCHANGED <<next, seen>>
    /\ UNCHANGED <<wall, steps, call, reading, given, gives>>

Becomes(t, state, time) == call' = [call EXCEPT ![t] = state] /\ reading' = [reading EXCEPT ![t] = time]

Read(t) == call[t] = "idle" /\ Becomes(t, "read", wall) /\ UNCHANGED <<wall, steps, next, seen, given, gives>>

Position(t) == Max(next, reading[t] * Sequences)
Ahead(t) == Tick(Position(t)) - reading[t]

(* The reading is behind another one, but nobody knows yet whether the clock is. *)
Doubtful(t) == call[t] = "read" /\ Ahead(t) > 0 /\ reading[t] < seen /\ Fault # "old-reading"

Allowed(t) == Ahead(t) = 0 \/ (reading[t] < seen /\ Ahead(t) <= MaxLead)

ReadAgain(t) ==
    /\ Doubtful(t)
    /\ Becomes(t, IF wall < seen THEN "back" ELSE "read", wall)
    /\ UNCHANGED <<wall, steps, next, seen, given, gives>>

Take(t) ==
    /\ call[t] # "idle" /\ ~Doubtful(t) /\ Allowed(t) /\ gives < Ids
    /\ next' = Position(t) + 1 /\ seen' = Max(seen, reading[t])
    /\ given' = given \cup {Position(t)} /\ gives' = gives + 1
    /\ Becomes(t, "idle", 0)
    /\ UNCHANGED <<wall, steps>>

Refuse(t) ==
    /\ call[t] # "idle" /\ ~Doubtful(t) /\ ~Allowed(t)
    /\ Becomes(t, "idle", 0)
    /\ UNCHANGED <<wall, steps, next, seen, given, gives>>

Next == Advance \/ SetBack \/ Create \/ \E t \in Threads : Read(t) \/ ReadAgain(t) \/ Take(t) \/ Refuse(t)

Spec == Init /\ [][Next]_vars

---------------------------------------------------------------------------------

(* No id is given out twice, whichever generator makes it. *)
Unique == Cardinality(given) = gives

(* Unless the wall clock was set back, no id is ahead of it. *)
NotFromTheFuture == steps = 0 => \A position \in given : Tick(position) <= wall
=================================================================================
