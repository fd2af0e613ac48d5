------------------------------- MODULE SwimValues -------------------------------
(* One key of the values that gossiping members share. A write takes the next version after the one that its member knows.
   A member that has restarted knows none, so its write would lose against an older one. Two rules prevent that:

   - A member holds back its writes until it has synced with another member, and only then gives them a version.
   - A member that hears a value of its own earlier process repeats its latest write with a higher version.

   The operators in the code:

   - `Set`: `Gossip::write`
   - `Hear`: `Gossip::learn_value` and `Gossip::release_if_synced`

   Differences from the code: a sync is one step and never times out, and there are no members' states. *)
EXTENDS Naturals

CONSTANTS
    Members,        \* Numbers, because the higher id wins a tie.
    Writes,         \* How often a member sets the key.
    Restarts,       \* How often a member restarts, and so loses its memory.
    Fault           \* "none", or a mistake that the invariants must find.

VARIABLES
    entry,          \* What each member tells others. Writes are numbered in the order of real time, and that is their value.
    written,        \* The latest write of each running process, or 0.
    held,           \* Whether that write is held back.
    synced,         \* Whether the process has synced with another one.
    obsolete,       \* Values that all others had when a process that hadn't synced wrote a new one.
    writes, restarts

vars == <<entry, written, held, synced, obsolete, writes, restarts>>

None == [version |-> 0, by |-> 0, value |-> 0]
After(old, n, value) == [version |-> old.version + 1, by |-> n, value |-> value]

(* The code breaks the last tie by the bytes of the values. Here the worst happens: the older value wins. *)
Replaces(a, b) ==
    \/ a.version > b.version
    \/ a.version = b.version /\ (a.by > b.by \/ (a.by = b.by /\ a.value < b.value))

Set(n) ==
    /\ writes < Writes
    /\ writes' = writes + 1
    /\ written' = [written EXCEPT ![n] = writes']
    /\ IF synced[n] \/ Fault = "write-at-once"
       THEN entry' = [entry EXCEPT ![n] = After(@, n, writes')] /\ UNCHANGED held
       ELSE held' = [held EXCEPT ![n] = TRUE] /\ UNCHANGED entry
    /\ obsolete' = obsolete \cup {value \in 1..writes : ~synced[n] /\ \A m \in Members \ {n} : entry[m].value = value}
    /\ UNCHANGED <<synced, restarts>>

Hear(n, m) ==
    /\ m # n
    /\ LET is_new == Replaces(entry[m], entry[n])
           newest == IF is_new THEN entry[m] ELSE entry[n]
           is_own == is_new /\ entry[m].by = n /\ written[n] > 0 /\ Fault # "believe-earlier-process"
       IN entry' = [entry EXCEPT ![n] = IF held[n] \/ is_own THEN After(newest, n, written[n]) ELSE newest]
    /\ held' = [held EXCEPT ![n] = FALSE]
    /\ synced' = [synced EXCEPT ![n] = TRUE]
    /\ UNCHANGED <<written, obsolete, writes, restarts>>

(* A write that nobody has heard of is lost, so the value before it may stay. *)
Restart(n) ==
    /\ restarts < Restarts
    /\ restarts' = restarts + 1
    /\ entry' = [entry EXCEPT ![n] = None]
    /\ written' = [written EXCEPT ![n] = 0]
    /\ held' = [held EXCEPT ![n] = FALSE]
    /\ synced' = [synced EXCEPT ![n] = FALSE]
    /\ obsolete' = {}
    /\ UNCHANGED writes

Init ==
    /\ entry = [n \in Members |-> None]
    /\ written = [n \in Members |-> 0]
    /\ held = [n \in Members |-> FALSE]
    /\ synced = [n \in Members |-> FALSE]
    /\ obsolete = {}
    /\ writes = 0
    /\ restarts = 0

Next == \E n \in Members : Set(n) \/ Restart(n) \/ \E m \in Members : Hear(n, m)

Spec == Init /\ [][Next]_vars

---------------------------------------------------------------------------------

IsSettled == \A n, m \in Members : entry[n] = entry[m] /\ ~held[n]

(* The members never settle on a value if its writer has written another one since. *)
OwnLaterWriteWins ==
    IsSettled => \A n \in Members : (entry[n].by = n /\ written[n] > 0) => entry[n].value = written[n]

(* Nor on a value that all others had before a new process wrote. With more than two members, the process might sync with
   another new one, so this is checked for two. *)
NewcomersWriteWins == IsSettled => \A n \in Members : entry[n].value \notin obsolete
=================================================================================
