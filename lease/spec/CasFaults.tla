-------------------------------- MODULE CasFaults --------------------------------
(* Wrong versions of the rules of Cas. A cfg puts one in place of the right one. *)
EXTENDS Cas

Always == TRUE
Anybody(c) == TRUE
Zero == 0
OneTickEarly(ticks) == ticks >= Term - 1
OnlyValue(it) == it.old = record
=================================================================================
