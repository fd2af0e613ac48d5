---------------------------- MODULE VerdictsFaults ----------------------------
(* Wrong versions of the rules of Verdicts. A cfg puts one in place of the right one. *)
EXTENDS Verdicts

GivesUpWhenLarge(level) == level >= 1
LastVerdict == log[Len(log)]
Never == FALSE
===============================================================================
