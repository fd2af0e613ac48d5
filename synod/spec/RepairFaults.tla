----------------------------- MODULE RepairFaults -----------------------------
(* Wrong versions of the rules of Repair. A cfg puts one in place of the right one. *)
EXTENDS Repair

(* Takes damage for a torn write: truncates the log, and runs on. *)
TruncatesAsTorn(files) == [files EXCEPT !.accepted = 0, !.value = 0]
KeepsIdentity(files) == Blank(files.id, "Intact")
NeedsNoQuorum == TRUE
SetsAsideBeforeJoin(h) == node[h].stage \in {"Damaged", "Joining"} /\ HasIntactQuorum
DamagedIsEmpty(h) == node[h].stage \in {"Damaged", "Empty"}
NeedsAllOthers == Cardinality({h \in Hosts : ~Votes(h)}) <= 1
===============================================================================
