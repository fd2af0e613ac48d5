-------------------------------- MODULE Autopilot --------------------------------
(* Repairs a cluster after failures: it replaces dead voters, and keeps the number of voters at a target.

   The autopilot looks at the configuration and at who is alive, and suggests at most one change. Nodes fail and return
   at any time, also while a change is in progress, and the view of who is alive may be wrong for a while.

   `Suggestions` lists the rules of `autopilot::advise` by priority, and they are carried out at once. Differences from
   the code:

   - The module allows every equally good node; the code picks one.
   - A view that has been stable for a while is right. In the code it may be wrong, and a live voter may be replaced,
     which costs time but no data.
   - A removed node returns under the same name instead of a new id.
   - Zones, the health of the autopilot's own node and hints are left out. *)
EXTENDS Naturals, FiniteSets

CONSTANTS
    Nodes,
    Target,         \* How many voters there should be.
    Starts,         \* Sets of voters. At first, the cluster has one of them, or is on its way from one to another.
    Failures, Returns, Flaps,   \* How often a node fails, returns, and is seen wrongly.
    Fault           \* "none", or a mistake that the properties must find.

VARIABLES
    configuration,  \* Incoming and outgoing voters, and learners. Only a joint configuration has outgoing voters.
    pending,        \* Whether the configuration is not committed yet.
    ready,          \* Learners that have caught up.
    up,             \* Nodes that are running.
    seen,           \* Nodes that the autopilot believes to be running.
    spent           \* How often each limited thing has happened.

vars == <<configuration, pending, ready, up, seen, spent>>

Configuration(incoming, outgoing, learners) == [incoming |-> incoming, outgoing |-> outgoing, learners |-> learners]
IsJoint(c) == c.outgoing # {}
Members(c) == c.incoming \cup c.outgoing \cup c.learners

Min(a, b) == IF a < b THEN a ELSE b
Majority(set, voters) == 2 * Cardinality(set \cap voters) > Cardinality(voters)
HasQuorum(c, live) == Majority(live, c.incoming) /\ (IsJoint(c) => Majority(live, c.outgoing))

---------------------------------------------------------------------------------
(* The rules. Each is a set of configurations that the autopilot may suggest. The first rule that applies counts. *)

Leave(c) == Configuration(c.incoming, {}, c.learners \cup (c.outgoing \ c.incoming))
Promote(c, n) == Configuration(c.incoming \cup {n}, {}, c.learners \ {n})
Demote(c, n) == Configuration(c.incoming \ {n}, {}, c.learners \cup {n})
Replace(c, old, new) == Configuration((c.incoming \ {old}) \cup {new}, c.incoming, c.learners \ {new})
Add(c, n) == [c EXCEPT !.learners = @ \cup {n}]
Drop(c, n) == [c EXCEPT !.learners = @ \ {n}]

(* A new voter must have caught up. If no learner has, a spare node becomes a learner, unless one is on its way. *)
WithNewVoter(c, live, change(_)) ==
    LET learners == c.learners \cap live
        candidates == IF Fault = "no-catch-up" THEN learners ELSE learners \cap ready
    IN IF candidates # {} THEN {change(n) : n \in candidates}
       ELSE IF learners # {} THEN {}
       ELSE {Add(c, n) : n \in live \ Members(c)}

(* Dead voters go first. *)
Shrink(c, live) ==
    LET dead == c.incoming \ live
    IN {Demote(c, n) : n \in IF dead = {} \/ Fault = "any-voter" THEN c.incoming ELSE dead}

ReplaceDead(c, live) ==
    LET old == CHOOSE n \in c.incoming \ live : TRUE
        Change(new) == Replace(c, old, new)
    IN IF Fault = "demote-first" THEN {Demote(c, old)} ELSE WithNewVoter(c, live, Change)

Suggestions(c, live) ==
    LET Change(n) == Promote(c, n)
        voters == Cardinality(c.incoming)
    IN IF ~HasQuorum(c, live) /\ Fault # "without-quorum" THEN {}
       ELSE IF pending /\ Fault # "impatient" THEN {}
       ELSE IF IsJoint(c) THEN IF Fault = "stay-joint" THEN {} ELSE {Leave(c)}
       ELSE IF c.learners \ live # {} THEN {Drop(c, n) : n \in c.learners \ live}
       ELSE IF voters > Target THEN Shrink(c, live)
       ELSE IF voters < Target THEN WithNewVoter(c, live, Change)
       ELSE IF c.incoming \ live # {} THEN ReplaceDead(c, live)
       ELSE IF Fault = "restless" THEN {Drop(c, n) : n \in c.learners} \cup {Add(c, n) : n \in live \ Members(c)}
       ELSE {}

---------------------------------------------------------------------------------
(* The cluster. *)

(* The autopilot waits until its view has not changed for a while. Here this means that the view is right. A node that
   fails just before the suggestion, unnoticed, might as well have failed just after it. *)
IsStable == seen = up \/ Fault = "hasty"

Act ==
    /\ IsStable
    /\ \E c \in Suggestions(configuration, seen) :
        /\ configuration' = c
        /\ ready' = ready \cap c.learners
    /\ pending' = TRUE
    /\ UNCHANGED <<up, seen, spent>>

Commit ==
    /\ pending /\ HasQuorum(configuration, up)
    /\ pending' = FALSE
    /\ UNCHANGED <<configuration, ready, up, seen, spent>>

CatchUp(n) ==
    /\ n \in (configuration.learners \cap up) \ ready
    /\ HasQuorum(configuration, up)
    /\ ready' = ready \cup {n}
    /\ UNCHANGED <<configuration, pending, up, seen, spent>>

Spend(what, limit) == spent[what] < limit /\ spent' = [spent EXCEPT ![what] = @ + 1]
Toggled(set, n) == IF n \in set THEN set \ {n} ELSE set \cup {n}

Fail(n) ==
    /\ n \in up
    /\ Spend("failures", Failures)
    /\ up' = up \ {n}
    /\ UNCHANGED <<configuration, pending, ready, seen>>

(* A node that was removed returns as a new one, under another id. *)
Return(n) ==
    /\ n \notin up
    /\ Spend("returns", Returns)
    /\ up' = up \cup {n}
    /\ UNCHANGED <<configuration, pending, ready, seen>>

Notice(n) ==
    /\ (n \in up) # (n \in seen)
    /\ seen' = Toggled(seen, n)
    /\ UNCHANGED <<configuration, pending, ready, up, spent>>
Flap(n) ==
    /\ (n \in up) = (n \in seen)
    /\ Spend("flaps", Flaps)
    /\ seen' = Toggled(seen, n)
    /\ UNCHANGED <<configuration, pending, ready, up>>

Init ==
    /\ \E from, to \in Starts : configuration = Configuration(to, IF from = to THEN {} ELSE from, {})
    /\ pending = FALSE
    /\ ready = {}
    /\ up = Nodes
    /\ seen = Nodes
    /\ spent = [failures |-> 0, returns |-> 0, flaps |-> 0]

Next == Act \/ Commit \/ \E n \in Nodes : CatchUp(n) \/ Fail(n) \/ Return(n) \/ Notice(n) \/ Flap(n)

Spec == Init /\ [][Next]_vars
Fair == WF_vars(Act) /\ WF_vars(Commit) /\ \A n \in Nodes : WF_vars(CatchUp(n)) /\ WF_vars(Notice(n))
FairSpec == Spec /\ Fair

---------------------------------------------------------------------------------
(* Safety. Only the autopilot changes the configuration, so these properties are about its suggestions. *)

TypeOK ==
    /\ configuration.incoming # {}
    /\ configuration.learners \cap (configuration.incoming \cup configuration.outgoing) = {}
    /\ ready \subseteq configuration.learners
    /\ Members(configuration) \cup up \cup seen \subseteq Nodes

Voters == configuration.incoming

(* The number of voters never falls below the target, or further below it. *)
KeepsVoters == [][Cardinality(Voters') >= Min(Target, Cardinality(Voters))]_vars

(* No running voter loses its vote while another one is dead. *)
DeadGoFirst == [][(Voters \ Voters') \cap up # {} => Voters \subseteq up]_vars

(* A change neither begins without a live quorum nor costs one. (Failures may.) *)
NeedsQuorum == [][configuration' # configuration => HasQuorum(configuration, up)]_vars
KeepsQuorum == [][HasQuorum(configuration, up) => HasQuorum(configuration', up) \/ up' # up]_vars

(* Only learners that have caught up get a vote. *)
NewVotersAreReady == [][Voters' \ Voters \subseteq ready]_vars

(* One change at a time. A joint configuration is only ever left. *)
OneAtATime ==
    [][configuration' # configuration =>
        ~pending /\ (IsJoint(configuration) => configuration' = Leave(configuration))]_vars

(* Liveness. Failures end, because their number is limited. *)
CanRecover == Cardinality(up) >= Target /\ HasQuorum(configuration, up)
IsHealthy == Cardinality(Voters) = Target /\ Voters \subseteq up /\ ~IsJoint(configuration) /\ ~pending
Recovers == <>[](CanRecover => IsHealthy)
Settles == <>[][configuration' = configuration]_vars

---------------------------------------------------------------------------------
(* Things that must be possible. Each says that something never happens, and a cfg shows that this is wrong. *)

NeverReplaced == [][IsJoint(configuration') => IsJoint(configuration)]_vars
NeverStuck == HasQuorum(configuration, up)
NeverReturned == [][spent.returns > 0 => Voters' \subseteq Voters]_vars
=================================================================================
