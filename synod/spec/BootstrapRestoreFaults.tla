------------------------- MODULE BootstrapRestoreFaults -------------------------
(* Wrong versions of the rules of BootstrapRestore. *)
EXTENDS BootstrapRestore

Always(h) == TRUE
Never(h) == FALSE
OnlyAtFirstStart(h) == h \notin ran
NobodyGivesWay(h, peer) == FALSE
=================================================================================
