---------------------------- MODULE BootstrapBeacon -----------------------------
(* A cluster has grown from a host whose peer list names only itself, and that host is wiped. It has nobody to probe, so
   the other members send it beacons. They may be down or cut off, and then it can't tell that the cluster exists. *)

VARIABLES disk,         \* "empty", "joined", or "second" once the host has created another cluster
          isUp,         \* whether its process runs
          heard,        \* whether that process has got a beacon
          recorded,     \* whether the disk names the members that have sent one
          isReachable,  \* whether the members reach the host
          wasCut,       \* whether they have been unable to, since the process started
          calm          \* whether faults have stopped

vars == <<disk, isUp, heard, recorded, isReachable, wasCut, calm>>

Init ==
    /\ disk = "empty" /\ isUp = FALSE /\ heard = FALSE /\ recorded = FALSE
    /\ isReachable = TRUE /\ wasCut = FALSE /\ calm = FALSE

---------------------------------------------------------------------------------
(* The rules. BootstrapBeaconFaults has a wrong version of each. *)

(* The host listens for longer than the interval between two beacons. So it hears none only if it was cut off. *)
HasListened == heard \/ wasCut
IsUnclaimed == ~heard
StopsLate == TRUE
(* It probes the recorded members, as in BootstrapRestore. *)
MayStart == ~(recorded /\ isReachable)

---------------------------------------------------------------------------------

Start ==
    /\ ~isUp /\ MayStart /\ isUp' = TRUE /\ heard' = FALSE /\ recorded' = FALSE /\ wasCut' = ~isReachable
    /\ UNCHANGED <<disk, isReachable, calm>>

Beacon == isUp /\ isReachable /\ heard' = TRUE /\ UNCHANGED <<disk, isUp, recorded, isReachable, wasCut, calm>>

Store(next) == isUp /\ disk = "empty" /\ disk' = next /\ UNCHANGED <<isUp, heard, recorded, isReachable, wasCut, calm>>
Create == HasListened /\ IsUnclaimed /\ Store("second")
Join == heard /\ isReachable /\ Store("joined")

Refuse ==
    /\ StopsLate /\ isUp /\ disk = "second" /\ heard /\ isUp' = FALSE /\ recorded' = TRUE
    /\ UNCHANGED <<disk, heard, isReachable, wasCut, calm>>

Crash == ~calm /\ isUp' = FALSE /\ UNCHANGED <<disk, heard, recorded, isReachable, wasCut, calm>>
Cut == ~calm /\ isReachable' = FALSE /\ wasCut' = TRUE /\ UNCHANGED <<disk, isUp, heard, recorded, calm>>
Heal == isReachable' = TRUE /\ calm' \in {calm, TRUE} /\ UNCHANGED <<disk, isUp, heard, recorded, wasCut>>

Act == Start \/ Beacon \/ Create \/ Join \/ Refuse
FairSpec == Init /\ [][Act \/ Crash \/ Cut \/ Heal]_vars /\ WF_vars(Act) /\ WF_vars(Heal /\ calm')

---------------------------------------------------------------------------------
(* Only a host that could not know of the cluster creates another one. *)
CreatedInIgnorance == [][disk = "empty" /\ disk' = "second" => wasCut /\ ~heard]_vars

(* Once faults stop, the host has joined or stays down. *)
JoinsOrRefuses == <>[](disk = "joined" \/ ~isUp)
=================================================================================
