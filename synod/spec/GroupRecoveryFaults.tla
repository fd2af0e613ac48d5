------------------------- MODULE GroupRecoveryFaults --------------------------
(* Wrong versions of the rules of GroupRecovery. A cfg puts one in place of the right one. *)
EXTENDS GroupRecovery

Always == TRUE
GivesUpNobody(best) == {}
AnyTerm(choice) == TRUE
NoneAnswers == Answering = {}
NoneIsListed == Copies = {}
IsUnlisted == restored # "Listed"
===============================================================================
