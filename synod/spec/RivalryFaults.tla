----------------------------- MODULE RivalryFaults -----------------------------
(* Wrong versions of the rules of Rivalry. A cfg puts one in place of the right one. *)
EXTENDS Rivalry

Yes == TRUE
No == FALSE
Always(it) == TRUE
Unchanged(sets) == sets
Answers(g, outcome, kind) == outcome = "answer" /\ g \in up /\ disk[g] # kind
IsSilent(g, outcome, kind) == Answers(g, outcome, kind) \/ outcome = "silence"
IsReset(g, outcome, kind) == Answers(g, outcome, kind) \/ outcome = "reset"
Nobody(g, outcome, kind) == FALSE
===============================================================================
