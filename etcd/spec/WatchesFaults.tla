---------------------------- MODULE WatchesFaults -----------------------------
(* Wrong versions of the rules of Watches. A cfg puts one in place of the right one. *)
EXTENDS Watches

IgnoresGap(first) == Visible(history, first, history.revision) # {}
Overwrites(revision) == revision
NeverLost == FALSE
IgnoresBehind == reading = Empty
Repeats(last) == last
CurrentRevision(last) == reading.revision
===============================================================================
