----------------------------- MODULE RivalryFaults -----------------------------
(* Wrong versions of the rules of Rivalry. A cfg puts one in place of the right one. *)
EXTENDS Rivalry

Always(a, b) == TRUE
Never(a, b) == FALSE
Yes == TRUE
IsEarlier(new, old) == new < old
IsSilent(c) == host[c] \notin Running(c)
HasJoined(c) == node[host[c]].runs /\ node[host[c]].cluster \notin {c, None}
===============================================================================
