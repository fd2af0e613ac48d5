----------------------------- MODULE RivalryFaults -----------------------------
(* Wrong versions of the rules of Rivalry. A cfg puts one in place of the right one. *)
EXTENDS Rivalry

Always(a, b) == TRUE
Everybody(receiver) == TRUE
OnlyRestored(receiver) == receiver = "restored"
===============================================================================
