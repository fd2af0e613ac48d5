-------------------------------- MODULE Rivalry --------------------------------
(* An operator restores or recovers hosts while nodes of earlier clusters may return. A cluster stops for a later one
   only if that was started on the host of a current member. At its first start, a restored node waits while it reaches
   a working cluster whose member it would replace, and no quorum stops for a node that waits.

   A partition is any choice of the nodes that answer. A node may have missed its cluster's latest change of the
   members. With MayMissSeveral it may have missed more. Then it can take a trial on a removed host for a takeover,
   because nothing that it reaches differs, and its cluster undoes that stop. *)

(* Assumptions: the clocks of the restored hosts are correct, a first start asks all nodes in one step, and no
   beacon is late. There are no cluster names and no uncommitted configurations. *)

EXTENDS Integers, FiniteSets

CONSTANTS N, MaxRestores, MaxChanges,
          Release5  \* the clusters that run release 5

Hosts == 1..N
Original == 0
Clusters == Original..MaxRestores  \* in the order of their creation, and so of their log indexes
None == -1

VARIABLES node,     \* per host: its cluster, its configuration with a version, whether it runs, whether it is restored and
                    \* has never run, and for whom it has stopped
          members,  \* per cluster: the committed members
          host,     \* per cluster: where it was restored
          changes,
          stops,    \* for the invariants: who has stopped for whom, and whether that had replaced a member
          harmed    \* for the invariants: whether a first start has ignored a working cluster that it reached, or such a
              \* cluster has stopped for one that can't serve

vars == <<node, members, host, changes, stops, harmed>>

Node(c, view) == [cluster |-> c, view |-> view, version |-> 0, runs |-> FALSE, waits |-> FALSE, lostTo |-> None]
Running(c) == {h \in Hosts : node[h].runs /\ node[h].cluster = c}
MayMissSeveral == FALSE
IsMajority(some, all) == 2 * Cardinality(some \cap all) > Cardinality(all)
Works(c, some) == IsMajority({h \in some \cap Running(c) : node[h].view = members[c]}, members[c])

---------------------------------------------------------------------------------
(* The rules. RivalryFaults has a wrong version of each. *)

IsLater(new, old) == new > old
IsMember(g, h) == g \in node[h].view
IsCurrent(silent, remaining) == ~IsMajority(silent, remaining)
IsNewer(g, h) == node[g].version > node[h].version
HeedsServingTime == FALSE
(* A restored node asks the hosts in its list, and those that send it beacons because they miss a member there. *)
IsAsked(g, h, list) == g \in list \/ h \in node[g].view
HasQuorum(g) == IsMajority(Running(node[g].cluster), node[g].view)
CanServe(g) == HasQuorum(g)
IsQuorum(answering, h) == IsMajority(answering, node[h].view)
(* A host that runs without data says so, also with `join_only`. *)
IsDiscarded(c) == node[host[c]].runs /\ node[host[c]].cluster # c

---------------------------------------------------------------------------------

Init ==
    /\ node = [h \in Hosts |-> Node(Original, Hosts)]
    /\ members = [c \in Clusters |-> IF c = Original THEN Hosts ELSE {}]
    /\ host = [c \in Clusters |-> None] /\ changes = 0 /\ stops = {} /\ harmed = FALSE

IsRefuted(h) == \E g \in Running(node[h].cluster) : h \in node[g].view /\ IsNewer(g, h) /\ ~IsMember(host[node[h].lostTo], g)

