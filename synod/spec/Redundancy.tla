------------------------------ MODULE Redundancy ------------------------------
(* No removal, and no operator who asks first, takes the quorum of a group, although the group moves meanwhile and the
   node that checks hears only some of the others.

   Nodes crash and return with their data. Data is lost only on purpose: a node is removed, or an operator stops and wipes
   it. A wiped node looks like any other that is silent. Groups are independent, so there is one. Its own protocol is left
   out: a move ends in one step, which needs a majority of the old voters and of the new ones. *)
EXTENDS Naturals, FiniteSets

CONSTANTS N,       \* the number of nodes
          Sizes,   \* how many voters the group may have
          Moves,   \* how many moves begin
          Crashes  \* how many times a node crashes

VARIABLES state,    \* of each node: "up", "down", "stopped" in order to be wiped, or "wiped"
          members,  \* the nodes that weren't removed
          voters,   \* the group's configuration
          next,     \* the configuration that it is moving to
          permits,  \* the removals that have passed the check; a deposed leader may still have one
          used      \* how many moves and crashes have happened

vars == <<state, members, voters, next, permits, used>>

Nodes == 1..N
Up == {n \in members : state[n] = "up"}
IsMajority(nodes, of) == 2 * Cardinality(nodes \cap of) > Cardinality(of)

Init ==
    /\ state = [n \in Nodes |-> "up"] /\ members = Nodes /\ permits = {}
    /\ voters \in {1..size : size \in Sizes} /\ next = voters
    /\ used = [moves |-> 0, crashes |-> 0]

-------------------------------------------------------------------------------
(* The pure check: membership/src/redundancy.rs. Conditions are numbered from Lost to Available. *)

Condition(of, serving, intact) ==
    CASE intact \cap of = {} -> 0
      [] intact \cap of # {} /\ ~IsMajority(intact, of) -> 1
      [] IsMajority(intact, of) /\ ~IsMajority(serving, of) -> 2
      [] OTHER -> 3

(* Without a quorum, any copy may be the only one with the latest writes. *)
NeedsEveryCopy(condition) == condition = 1

Passes(of, serving, intact, n) ==
    LET after == Condition(of, serving \ {n}, intact \ {n})
    IN /\ after >= Condition(of, serving, intact)
       /\ ~(NeedsEveryCopy(after) /\ n \in intact \cap of)

-------------------------------------------------------------------------------
(* The rules of its callers. RedundancyFaults has a wrong version of each. *)

CheckedSets == {voters, next}
Spares(n, heard, intact) == \A of \in CheckedSets : Passes(of, heard, intact, n)
(* An operator who removes a node vouches for those that are silent. *)
MayRemoveOnRequest(n, heard) == Spares(n, heard, members)
(* The autopilot and a node's successor can't, and neither can the answer to "may I stop this node?". *)
MayRemoveAutomatically(n, heard) == Spares(n, heard, heard \cup ({n} \cap members))
MayStop(n, heard) == Spares(n, heard, heard \cup {n})
(* A removal is based on the members from before its check. *)
IsCurrent(permit) == permit.members = members
(* While a removal is between its check and its log entry, no move begins, and nobody may stop a node. *)
MayPlace == permits = {}
MayAnswer == permits = {}

-------------------------------------------------------------------------------

Crash(n) ==
    /\ n \in Up /\ used.crashes < Crashes
    /\ state' = [state EXCEPT ![n] = "down"] /\ used' = [used EXCEPT !.crashes = @ + 1]
    /\ UNCHANGED <<members, voters, next, permits>>

Become(n, from, to) ==
    /\ n \in members /\ state[n] = from /\ state' = [state EXCEPT ![n] = to]
    /\ UNCHANGED <<members, voters, next, permits, used>>

Stop(n) == MayAnswer /\ (\E heard \in SUBSET Up : MayStop(n, heard)) /\ Become(n, "up", "stopped")

(* The operator knows which nodes it has wiped, or is about to. *)
IsVouchedFor(n) == \A other \in members \ {n} : state[other] \in {"up", "down"}

Permit(n) ==
    /\ n \in members /\ Cardinality(permits) < 2
    /\ \E heard \in SUBSET Up : MayRemoveAutomatically(n, heard) \/ (IsVouchedFor(n) /\ MayRemoveOnRequest(n, heard))
    /\ permits' = permits \cup {[node |-> n, members |-> members]}
    /\ UNCHANGED <<state, members, voters, next, used>>

Remove(permit) ==
    /\ permits' = permits \ {permit}
    /\ members' = IF IsCurrent(permit) THEN members \ {permit.node} ELSE members
    /\ UNCHANGED <<state, voters, next, used>>

(* A move that has begun changes only if one of its nodes has failed. *)
BeginMove(from, to) ==
    /\ MayPlace /\ used.moves < Moves /\ from \in next /\ to \in Up \ (voters \cup next)
    /\ next = voters \/ from \notin Up
    /\ next' = (next \ {from}) \cup {to} /\ used' = [used EXCEPT !.moves = @ + 1]
    /\ UNCHANGED <<state, members, voters, permits>>

EndMove ==
    /\ next # voters /\ next \ voters \subseteq Up /\ IsMajority(Up, voters) /\ IsMajority(Up, next)
    /\ voters' = next /\ UNCHANGED <<state, members, next, permits, used>>

Next ==
    \/ \E n \in Nodes : Crash(n) \/ Become(n, "down", "up") \/ Stop(n) \/ Become(n, "stopped", "wiped") \/ Permit(n)
    \/ \E permit \in permits : Remove(permit)
    \/ \E from, to \in Nodes : BeginMove(from, to)
    \/ EndMove

Spec == Init /\ [][Next]_vars

-------------------------------------------------------------------------------

QuorumIsKept == IsMajority({n \in members : state[n] # "wiped"}, voters)

(* It is false, which shows that the check lets two nodes of a group go, one after the other. *)
NoTwoAreReplaced == Cardinality(voters) = 3 => Cardinality({n \in 1..3 : state[n] = "wiped"}) < 2
===============================================================================
