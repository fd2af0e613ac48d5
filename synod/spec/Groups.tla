-------------------------------- MODULE Groups ---------------------------------
(* Groups are created, moved and deleted through a catalog, although each node sees it late and replays it after a restart.

   The catalog gives each replica a seat. A node runs the replicas that have a seat in its view, and erases all others.
   That is safe because ids are never reused, a seat stays until its group has retired the member, and a linearizable read
   keeps a restarted node from acting on an older view than it has acted on before.

   A group's own protocol is left out: a membership change is one step that needs a majority of running voters. So it
   makes no difference here that a founder starts with the founding configuration, and any other replica with none.
   Groups are independent, so there is one name, which is created again after it was deleted. *)

(* A deleted group can commit until a majority sees the deletion. *)

EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS N,         \* the number of nodes
          Founders,  \* the replication factor; the first nodes are the founders
          Creates,   \* how often the name is created
          Deletes,   \* how often it is deleted
          Moves,     \* how many replicas are moved
          Restarts,  \* how many times a node restarts
          Losses     \* how many nodes die for good

VARIABLES catalog,  \* all states of the catalog so far
          config,   \* the committed configuration of each group
          view,     \* the position in `catalog` that each node has applied
          synced,   \* the nodes that have made a linearizable read since they started
          running,  \* the replicas that run
          stored,   \* those that have storage
          erased,   \* those whose storage was ever erased
          lost,     \* the nodes that are dead for good
          used      \* how many operations and faults have happened

vars == <<catalog, config, view, synced, running, stored, erased, lost, used>>

Nodes == 1..N
Min(ids) == CHOOSE id \in ids : \A other \in ids : id <= other
Max(ids) == CHOOSE id \in ids : \A other \in ids : id >= other

Seat(id, node) == [id |-> id, node |-> node, leaving |-> FALSE]
Ids(seats) == {seat.id : seat \in seats}
Leaving(record) == Ids({seat \in record.seats : seat.leaving})
Staying(record) == Ids(record.seats) \ Leaving(record)
NoRecord == [group |-> 0, seats |-> {}]
Latest == catalog[Len(catalog)]
View(n) == catalog[view[n]]

