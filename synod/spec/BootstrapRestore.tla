---------------------------- MODULE BootstrapRestore ----------------------------
(* An operator restores or recovers any hosts of a peer list, and each becomes the only member of a new cluster. The other
   hosts are empty, or still run the old cluster. At most one cluster runs, and the empty hosts join it.

   A host first announces that it contends, and then probes its peers. So of two contenders, at least one sees the other.
   A second round finds a host that has joined another cluster during the first one. A stopped member of a cluster with
   several nodes never starts again. *)

(* Assumptions: no node runs where a connection is refused, and each host has the fact for which Rivalry
   makes it wait. *)

EXTENDS Naturals

CONSTANT N  \* the length of the peer list

VARIABLES disk,     \* the cluster that each host has stored: its own number after a restore, Old, or Empty
          phase,    \* "down", "contending", "running" or "refused"
          cleared,  \* the peers in which each contender has found no other cluster, in its current round
          round,    \* 1 or 2
          ran,      \* the restored hosts that have run
          blind,    \* whether one of those has restarted although a peer was silent
          target,   \* the cluster that each empty host asks for a place
          calm      \* whether faults have stopped

vars == <<disk, phase, cleared, round, ran, blind, target, calm>>

Hosts == 1..N
Empty == 0
Old == N + 1
IsRestored(h) == disk[h] = h
Runs(h) == phase[h] = "running"

Init ==
    /\ disk \in {it \in [Hosts -> Empty..Old] : \A h \in Hosts : it[h] \in {Empty, h, Old}}
    /\ phase = [h \in Hosts |-> IF disk[h] = Old THEN "running" ELSE "down"]
    /\ cleared = [h \in Hosts |-> {}] /\ round = [h \in Hosts |-> 1]
    /\ ran = {} /\ blind = FALSE /\ calm = FALSE
    /\ target = [h \in Hosts |-> IF disk[h] = Empty THEN Old ELSE Empty]

BeginRound(h, number) == cleared' = [cleared EXCEPT ![h] = {}] /\ round' = [round EXCEPT ![h] = number]
Enter(h, next) == phase' = [phase EXCEPT ![h] = next] /\ BeginRound(h, 1)
Clear(h, peer) == cleared' = [cleared EXCEPT ![h] = @ \cup {peer}] /\ UNCHANGED <<phase, round>>

---------------------------------------------------------------------------------
(* The rules. BootstrapRestoreFaults has a wrong version of each. *)

MustProbe(h) == TRUE
IsConfirmed(h) == round[h] = 2
Announces(h) == phase[h] = "contending"
(* A host that may have taken writes goes first. The host's number stands for its store id. *)
Rank(h) == IF h \in ran THEN h ELSE N + h
GivesWay(h, peer) == Rank(peer) < Rank(h)
(* Otherwise a restart would depend on hosts that the cluster doesn't need. *)
AcceptsSilence(h) == h \in ran
(* An empty host belongs to no cluster until one has accepted it. *)
MayRetarget(h) == TRUE

---------------------------------------------------------------------------------

Start(h) ==
    /\ IsRestored(h) /\ phase[h] = "down" /\ Enter(h, "contending")
    /\ UNCHANGED <<disk, ran, blind, target, calm>>

(* A host that is down refuses the connection. *)
Probe(h, peer) ==
    /\ phase[h] = "contending" /\ MustProbe(h) /\ peer \notin cleared[h] \cup {h}
    /\ IF Runs(peer) /\ disk[peer] # h THEN Enter(h, "refused")
       ELSE IF Announces(peer) THEN GivesWay(h, peer) /\ Enter(h, "refused")
       ELSE Clear(h, peer)
    /\ UNCHANGED <<disk, ran, blind, target, calm>>

Confirm(h) ==
    /\ cleared[h] = Hosts \ {h} /\ ~IsConfirmed(h) /\ BeginRound(h, 2)
    /\ UNCHANGED <<disk, phase, ran, blind, target, calm>>

Run(h) ==
    /\ phase[h] = "contending" /\ (MustProbe(h) => cleared[h] = Hosts \ {h} /\ IsConfirmed(h))
    /\ Enter(h, "running") /\ ran' = ran \cup {h}
    /\ UNCHANGED <<disk, blind, target, calm>>

(* The old cluster has lost its quorum, so only a new one accepts a joiner. *)
Join(h, peer) ==
    /\ disk[h] = Empty /\ Runs(peer) /\ IsRestored(peer)
    /\ IF target[h] = peer
       THEN disk' = [disk EXCEPT ![h] = peer] /\ Enter(h, "running") /\ UNCHANGED target
       ELSE MayRetarget(h) /\ target' = [target EXCEPT ![h] = peer] /\ UNCHANGED <<disk, phase, cleared, round>>
    /\ UNCHANGED <<ran, blind, calm>>

---------------------------------------------------------------------------------
(* Faults. *)

Timeout(h, peer) ==
    /\ ~calm /\ phase[h] = "contending" /\ peer \notin cleared[h] \cup {h} /\ AcceptsSilence(h)
    /\ Clear(h, peer) /\ blind' = (blind \/ h \in ran)
    /\ UNCHANGED <<disk, ran, target, calm>>

(* Also stands for a supervisor that starts a refused node again. *)
Stop(h) == ~calm /\ Enter(h, "down") /\ UNCHANGED <<disk, ran, blind, target, calm>>

Calm == calm' = TRUE /\ UNCHANGED <<disk, phase, cleared, round, ran, blind, target>>

Act(h) == Start(h) \/ Confirm(h) \/ Run(h) \/ \E peer \in Hosts : Probe(h, peer) \/ Join(h, peer)
Next == \E h \in Hosts : Act(h) \/ Stop(h) \/ \E peer \in Hosts : Timeout(h, peer)

Spec == Init /\ [][Next]_vars
FairSpec == Init /\ [][Next \/ Calm]_vars /\ WF_vars(Calm) /\ \A h \in Hosts : WF_vars(Act(h))

---------------------------------------------------------------------------------
(* Only a restart behind a partition can make two clusters run. *)
IsSighted == ~blind
OneCluster == IsSighted => \A a, b \in Hosts : Runs(a) /\ Runs(b) => disk[a] = disk[b]

(* Once faults stop, each restored host runs or has refused to, and no host stays empty next to one that runs. *)
Settles ==
    <>[]\A h \in Hosts : IsRestored(h) => \/ phase[h] = "refused"
                                          \/ Runs(h) /\ \A other \in Hosts : disk[other] # Empty
=================================================================================
