------------------------------- MODULE Bootstrap -------------------------------
(* Hosts with the same peer list form one cluster, in any start order, although they crash and lose their disks.

   Only the first host creates a cluster, after a double collect: two consecutive rounds of probes in which all hosts
   answer Empty with the same store ids. All disks were empty between these rounds. The second round also makes each
   host discard its own round, so no answer from before that moment can bring an earlier cluster back. *)

(* An election or a change of members is one step. After the loss of a majority, the hosts may wait for an
   operator. *)

EXTENDS Naturals, FiniteSets

CONSTANTS N,     \* the length of the peer list
          Wipes  \* how many disks are wiped

VARIABLES store,    \* the store id of each host; a wipe increments it
          disk,     \* what each host has stored
          process,  \* what it loses in a crash, including the responses on their way to it
          voters,   \* for each cluster that was created, the store id that has each host's vote
          led,      \* the clusters that have had a leader
          calm      \* whether faults have stopped

vars == <<store, disk, process, voters, led, calm>>

Hosts == 1..N
Others(h) == Hosts \ {h}
IsMajority(hosts) == 2 * Cardinality(hosts) > N

None == [kind |-> "None"]
Empty == [kind |-> "Empty"]
Joining == [kind |-> "Joining"]
(* `seat` is the store id under which the member votes. *)
Member(cluster, seat) == [kind |-> "Member", cluster |-> cluster, seat |-> seat]
IsMember(h) == disk[h].kind = "Member"

(* A round has the store id of each host that has answered Empty, and 0 for the others. *)
NoRound == [h \in Hosts |-> 0]
Fresh == [round |-> NoRound,     \* the current round of the first host
          previous |-> NoRound,  \* the one before it, if all hosts answered Empty
          response |-> None,     \* a Member response of the current round that has not arrived yet
          decision |-> None]     \* what the host is about to store

Init ==
    /\ store = [h \in Hosts |-> 1] /\ disk = [h \in Hosts |-> Empty] /\ process = [h \in Hosts |-> Fresh]
    /\ voters = <<>> /\ led = {} /\ calm = FALSE

Clusters == DOMAIN voters
IsWaiting(h) == disk[h] = Empty /\ process[h].decision = None
IsVoter(h, c) == disk[h] = Member(c, voters[c][h])
HasQuorum(c) == IsMajority({h \in Hosts : IsVoter(h, c)})

Forget(h) == process' = [process EXCEPT ![h] = Fresh]
Decide(h, decision) == process' = [process EXCEPT ![h] = [Fresh EXCEPT !.decision = decision]]

---------------------------------------------------------------------------------
(* The rules. BootstrapFaults has a wrong version of each. *)

MayCreate(h) == h = 1
AnswersEmpty(h) == IsWaiting(h)
IsComplete(round) == \A h \in Hosts : round[h] # 0
Confirms(previous, round) == previous = round
(* The probes of a round that follows a complete one are marked as confirming. Who answers one discards its own round. *)
Discards(confirming) == confirming
(* A member that joined has the founders from the response that made it join. *)
KnowsFounders(h) == TRUE
IsFounder(h, cluster) == cluster.founders[h] = store[h]
(* A joiner blocks the creation of a cluster. So it only joins one that a majority has stored. *)
MayJoin(response) == response.led

---------------------------------------------------------------------------------
(* Probes. Empty only matters to a host that may create a cluster. *)

AnswerEmpty(h, asker) ==
    /\ MayCreate(asker) /\ IsWaiting(asker) /\ process[asker].round[h] = 0 /\ AnswersEmpty(h)
    /\ process' = [process EXCEPT
           ![asker].round[h] = store[h],
           ![h] = IF asker = 1 /\ Discards(process[asker].previous # NoRound)
                  THEN [Fresh EXCEPT !.decision = process[h].decision] ELSE @]
    /\ UNCHANGED <<store, disk, voters, led, calm>>

AnswerMember(h, asker) ==
    /\ IsWaiting(asker) /\ process[asker].response = None /\ IsMember(h)
    /\ process' = [process EXCEPT ![asker].response =
           [kind |-> "Member", cluster |-> disk[h].cluster, hasFounders |-> KnowsFounders(h), led |-> disk[h].cluster \in led]]
    /\ UNCHANGED <<store, disk, voters, led, calm>>

(* A store creates at most one cluster, so it can stand for the random cluster id. *)
EndRound(h) ==
    LET round == [process[h].round EXCEPT ![h] = store[h]]
    IN  /\ MayCreate(h) /\ IsWaiting(h) /\ process[h].response = None /\ IsComplete(round)
        /\ IF Confirms(process[h].previous, round)
           THEN Decide(h, Member([id |-> <<h, store[h]>>, founders |-> round], store[h]))
           ELSE process' = [process EXCEPT ![h] = [Fresh EXCEPT !.previous = round]]
        /\ UNCHANGED <<store, disk, voters, led, calm>>

