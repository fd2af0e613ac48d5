----------------------------- MODULE FencesFaults -----------------------------
(* Wrong versions of the rules of Fences. A cfg puts one in place of the right one. *)
EXTENDS Fences

StoresLastToken(entry) == Admits(entry)
ReadsAnyIndex == DOMAIN log
OwnsEveryToken(token) == TRUE
ComparesToken(entry) == entry.call >= highest
Never == FALSE
===============================================================================
