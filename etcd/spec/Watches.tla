------------------------------- MODULE Watches --------------------------------
(* One watcher on one node. It gets exactly the matching revisions, in order,  *)
(* until it is told that a compaction has discarded some.                      *)
(*                                                                             *)
(* The hub sees the history at arbitrary moments, which also covers a snapshot *)
(* from the leader. The stream reads outside the hub's lock, and may stop      *)
(* after any revision.                                                         *)
EXTENDS Naturals, Sequences

CONSTANT MaxRevision

VARIABLES
    history,    \* its last revision, those that match the watcher, and up to where it is swept
    view,       \* the hub's copy of the history
    behind,     \* 0, or a revision before which the watcher has missed nothing
    reading,    \* the copy from which the stream reads, if it does
    next,       \* the watcher has got its events before this revision
    got,
    progress,   \* the last revision in the header of a response
    cancelled

vars == <<history, view, behind, reading, next, got, progress, cancelled>>

Empty == [revision |-> 0, matches |-> {}, swept |-> 0]
Min(a, b) == IF a < b THEN a ELSE b
Max(a, b) == IF a > b THEN a ELSE b
Visible(copy, from, to) == {revision \in copy.matches : revision >= Max(from, copy.swept) /\ revision <= to}
Sorted(set) == SelectSeq([index \in 1..MaxRevision |-> index], LAMBDA revision : revision \in set)

(* The rules. WatchesFaults replaces each of them. *)
MayHaveMissed(first) == Visible(history, first, history.revision) # {} \/ first < history.swept
Marked(revision) == IF behind = 0 THEN revision ELSE Min(behind, revision)
IsLost == next < reading.swept
IsSynced == behind = 0 /\ reading = Empty
After(last) == last + 1
Header(last) == last

Init ==
    /\ history = Empty /\ view = Empty /\ reading = Empty
    /\ behind = 0 /\ next = 1 /\ got = <<>> /\ progress = 0 /\ cancelled = FALSE

Write ==
    /\ history.revision < MaxRevision
    /\ \E new \in SUBSET {history.revision + 1} :
        history' = [history EXCEPT !.revision = @ + 1, !.matches = @ \cup new]
    /\ UNCHANGED <<view, behind, reading, next, got, progress, cancelled>>

Sweep ==
    /\ \E revision \in (history.swept + 1)..history.revision : history' = [history EXCEPT !.swept = revision]
    /\ UNCHANGED <<view, behind, reading, next, got, progress, cancelled>>

Advance ==
    /\ view' = history
    /\ behind' = IF MayHaveMissed(view.revision + 1) THEN Marked(view.revision + 1) ELSE behind
    /\ UNCHANGED <<history, reading, next, got, progress, cancelled>>

Take ==
    /\ ~cancelled /\ behind # 0 /\ reading = Empty
    /\ reading' = view /\ next' = Max(next, behind) /\ behind' = 0
    /\ UNCHANGED <<history, view, got, progress, cancelled>>

Cancel ==
    /\ reading # Empty /\ IsLost
    /\ cancelled' = TRUE /\ reading' = Empty
    /\ UNCHANGED <<history, view, behind, next, got, progress>>

Deliver ==
    /\ reading # Empty /\ ~IsLost
    /\ \E last \in Min(next, reading.revision)..reading.revision :
        /\ got' = got \o Sorted(Visible(reading, next, last))
        /\ next' = After(last) /\ progress' = Header(last)
        /\ behind' = IF last < reading.revision THEN Marked(next') ELSE behind
    /\ reading' = Empty
    /\ UNCHANGED <<history, view, cancelled>>

Notify ==
    /\ ~cancelled /\ IsSynced /\ progress' = view.revision
    /\ UNCHANGED <<history, view, behind, reading, next, got, cancelled>>

Next == Write \/ Sweep \/ Advance \/ Take \/ Cancel \/ Deliver \/ Notify

Spec == Init /\ [][Next]_vars

ExactlyInOrder == Len(got) <= Len(Sorted(history.matches)) /\ got = SubSeq(Sorted(history.matches), 1, Len(got))
ProgressFollowsEvents == \A revision \in history.matches : revision <= progress => \E index \in DOMAIN got : got[index] = revision
NeverCancelled == ~cancelled
===============================================================================
