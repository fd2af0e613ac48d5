-------------------------- MODULE BootstrapBeaconFaults -------------------------
(* Wrong versions of the rules of BootstrapBeacon. *)
EXTENDS BootstrapBeacon

Always == TRUE
Never == FALSE
=================================================================================