(* A node's storage is keyed by the group id and the member id. *)
Replicas(record) == {[node |-> seat.node, group |-> record.group, id |-> seat.id] : seat \in record.seats}
On(n, replicas) == {r \in replicas : r.node = n}

Founding == [voters |-> 1..Founders, learners |-> {}, next |-> Founders + 1]
IsRetired(g, id) == id < config[g].next /\ id \notin config[g].voters \cup config[g].learners
Running(g) == {r.id : r \in {it \in running : it.group = g}}
IsMajority(ids, voters) == 2 * Cardinality(ids \cap voters) > Cardinality(voters)

Init ==
    /\ catalog = <<NoRecord>> /\ config = [g \in 1..Creates |-> Founding]
    /\ view = [n \in Nodes |-> 1] /\ synced = Nodes
    /\ running = {} /\ stored = {} /\ erased = {} /\ lost = {}
    /\ used = [creates |-> 0, deletes |-> 0, moves |-> 0, restarts |-> 0]

---------------------------------------------------------------------------------
(* The rules. GroupsFaults has a wrong version of each. *)

NewGroupId == used.creates + 1
(* The seat with the highest id is never dropped: a seat only leaves when a newer one is added. *)
NewMemberId == Max(Ids(Latest.seats)) + 1
MayDrop(id) == IsRetired(Latest.group, id)
MayAct(n) == n \in synced
(* Only the view creates replicas. A message never does. *)
Startable(n) == On(n, Replicas(View(n)))
(* All storage counts, whether or not its replica has run since the restart. *)
Erasable(n) == On(n, stored) \ Replicas(View(n))
(* Adding an id retires all lower ones that aren't members. *)
NextLearner(ids) == Min(ids)
(* A member that the view doesn't know may be newer than the view. *)
Unwanted(record, members) == members \cap Leaving(record)

---------------------------------------------------------------------------------
(* The catalog. *)

Commit(record) == catalog' = Append(catalog, record) /\ UNCHANGED <<view, synced, running, stored, erased, lost>>

Create ==
    /\ Latest = NoRecord /\ used.creates < Creates /\ used' = [used EXCEPT !.creates = @ + 1]
    /\ Commit([group |-> NewGroupId, seats |-> {Seat(n, n) : n \in 1..Founders}])
    /\ UNCHANGED config

Delete ==
    /\ Latest # NoRecord /\ used.deletes < Deletes /\ used' = [used EXCEPT !.deletes = @ + 1]
    /\ Commit(NoRecord) /\ UNCHANGED config

(* A move may begin before the last one has finished. *)
Move ==
    /\ used.moves < Moves /\ used' = [used EXCEPT !.moves = @ + 1]
    /\ \E from \in Latest.seats, to \in Nodes \ {seat.node : seat \in Latest.seats} :
           /\ ~from.leaving
           /\ Commit([Latest EXCEPT !.seats = (@ \ {from}) \cup {[from EXCEPT !.leaving = TRUE], Seat(NewMemberId, to)}])
    /\ UNCHANGED config

(* The leader's report may arrive at any later time, because a retired id stays retired. *)
Drop ==
    /\ \E seat \in Latest.seats : seat.leaving /\ MayDrop(seat.id) /\ Commit([Latest EXCEPT !.seats = @ \ {seat}])
    /\ UNCHANGED <<config, used>>

---------------------------------------------------------------------------------
(* A node. It may apply several states of the catalog before it acts. *)

Apply(n) ==
    /\ n \notin lost /\ view[n] < Len(catalog) /\ view' = [view EXCEPT ![n] = @ + 1]
    /\ UNCHANGED <<catalog, config, synced, running, stored, erased, lost, used>>

(* The read's linearization point. By the time that it returns, the view may be stale again. *)
Read(n) ==
    /\ n \notin synced \cup lost /\ synced' = synced \cup {n} /\ view' = [view EXCEPT ![n] = Len(catalog)]
    /\ UNCHANGED <<catalog, config, running, stored, erased, lost, used>>

Start(n) ==
    /\ n \notin lost /\ MayAct(n)
    /\ \E r \in Startable(n) \ running : running' = running \cup {r} /\ stored' = stored \cup {r}
    /\ UNCHANGED <<catalog, config, view, synced, erased, lost, used>>

(* A crash between stopping and erasing is like an erasure that doesn't survive. *)
Erase(n) ==
    /\ n \notin lost /\ MayAct(n)
    /\ \E r \in Erasable(n) : running' = running \ {r} /\ stored' = stored \ {r} /\ erased' = erased \cup {r}
    /\ UNCHANGED <<catalog, config, view, synced, lost, used>>

---------------------------------------------------------------------------------
(* A group. Any running voter may be its leader, and uses the view of its own node. *)

Changes(leader) ==
    LET record == View(leader.node)
        c == config[leader.group]
        new == {id \in Ids(record.seats) : id >= c.next}
        add == {[c EXCEPT !.learners = @ \cup {id}, !.next = id + 1] : id \in IF new = {} THEN {} ELSE {NextLearner(new)}}
        promote == {[c EXCEPT !.voters = @ \cup {id}, !.learners = @ \ {id}] :
                        id \in c.learners \cap Staying(record) \cap Running(leader.group)}
        \* A leader can't demote itself. It has to hand over first.
        demote == {[c EXCEPT !.voters = @ \ {id}, !.learners = @ \cup {id}] :
                       id \in IF Staying(record) \subseteq c.voters THEN Unwanted(record, c.voters) \ {leader.id} ELSE {}}
        remove == {[c EXCEPT !.learners = @ \ {id}] : id \in Unwanted(record, c.learners)}
    IN  IF record.group = leader.group THEN add \cup promote \cup demote \cup remove ELSE {}

HasQuorum(g) == IsMajority(Running(g), config[g].voters)

Reconfigure ==
    /\ \E leader \in running :
           /\ leader.id \in config[leader.group].voters /\ HasQuorum(leader.group)
           /\ \E c \in Changes(leader) :
                  IsMajority(Running(leader.group), c.voters) /\ config' = [config EXCEPT ![leader.group] = c]
    /\ UNCHANGED <<catalog, view, synced, running, stored, erased, lost, used>>

---------------------------------------------------------------------------------
(* Faults. *)

(* The view falls back to any earlier state, and any erasure may be undone. *)
Restart(n) ==
    /\ n \notin lost /\ used.restarts < Restarts /\ used' = [used EXCEPT !.restarts = @ + 1]
    /\ \E position \in 1..view[n] : view' = [view EXCEPT ![n] = position]
    /\ \E undone \in SUBSET On(n, erased) : stored' = stored \cup undone
    /\ synced' = synced \ {n} /\ running' = running \ On(n, running)
    /\ UNCHANGED <<catalog, config, erased, lost>>

Lose(n) ==
    /\ n \notin lost /\ Cardinality(lost) < Losses /\ lost' = lost \cup {n}
    /\ view' = [view EXCEPT ![n] = 1] /\ synced' = synced \ {n}
    /\ running' = running \ On(n, running) /\ stored' = stored \ On(n, stored)
    /\ UNCHANGED <<catalog, config, erased, used>>

Act(n) == Apply(n) \/ Read(n) \/ Start(n) \/ Erase(n)
Next == Create \/ Delete \/ Move \/ Drop \/ Reconfigure \/ \E n \in Nodes : Act(n) \/ Restart(n) \/ Lose(n)

Spec == Init /\ [][Next]_vars
FairSpec == Spec /\ WF_vars(Drop) /\ WF_vars(Reconfigure) /\ WF_vars(\E n \in Nodes : Act(n))

---------------------------------------------------------------------------------
(* A replica never runs after its storage was erased: none forgets its votes, and no deleted group is revived. *)
NoAmnesia == running \cap erased = {}

(* The storage of a voter is never erased while its group exists. *)
VotersKeepStorage == \A r \in erased : r.group = Latest.group => r.id \notin config[r.group].voters

(* A seat that should stay can always become a voter. *)
StayingNotRetired == \A id \in Staying(Latest) : ~IsRetired(Latest.group, id)

(* The storage of deleted groups and of dropped seats is eventually gone everywhere. *)
StorageIsFreed == <>[](stored \subseteq Replicas(Latest))

Alive == Ids({seat \in Latest.seats : seat.node \notin lost})
IsSettled == Leaving(Latest) = {} /\ config[Latest.group].voters = Staying(Latest)
(* A seat on a lost node needs another move, and a lost majority needs an operator. *)
IsBlocked == ~(Staying(Latest) \subseteq Alive) \/ ~IsMajority(Alive, config[Latest.group].voters)

MovesFinish == <>[](Latest = NoRecord \/ IsSettled \/ IsBlocked)

(* Must be violated: a deleted group can commit until a majority has seen the deletion, even next to its successor. *)
NeverTwoQuorums == Cardinality({g \in 1..Creates : HasQuorum(g)}) <= 1

(* Must be violated: a replica returns to a node that it has left, under a new member id. *)
NeverReturns == \A old \in erased, r \in running : r.node = old.node /\ r.group = old.group => r.id \notin config[r.group].voters
=================================================================================
