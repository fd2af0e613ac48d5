--------------------------- MODULE RedundancyFaults ---------------------------
(* Wrong versions of the rules of Redundancy. A cfg puts one in place of the right one. *)
EXTENDS Redundancy

NeedsNoCopy(condition) == FALSE
OnlyVoters == {voters}
OnlyPlan == {next}
Unchecked(n, heard) == TRUE
TrustsSilence(n, heard) == Spares(n, heard, members)
AnyPermit(permit) == TRUE
Always == TRUE
===============================================================================
