--------------------------- MODULE PreferenceFaults ---------------------------
(* Wrong versions of the rules of Preference. A cfg puts one in place of the right one. *)
EXTENDS Preference

FromOwnConfig(judge, n) == config[judge][n]
AtLeast(a, b) == a >= b
Never(a, b) == FALSE
AnyNode(n) == TRUE
AnyPair(from, to) == TRUE
NoStrike(strikes) == strikes
===============================================================================
