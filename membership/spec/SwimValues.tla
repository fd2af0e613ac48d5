------------------------------- MODULE SwimValues -------------------------------
(* The values that gossiping members share. Every write has a name of its own, its dot, and never changes. A member keeps one write
   for each key, and remembers the dots of the writes that are obsolete, because another one has beaten them or their tombstone was
   dropped. It gives up a write only on that evidence. So a member that was cut off neither loses the keys that only it has, nor brings
   back those that the others have deleted.

   A write's version is its member's clock, or one more than the version that it replaces. The clocks may say anything.

   The operators in the code:

   - `Write`: `Gossip::write`
   - `Insert`: `Store::insert`
   - `Retire`: `Store::apply`, with a slice from `Ledger::slices`
   - `Drop`: `Store::enforce_limits`

   Differences from the code: every write, and every statement that a write is obsolete, can arrive anywhere at any time. That covers
   broadcasts, exchanges, loss and reordering. Members evict no keys, and forget no old processes. *)
EXTENDS Naturals, Sequences

CONSTANTS
    Members, Keys,
    Clocks,         \* What a clock can show.
    Writes,         \* How often a member sets or deletes a key.
    Restarts,       \* How often a member restarts, and so loses its memory.
    Fault           \* "none", or a mistake that the invariants must find.

VARIABLES
    writes,         \* All writes. A dot is a position in this sequence.
    kept,           \* The dots of the writes that each member has.
    obsolete,       \* The dots that each member knows to be obsolete.
    said,           \* The dots that any member has ever called obsolete.
    removed,        \* The dots that each process has had, and has given up.
    restarts

vars == <<writes, kept, obsolete, said, removed, restarts>>

Dots == 1..Len(writes)
Max(a, b) == IF a > b THEN a ELSE b

(* The code breaks a tie by the writers and the values. Here the worst happens: the earlier write wins. *)
Beats(all, a, b) == all[a].version > all[b].version \/ (all[a].version = all[b].version /\ a < b)

GiveUp(n, dots, added) ==
    LET recorded == IF Fault = "only-tombstones" THEN {} ELSE dots
    IN  /\ kept' = [kept EXCEPT ![n] = (@ \cup added) \ dots]
        /\ obsolete' = [obsolete EXCEPT ![n] = @ \cup recorded]
        /\ said' = said \cup recorded
        /\ removed' = [removed EXCEPT ![n] = @ \cup (kept[n] \cap dots)]

Add(all, n, dot) ==
    LET rivals == {other \in kept[n] : all[other].key = all[dot].key}
        loses == \E other \in rivals : Beats(all, other, dot)
    IN  GiveUp(n, IF loses /\ Fault # "last-arrival" THEN {dot} ELSE rivals, {dot})

Write(n, key, isDeletion, clock) ==
    LET seen == {dot \in kept[n] : writes[dot].key = key}
        least == IF seen = {} \/ Fault = "only-clocks" THEN 0 ELSE writes[CHOOSE dot \in seen : TRUE].version + 1
    IN  /\ Len(writes) < Writes
        /\ writes' = Append(writes, [key |-> key, isDeletion |-> isDeletion, version |-> Max(least, clock), seen |-> seen])
        /\ Add(writes', n, Len(writes'))
        /\ UNCHANGED restarts

Insert(n, dot) ==
    /\ dot \notin kept[n] \cup obsolete[n]
    /\ Add(writes, n, dot)
    /\ UNCHANGED <<writes, restarts>>

(* With the fault, a slice also spans the writes that its sender has never had. *)
IsSaid(dot) == dot \in said \/ (Fault = "span-gaps" /\ \E m \in Members : dot \notin kept[m] /\ \E later \in kept[m] : later > dot)

Retire(n, dot) ==
    /\ IsSaid(dot) /\ dot \notin obsolete[n]
    /\ Fault = "keep-obsolete" => dot \notin kept[n]
    /\ GiveUp(n, {dot}, {})
    /\ UNCHANGED <<writes, restarts>>

Drop(n, dot) ==
    /\ dot \in kept[n] /\ writes[dot].isDeletion
    /\ GiveUp(n, {dot}, {})
    /\ UNCHANGED <<writes, restarts>>

Restart(n) ==
    /\ restarts < Restarts
    /\ restarts' = restarts + 1
    /\ kept' = [kept EXCEPT ![n] = {}]
    /\ obsolete' = [obsolete EXCEPT ![n] = {}]
    /\ removed' = [removed EXCEPT ![n] = {}]
    /\ UNCHANGED <<writes, said>>

Init ==
    /\ writes = <<>> /\ said = {} /\ restarts = 0
    /\ kept = [n \in Members |-> {}] /\ obsolete = [n \in Members |-> {}] /\ removed = [n \in Members |-> {}]

Next == \E n \in Members :
    \/ \E key \in Keys, isDeletion \in BOOLEAN, clock \in Clocks : Write(n, key, isDeletion, clock)
    \/ \E dot \in Dots : Insert(n, dot) \/ Retire(n, dot) \/ Drop(n, dot)
    \/ Restart(n)

Spec == Init /\ [][Next]_vars

---------------------------------------------------------------------------------

(* A value is given up only if another write of its key beats it. *)
NoValueIsLost ==
    \A dot \in said : writes[dot].isDeletion \/ \E other \in Dots : writes[other].key = writes[dot].key /\ Beats(writes, other, dot)

(* A process never has a write again that it has given up, also after it has dropped the tombstone. *)
DeletedStaysDeleted == \A n \in Members : kept[n] \cap removed[n] = {}

(* Whatever the clocks say, a write beats the one that its member has seen. *)
InformedWriteWins == \A dot \in Dots : \A other \in writes[dot].seen : Beats(writes, dot, other)

(* Once no message has an effect any more, all members have the same writes. *)
Agreement ==
    (\A n \in Members, dot \in Dots : ~ENABLED Insert(n, dot) /\ ~ENABLED Retire(n, dot)) => \A n, m \in Members : kept[n] = kept[m]
=================================================================================