Start(h) ==
    /\ ~node[h].runs /\ ~node[h].waits /\ (node[h].lostTo # None => IsDiscarded(node[h].lostTo) \/ IsRefuted(h))
    /\ node' = [node EXCEPT ![h].runs = TRUE, ![h].lostTo = None]
    /\ UNCHANGED <<members, host, changes, stops, harmed>>

(* The first start of a restored node, which reaches only some hosts. Its list names all hosts, or only itself. *)
FirstStart(h, reached, list) ==
    LET own == node[h].cluster
        Objects(g) == node[g].runs /\ IsLater(own, node[g].cluster) /\ IsMember(h, g) /\ HasQuorum(g)
    IN  /\ node[h].waits /\ \A g \in reached : IsAsked(g, h, list) => ~Objects(g)
        /\ node' = [node EXCEPT ![h].runs = TRUE, ![h].waits = FALSE]
        /\ harmed' = (harmed \/ \E old \in Clusters : old < own /\ h \in members[old] /\ Works(old, reached))
        /\ UNCHANGED <<members, host, changes, stops>>

Crash(h) == node' = [node EXCEPT ![h].runs = FALSE] /\ UNCHANGED <<members, host, changes, stops, harmed>>

Restore(h, c) ==
    /\ c # Original /\ members[c] = {} /\ members[c - 1] # {} /\ ~node[h].runs
    /\ node' = [node EXCEPT ![h] = [Node(c, {h}) EXCEPT !.waits = c \notin Release5]]
    /\ members' = [members EXCEPT ![c] = {h}] /\ host' = [host EXCEPT ![c] = h]
    /\ UNCHANGED <<changes, stops, harmed>>

(* The stopped host h gets this data, and the running nodes of c commit the new members. *)
Change(c, new, h, data) ==
    /\ changes < MaxChanges /\ ~node[h].runs /\ Running(c) # {}
    /\ \A g \in Hosts : node[g].cluster = c /\ ~MayMissSeveral => node[g].view = members[c]
    /\ LET learn(it) == IF it.cluster = c THEN [it EXCEPT !.view = new, !.version = changes + 1] ELSE it
       IN  node' = [g \in Hosts |-> IF g = h THEN learn(data) ELSE IF node[g].runs THEN learn(node[g]) ELSE node[g]]
    /\ members' = [members EXCEPT ![c] = new] /\ changes' = changes + 1
    /\ UNCHANGED <<host, stops, harmed>>

Join(h, c) == node[h].cluster # c /\ Change(c, members[c] \cup {h}, h, Node(c, members[c] \cup {h}))
Remove(h, c) == h \in members[c] /\ IsMajority(Running(c), members[c] \ {h}) /\ Change(c, members[c] \ {h}, h, Node(None, {}))
Wipe(h) ==
    /\ changes < MaxChanges /\ \E stop \in stops : stop.for = node[h].cluster
    /\ node' = [node EXCEPT ![h] = Node(None, {})] /\ changes' = changes + 1
    /\ UNCHANGED <<members, host, stops, harmed>>

Stop(h, c) ==
    /\ node' = [node EXCEPT ![h].runs = FALSE, ![h].lostTo = IF c = Original THEN None ELSE c]
    /\ stops' = stops \cup {[of |-> node[h].cluster, for |-> c, replaced |-> host[c] \in members[node[h].cluster]]}
    /\ UNCHANGED <<members, host, changes>>

(* Node h dials a missing member and finds the cluster c. A node of release 5 doesn't ask its other members. *)
Meet(h, c) ==
    LET own == node[h].cluster
        remaining == node[h].view \ {host[c]}
        waits == node[host[c]].waits
    IN  /\ node[h].runs /\ own \notin {None, c} /\ c \notin Release5 /\ host[c] # None /\ node[host[c]].cluster = c
        /\ IsLater(c, own) /\ IsMember(host[c], h)
        /\ (node[host[c]].runs /\ CanServe(host[c])) \/ (waits /\ own \notin Release5)
        /\ \E answering \in {it \in SUBSET Running(own) : h \in it} :
               /\ own \in Release5 \/ ((\A g \in answering : IsMember(host[c], g)) /\ IsCurrent(remaining \ answering, remaining))
               /\ waits => ~IsQuorum(answering, h)
               /\ harmed' = (harmed \/ (~HasQuorum(host[c]) /\ (Works(own, answering) \/ Works(own, Hosts \ answering))))
        /\ Stop(h, c)

(* A cluster of release 5 claims to have been serving for longer. *)
Contest(h, c) ==
    /\ HeedsServingTime /\ c \in Release5 /\ Running(c) # {} /\ node[h].runs /\ node[h].cluster \notin {None, c}
    /\ Stop(h, c) /\ UNCHANGED harmed

Next == \E h \in Hosts :
    \/ Start(h) \/ Crash(h) \/ Wipe(h)
    \/ \E reached \in SUBSET Hosts, list \in {Hosts, {h}} : FirstStart(h, reached, list)
    \/ \E c \in Clusters : Restore(h, c) \/ Join(h, c) \/ Remove(h, c) \/ Meet(h, c) \/ Contest(h, c)
Spec == Init /\ [][Next]_vars

---------------------------------------------------------------------------------

StartsStopNoWorkingCluster == ~harmed
ProceedsOnceStopped == \A h \in Hosts :
    node[h].waits /\ (\A g \in Hosts : node[g].runs => h \notin node[g].view) => ENABLED FirstStart(h, Hosts, Hosts)
StrangersStopNobody == \A it \in stops : it.replaced \/ it.of \in Release5
AtMostOneSideStops == \A a, b \in stops : ~(a.of = b.for /\ a.for = b.of)

(* Once the new cluster serves, a quorum that reaches the restored host stops, whoever has booted first. *)
TheDecisionWins == \A old \in Clusters, new \in Clusters \ Release5 :
    LET current == {h \in Running(old) : node[h].view = members[old]}
    IN  old < new /\ host[new] \in Running(new) \cap members[old] /\ HasQuorum(host[new])
            /\ IsMajority(current, members[old])
            => \A h \in current : ENABLED Meet(h, new)

Stopped == {h \in Hosts : node[h].lostTo # None}
Winner(h) == node[host[node[h].lostTo]]
IsReplaced(h) == host[node[h].lostTo] \in members[node[h].cluster]
(* A node that has missed both the removal and the return of the replaced host can be started by one that has missed
   only the return. Such nodes have no quorum, because a quorum has committed that return. *)
IsFarBehind(h) == MayMissSeveral /\ changes - node[h].version > 1
StaysStopped == \A h \in Stopped : Winner(h).cluster = node[h].lostTo /\ IsReplaced(h) /\ ~IsFarBehind(h) => ~ENABLED Start(h)
MistakesAreUndone == \A h \in Stopped :
    LET own == node[h].cluster
    IN  h \in members[own] /\ ~IsReplaced(h) /\ (\E g \in Running(own) : node[g].version = changes) => ENABLED Start(h)
EitherSideCanBeKept == \A h \in Stopped : Winner(h).cluster = None /\ Winner(h).runs => ENABLED Start(h)
===============================================================================