ReceiveMember(h) ==
    LET response == process[h].response
    IN  /\ response # None
        /\ IF response.hasFounders /\ IsFounder(h, response.cluster)
           THEN Decide(h, Member(response.cluster, response.cluster.founders[h]))
           ELSE IF MayJoin(response) THEN Decide(h, Joining) ELSE Forget(h)
        /\ UNCHANGED <<store, disk, voters, led, calm>>

Store(h) ==
    LET decision == process[h].decision
    IN  /\ decision # None
        /\ disk' = [disk EXCEPT ![h] = decision] /\ Forget(h)
        /\ voters' = IF decision = Joining THEN voters
                     ELSE [c \in Clusters \cup {decision.cluster} |-> IF c \in Clusters THEN voters[c] ELSE c.founders]
        /\ UNCHANGED <<store, led, calm>>

---------------------------------------------------------------------------------
(* The cluster. Each of its steps needs a majority of its voters. *)

Elect ==
    /\ \E c \in Clusters \ led : HasQuorum(c) /\ led' = led \cup {c}
    /\ UNCHANGED <<store, disk, process, voters, calm>>

(* A joiner becomes a learner. *)
Accept(h) ==
    /\ disk[h] = Joining /\ process[h].decision = None
    /\ \E c \in led : HasQuorum(c) /\ Decide(h, Member(c, store[h]))
    /\ UNCHANGED <<store, disk, voters, led, calm>>

(* A learner gets the vote of its former self. *)
Replace(h) ==
    /\ IsMember(h) /\ ~IsVoter(h, disk[h].cluster) /\ HasQuorum(disk[h].cluster)
    /\ voters' = [voters EXCEPT ![disk[h].cluster][h] = disk[h].seat]
    /\ UNCHANGED <<store, disk, process, led, calm>>

---------------------------------------------------------------------------------
(* Faults. A host that is down, or has not started yet, takes no steps. *)

(* Also stands for a round that times out because a request or response was lost. *)
Restart(h) == ~calm /\ Forget(h) /\ UNCHANGED <<store, disk, voters, led, calm>>

Wipe(h) ==
    /\ ~calm /\ Cardinality({wipe \in Hosts \X (1..Wipes) : wipe[2] < store[wipe[1]]}) < Wipes
    /\ store' = [store EXCEPT ![h] = @ + 1] /\ disk' = [disk EXCEPT ![h] = Empty] /\ Forget(h)
    /\ UNCHANGED <<voters, led, calm>>

Calm == calm' = TRUE /\ UNCHANGED <<store, disk, process, voters, led>>

Probe(h) == \E other \in Others(h) : AnswerEmpty(other, h) \/ AnswerMember(other, h)
Act(h) == EndRound(h) \/ ReceiveMember(h) \/ Store(h) \/ Accept(h) \/ Replace(h)
Next == Elect \/ \E h \in Hosts : Probe(h) \/ Act(h) \/ Restart(h) \/ Wipe(h)

Spec == Init /\ [][Next]_vars
FairSpec == Init /\ [][Next \/ Calm]_vars /\ WF_vars(Calm) /\ WF_vars(Elect) /\ \A h \in Hosts : WF_vars(Probe(h) \/ Act(h))

---------------------------------------------------------------------------------
(* All disks that belong to a cluster belong to the same one. *)
OneCluster == \A a, b \in Hosts : IsMember(a) /\ IsMember(b) => disk[a].cluster = disk[b].cluster

(* From the decision to create a cluster until it is stored, all disks are empty. *)
CreatedWhenEmpty ==
    \A h \in Hosts : process[h].decision.kind = "Member" /\ process[h].decision.cluster \notin Clusters
        => \A other \in Hosts : disk[other] = Empty

(* A wiped host never votes as its former self. *)
OwnSeat == \A h \in Hosts : IsMember(h) => disk[h].seat = store[h]

IsFormed == \E c \in led : \A h \in Hosts : IsVoter(h, c)

(* Only an operator can help. A cluster that never had a leader and is on no disk doesn't count. *)
IsMajorityLost ==
    \E c \in Clusters : /\ c \in led \/ \E h \in Hosts : IsMember(h) /\ disk[h].cluster = c
                        /\ ~IsMajority({h \in Hosts : voters[c][h] = store[h]})

(* Once faults stop, all hosts become voters of one cluster. *)
Forms == <>[](IsFormed \/ IsMajorityLost)

(* Must be violated: a wiped first host replaces its former self. *)
NeverReplaced == \A c \in Clusters : voters[c][1] = c.founders[1]
=================================================================================
