----------------------------- MODULE LeasesFaults -----------------------------
(* Wrong versions of the rules of Leases. A cfg puts one in place of the right one. *)
EXTENDS Leases

Always(any) == TRUE
KeepsDeadline(node) == deadline[node]
===============================================================================
