-------------------------------- MODULE Repair --------------------------------
(* A host with damaged files heals from the cluster, and never votes or acknowledges on the strength of what it has lost.

   It waits until a quorum of intact voters confirms a leader, records a join, sets its files aside, and replaces its
   former self under a new identity. The protocol is one slot of a log, with atomic elections and changes of members. *)

(* Assumption: all damage is detected. *)

EXTENDS Naturals, FiniteSets

CONSTANTS N,        \* hosts, which all vote
          Terms,    \* the highest term
          Damages   \* how often a host's files are damaged

VARIABLES node,       \* the files of each host
          seat,       \* the identity that has each host's vote
          leaders,    \* every election that was won, with the value that the leader proposes
          acks,       \* every acknowledgement, as <<host, identity, term>>
          committed,  \* the values that clients were told
          damages,    \* how many have happened
          clusters    \* how many clusters were created

vars == <<node, seat, leaders, acks, committed, damages, clusters>>

Hosts == 1..N
Quorums == {q \in SUBSET Hosts : Cardinality(q) = (N \div 2) + 1}

(* `accepted` is the term in which the entry was accepted. `value` 0 is no entry. *)
Blank(id, stage) == [id |-> id, stage |-> stage, term |-> 0, accepted |-> 0, value |-> 0]

Init ==
    /\ node = [h \in Hosts |-> Blank(1, "Intact")] /\ seat = [h \in Hosts |-> 1]
    /\ leaders = {} /\ acks = {} /\ committed = {} /\ damages = 0 /\ clusters = 1

Runs(h) == node[h].stage = "Intact"
Votes(h) == Runs(h) /\ node[h].id = seat[h]
Follows(h, l) == Runs(h) /\ node[h].term <= l.term
Leads(l) == Votes(l.host) /\ node[l.host].id = l.id /\ node[l.host].term = l.term
Backs(q, l) == Leads(l) /\ \A h \in q : Votes(h) /\ Follows(h, l)
Accepted(h, l) == [node[h] EXCEPT !.term = l.term, !.accepted = l.term, !.value = l.value]

(* The rules that RepairFaults replaces. *)
Recovered(files) == [files EXCEPT !.stage = "Damaged"]
HasIntactQuorum == \E l \in leaders, q \in Quorums : Backs(q, l)
Successor(files) == Blank(files.id + 1, "Intact")
MaySetAside(h) == node[h].stage = "Joining"
IsEmpty(h) == node[h].stage = "Empty"

Elect(h, term, q) ==
    /\ h \in q /\ \A v \in q : Votes(v) /\ node[v].term < term /\ node[v].accepted <= node[h].accepted
    /\ node' = [v \in Hosts |-> IF v \in q THEN [node[v] EXCEPT !.term = term] ELSE node[v]]
    /\ leaders' = leaders \cup
           {[host |-> h, id |-> node[h].id, term |-> term, value |-> IF node[h].value = 0 THEN term ELSE node[h].value]}
    /\ UNCHANGED <<seat, acks, committed, damages, clusters>>

Accept(h, l) ==
    /\ Leads(l) /\ Follows(h, l) /\ (h = l.host \/ node[l.host].accepted = l.term)
    /\ node' = [node EXCEPT ![h] = Accepted(h, l)] /\ acks' = acks \cup {<<h, node[h].id, l.term>>}
    /\ UNCHANGED <<seat, leaders, committed, damages, clusters>>

(* An acknowledgement still counts after its sender was damaged. *)
Commit(l) ==
    /\ Leads(l) /\ \E q \in Quorums : \A h \in q : <<h, seat[h], l.term>> \in acks
    /\ committed' = committed \cup {l.value}
    /\ UNCHANGED <<node, seat, leaders, acks, damages, clusters>>

Damage(h) ==
    /\ Runs(h) /\ damages < Damages /\ damages' = damages + 1
    /\ node' = [node EXCEPT ![h] = Recovered(@)]
    /\ UNCHANGED <<seat, leaders, acks, committed, clusters>>

RecordJoin(h) ==
    /\ node[h].stage = "Damaged" /\ HasIntactQuorum
    /\ node' = [node EXCEPT ![h].stage = "Joining"]
    /\ UNCHANGED <<seat, leaders, acks, committed, damages, clusters>>

(* Without a recorded join, a crash here leaves an empty directory. *)
SetAside(h) ==
    /\ MaySetAside(h)
    /\ node' = [node EXCEPT ![h] = IF @.stage = "Joining" THEN Successor(@) ELSE Blank(@.id + 1, "Empty")]
    /\ UNCHANGED <<seat, leaders, acks, committed, damages, clusters>>

(* The change is an entry after the slot, so a quorum of the old voters accepts both. *)
Replace(h, l, q) ==
    /\ Runs(h) /\ node[h].id # seat[h] /\ node[h].accepted = l.term /\ Backs(q, l)
    /\ seat' = [seat EXCEPT ![h] = node[h].id]
    /\ node' = [v \in Hosts |-> IF v \in q THEN Accepted(v, l) ELSE node[v]]
    /\ UNCHANGED <<leaders, acks, committed, damages, clusters>>

(* All hosts are empty, or the first one is and starts with `Start::Found`. *)
Bootstrap ==
    /\ IsEmpty(1) /\ clusters = 1 /\ clusters' = 2
    /\ UNCHANGED <<node, seat, leaders, acks, committed, damages>>

Heal == \E h \in Hosts :
    \/ RecordJoin(h) \/ SetAside(h)
    \/ \E l \in leaders : Accept(h, l) \/ \E q \in Quorums : Replace(h, l, q)

Next ==
    \/ Heal \/ Bootstrap
    \/ \E l \in leaders : Commit(l)
    \/ \E h \in Hosts : Damage(h) \/ \E term \in 1..Terms, q \in Quorums : Elect(h, term, q)

Spec == Init /\ [][Next]_vars

OneLeaderPerTerm == \A a, b \in leaders : a.term = b.term => a = b
Agreement == Cardinality(committed) <= 1
OneCluster == clusters = 1
(* Even if all hosts are damaged, an operator finds each committed value in a data directory. *)
Recoverable == \A value \in committed : \E h \in Hosts : node[h].value = value

(* The last hosts are damaged, and the first one leads the others. *)
DamagedMinority ==
    /\ node = [h \in Hosts |-> [id |-> 1, stage |-> IF h > N - Damages THEN "Damaged" ELSE "Intact",
                                term |-> 1, accepted |-> 1, value |-> 1]]
    /\ seat = [h \in Hosts |-> 1] /\ leaders = {[host |-> 1, id |-> 1, term |-> 1, value |-> 1]}
    /\ acks = {<<h, 1, 1>> : h \in Hosts} /\ committed = {1} /\ damages = Damages /\ clusters = 1

FairSpec == DamagedMinority /\ [][Next]_vars /\ WF_vars(Heal)
Heals == <>[](\A h \in Hosts : Votes(h) /\ node[h].value = 1)
===============================================================================
