------------------------------- MODULE SwimValues -------------------------------
(* The values that gossiping members share. Every write has a name of its own, its dot, and never changes. A member keeps one write
   for each key, and remembers the dots of the writes that are obsolete, because another one has beaten them or their tombstone was
   dropped. It adopts such dots from a member that has the same keys. It gives up a write only for a better one, or if a member calls it
   obsolete that has nothing of its key. So a member that was cut off neither loses the keys that only it has, nor brings back those
   that the others have deleted.

   A write's version is its member's clock, or one more than the version that it replaces. The clocks may say anything.

   The operators in the code:

   - `Write`: `Gossip::write`
   - `Insert`: `Store::insert`
   - `Adopt`: `Store::adopt`, with a slice from `Ledger::slices`
   - `Retire`: `Store::retire`, with an answer of `Gossip::on_write`
   - `Drop`: `Store::enforce_limits`

   Differences from the code: every write, and everything that a member could have said, can arrive anywhere at any time. That covers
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
    said,           \* Each dot that a member has called obsolete, with the keys that had a value there.
    gone,           \* Those of them whose member had nothing of their key.
    removed,        \* The dots that each process has had, and has given up.
    isBack,         \* Whether a process has taken such a write again, when it had nothing of its key.
    restarts

vars == <<writes, kept, obsolete, said, gone, removed, isBack, restarts>>

Dots == 1..Len(writes)
Max(a, b) == IF a > b THEN a ELSE b

(* The code breaks a tie by the writers and the values. Here the worst happens: the earlier write wins. *)
Beats(all, a, b) == all[a].version > all[b].version \/ (all[a].version = all[b].version /\ a < b)

KeysOf(all, dots) == {all[dot].key : dot \in dots}
LiveKeys(all, dots) == KeysOf(all, {dot \in dots : ~all[dot].isDeletion})
Rivals(all, n, dot) == {other \in kept[n] : all[other].key = all[dot].key}

GiveUp(all, n, dots, added) ==
    LET has == (kept[n] \cup added) \ dots
        knows == IF Fault = "only-tombstones" THEN {} ELSE (obsolete[n] \cup dots) \ has
        \* With the fault, a slice also spans the writes that its sender has never had.
        gaps == IF Fault = "span-gaps" THEN {dot \in DOMAIN all \ has : \E later \in has : later > dot} ELSE {}
    IN  /\ kept' = [kept EXCEPT ![n] = has]
        /\ obsolete' = [obsolete EXCEPT ![n] = knows]
        /\ said' = said \cup {<<dot, LiveKeys(all, has)>> : dot \in knows \cup gaps}
        /\ gone' = gone \cup {dot \in knows : all[dot].key \notin KeysOf(all, has)}
        /\ removed' = [removed EXCEPT ![n] = @ \cup (kept[n] \cap dots)]
        /\ isBack' = (isBack \/ \E dot \in added \cap removed[n] : Rivals(all, n, dot) = {})

Wins(all, n, dot) ==
    IF Rivals(all, n, dot) = {} THEN dot \notin obsolete[n]
    ELSE IF Fault = "last-arrival" THEN dot \notin obsolete[n] ELSE \A other \in Rivals(all, n, dot) : Beats(all, dot, other)

Add(all, n, dot) == GiveUp(all, n, IF Wins(all, n, dot) THEN Rivals(all, n, dot) ELSE {dot}, {dot})

Write(n, key, isDeletion, clock) ==
    LET seen == {dot \in kept[n] : writes[dot].key = key}
        least == IF seen = {} \/ Fault = "only-clocks" THEN 0 ELSE writes[CHOOSE dot \in seen : TRUE].version + 1
    IN  /\ Len(writes) < Writes
        /\ writes' = Append(writes, [key |-> key, isDeletion |-> isDeletion, version |-> Max(least, clock), seen |-> seen])
        /\ Add(writes', n, Len(writes'))
        /\ UNCHANGED restarts

Insert(n, dot) ==
    /\ dot \notin kept[n] /\ (dot \in obsolete[n] => Wins(writes, n, dot))
    /\ Add(writes, n, dot)
    /\ UNCHANGED <<writes, restarts>>

Adopt(n, dot) ==
    /\ \E keys \in SUBSET Keys : <<dot, keys>> \in said /\ (keys = LiveKeys(writes, kept[n]) \/ Fault = "any-keys")
    /\ dot \notin obsolete[n] /\ (dot \notin kept[n] \/ Fault = "adopt-own")
    /\ GiveUp(writes, n, {dot}, {})
    /\ UNCHANGED <<writes, restarts>>

Retire(n, dot) ==
    /\ dot \in gone \ obsolete[n]
    /\ Fault = "keep-obsolete" => dot \notin kept[n]
    /\ GiveUp(writes, n, {dot}, {})
    /\ UNCHANGED <<writes, restarts>>

Drop(n, dot) ==
    /\ dot \in kept[n] /\ writes[dot].isDeletion
    /\ GiveUp(writes, n, {dot}, {})
    /\ UNCHANGED <<writes, restarts>>

Restart(n) ==
    /\ restarts < Restarts
    /\ restarts' = restarts + 1
    /\ kept' = [kept EXCEPT ![n] = {}]
    /\ obsolete' = [obsolete EXCEPT ![n] = {}]
    /\ removed' = [removed EXCEPT ![n] = {}]
    /\ UNCHANGED <<writes, said, gone, isBack>>

Init ==
    /\ writes = <<>> /\ said = {} /\ gone = {} /\ isBack = FALSE /\ restarts = 0
    /\ kept = [n \in Members |-> {}] /\ obsolete = [n \in Members |-> {}] /\ removed = [n \in Members |-> {}]

Next == \E n \in Members :
    \/ \E key \in Keys, isDeletion \in BOOLEAN, clock \in Clocks : Write(n, key, isDeletion, clock)
    \/ \E dot \in Dots : Insert(n, dot) \/ Adopt(n, dot) \/ Retire(n, dot) \/ Drop(n, dot)
    \/ Restart(n)

Spec == Init /\ [][Next]_vars

---------------------------------------------------------------------------------

(* A value is given up only if another write of its key beats it. *)
NoValueIsLost ==
    \A n \in Members : \A dot \in obsolete[n] :
        writes[dot].isDeletion \/ \E other \in Dots : writes[other].key = writes[dot].key /\ Beats(writes, other, dot)

(* A process that has known of a key has a value for it, unless somebody has deleted that key. *)
NoKeyVanishes ==
    \A n \in Members : \A key \in KeysOf(writes, obsolete[n]) \ KeysOf(writes, kept[n]) :
        \E dot \in Dots : writes[dot].key = key /\ writes[dot].isDeletion

(* A write that a process has given up doesn't bring its key back, also after the tombstone is dropped. *)
DeletedStaysDeleted == ~isBack

(* Whatever the clocks say, a write beats the one that its member has seen. *)
InformedWriteWins == \A dot \in Dots : \A other \in writes[dot].seen : Beats(writes, dot, other)

(* Once no message has an effect any more, all members have the same writes. *)
Agreement ==
    (\A n \in Members, dot \in Dots : ~ENABLED Insert(n, dot) /\ ~ENABLED Retire(n, dot)) => \A n, m \in Members : kept[n] = kept[m]
=================================================================================
