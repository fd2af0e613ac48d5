--------------------------------- MODULE Vector ---------------------------------
(* Vector clocks like `VectorClock`: a process appears in a clock after its first event. Messages may be lost,
   duplicated and reordered: each stays in the network for ever, and any process may receive it at any time.

   Each process also remembers the set of all events that happened before. The clocks don't use this set. It is there to
   check the theorem of Mattern and Fidge: clocks order events exactly as these sets do.

   Counters have no limit here. Operators are named after the methods in `clock/src/vector/sparse.rs`; `Within` and
   `Concurrent` are `compare`. The real clocks must reach exactly as many states as `vector-two` and `vector-three`. *)
EXTENDS Naturals, FiniteSets

CONSTANTS
    Processes,
    MaxEvents,      \* The most events of each process.
    Fault           \* "none", or a mistake that the invariants must find.

ASSUME Fault \in {"none", "receive-without-merge", "receive-without-tick", "send-without-tick", "overwrite",
                 "prune-as-zero"}

VARIABLES
    clock,          \* Of each process: the number of events that it knows of each process.
    past,           \* Of each process: all events that happened before now.
    events,         \* All events so far, each with its name, clock and past.
    sent            \* All messages: the clock and the past of the sender.

vars == <<clock, past, events, sent>>

Max(a, b) == IF a > b THEN a ELSE b

---------------------------------------------------------------------------------
(* Clocks. *)

\* The clock before any event.
New == [p \in {} |-> 0]
\* A process that is missing counts as zero.
Get(c, p) == IF p \in DOMAIN c THEN c[p] ELSE 0
Within(c, d) == \A p \in DOMAIN c \cup DOMAIN d : Get(c, p) <= Get(d, p)
Merged(c, d) == [p \in DOMAIN c \cup DOMAIN d |-> Max(Get(c, p), Get(d, p))]
Ticked(c, p) == [q \in DOMAIN c \cup {p} |-> Get(c, q) + IF q = p THEN 1 ELSE 0]
\* Keeps only p, as if the others had no events.
Pruned(c, p) == [q \in DOMAIN c \cap {p} |-> c[q]]

Concurrent(c, d) == ~Within(c, d) /\ ~Within(d, c)

---------------------------------------------------------------------------------
(* Events. *)

CountOf(p) == Cardinality({e \in past[p] : e[1] = p})
NextOf(p) == <<p, CountOf(p) + 1>>

\* Process p has an event with this clock and past.
Happens(p, c, before) ==
    LET name == NextOf(p) IN
    /\ CountOf(p) < MaxEvents
    /\ clock' = [clock EXCEPT ![p] = c]
    /\ past' = [past EXCEPT ![p] = before \cup {name}]
    /\ events' = events \cup {[name |-> name, clock |-> c, past |-> before \cup {name}]}

Init ==
    /\ clock = [p \in Processes |-> New]
    /\ past = [p \in Processes |-> {}]
    /\ events = {}
    /\ sent = {}

Tick(p) ==
    /\ Happens(p, Ticked(clock[p], p), past[p])
    /\ UNCHANGED sent

Send(p) ==
    LET c == IF Fault = "send-without-tick" THEN clock[p] ELSE Ticked(clock[p], p) IN
    /\ Happens(p, c, past[p])
    /\ sent' = sent \cup {[clock |-> c, past |-> past'[p]]}

Receive(p, m) ==
    LET merged ==
            CASE Fault = "receive-without-merge" -> clock[p]
              [] Fault = "overwrite" -> Merged(m.clock, Pruned(clock[p], p))
              [] Fault = "prune-as-zero" -> Pruned(Merged(clock[p], m.clock), p)
              [] OTHER -> Merged(clock[p], m.clock)
        c == IF Fault = "receive-without-tick" THEN merged ELSE Ticked(merged, p)
    IN
    /\ Happens(p, c, past[p] \cup m.past)
    /\ UNCHANGED sent

Next ==
    \E p \in Processes :
        \/ Tick(p)
        \/ Send(p)
        \/ \E m \in sent : Receive(p, m)

Spec == Init /\ [][Next]_vars

---------------------------------------------------------------------------------
(* Safety. *)

Names == Processes \X (1..MaxEvents)

TypeOK ==
    /\ \A p \in Processes : DOMAIN clock[p] \subseteq Processes /\ past[p] \subseteq Names
    /\ \A e \in events : e.name \in Names /\ e.name \in e.past /\ DOMAIN e.clock \subseteq Processes
    /\ \A m \in sent : \E e \in events : e.clock = m.clock /\ e.past = m.past

\* The clock of e is at most that of f exactly when e happened before f or is f.
OrderIsHappenedBefore ==
    \A e, f \in events : Within(e.clock, f.clock) <=> e.name \in f.past

\* Clocks are ordered exactly like sets of past events.
OrderIsInclusion ==
    \A e, f \in events : Within(e.clock, f.clock) <=> e.past \subseteq f.past

\* A clock counts the known events of each process.
ClockCountsPast ==
    \A p, q \in Processes : Get(clock[p], q) = Cardinality({e \in past[p] : e[1] = q})

\* Clocks contain no zeros, so equal clocks are equal values.
NoZeroKept ==
    \A p \in Processes : \A q \in DOMAIN clock[p] : clock[p][q] > 0

\* No process knows more events of another than that process has had.
OwnIsNewest ==
    \A p, q \in Processes : Get(clock[q], p) <= Get(clock[p], p)

\* Each event of a process is strictly after the one before.
Grows(c, d) == c = d \/ (Within(c, d) /\ ~Within(d, c))
ClocksGrow == [][\A p \in Processes : Grows(clock[p], clock'[p])]_vars

\* Things that must be possible. Each says that something never happens, and a cfg shows that this is wrong.
NeverConcurrent == \A e, f \in events : ~Concurrent(e.clock, f.clock)
NeverThroughAnother ==
    \A e, f \in events :
        Within(e.clock, f.clock) => e.name[1] = f.name[1] \/ Cardinality(DOMAIN f.clock) < 3
================================================================================
