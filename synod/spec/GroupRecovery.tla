---------------------------- MODULE GroupRecovery -----------------------------
(* An operator continues a group that has lost its quorum: from its best replica, or as a new group from a backup.

   The leader of the default group takes the steps, and holds a lock from its survey to its change of the catalog. It can
   lose its leadership at any time and regain it later, and a request that it has sent can arrive late. The group's own
   protocol is left out: a log is a length, and logs without a quorum can still grow. *)
EXTENDS Naturals, FiniteSets

CONSTANTS N,       \* replicas of the original group
          Writes,  \* the longest log
          Terms    \* of the default group

VARIABLES fate,      \* of each replica: "Up", "Down" or "Lost"
          log,       \* the length of each replica's log
          damaged,   \* the replicas that the catalog has given up
          sole,      \* the replicas that have become the only voter
          term,      \* of the default group
          choices,   \* [best, at, term]: surveys whose change of the catalog is pending
          orders,    \* [best, at]: requests to a survivor, which may be repeated
          restored,  \* the new group: "None", "Created", "Proposed" while the change that lists its replica is undecided, or "Listed"
          hasState,  \* whether the replica of the new group has the backup's state
          regret     \* whether an operation has given up a copy that was better than what it kept

vars == <<fate, log, damaged, sole, term, choices, orders, restored, hasState, regret>>

Replicas == 1..N
IsQuorum(set) == 2 * Cardinality(set) > N
Exists == {r \in Replicas : fate[r] # "Lost"}
Copies == Exists \ damaged

Init ==
    /\ fate = [r \in Replicas |-> "Up"] /\ log = [r \in Replicas |-> 0]
    /\ damaged = {} /\ sole = {} /\ term = 1 /\ choices = {} /\ orders = {}
    /\ restored = "None" /\ hasState = FALSE /\ regret = FALSE

(* The rules that GroupRecoveryFaults replaces. *)
IsQuorumLost == ~IsQuorum(Copies)
Heard == \A r \in Copies : fate[r] = "Up"
GivenUp(best) == Replicas \ {best}
IsCurrent(choice) == choice.term = term
NoCopyLeft == Exists = {}
MayList == hasState
MayErase == restored = "Created"

Answering == {r \in Copies : fate[r] = "Up"}

Grow(r) ==
    /\ fate[r] = "Up" /\ r \notin sole /\ log[r] < Writes
    /\ log' = [log EXCEPT ![r] = @ + 1]
    /\ UNCHANGED <<fate, damaged, sole, term, choices, orders, restored, hasState, regret>>

Strike(r, next) ==
    /\ fate[r] \notin {"Lost", next} /\ fate' = [fate EXCEPT ![r] = next]
    /\ UNCHANGED <<log, damaged, sole, term, choices, orders, restored, hasState, regret>>

Elect ==
    /\ term < Terms /\ term' = term + 1
    /\ UNCHANGED <<fate, log, damaged, sole, choices, orders, restored, hasState, regret>>

Survey(best) ==
    /\ restored = "None" /\ IsQuorumLost /\ Heard /\ Copies \cap sole = {}
    /\ \A choice \in choices : choice.term # term
    /\ best \in Answering /\ \A r \in Answering : log[r] <= log[best]
    /\ choices' = choices \cup {[best |-> best, at |-> log[best], term |-> term]}
    /\ regret' = (regret \/ \E r \in Copies : log[r] > log[best])
    /\ UNCHANGED <<fate, log, damaged, sole, term, orders, restored, hasState>>

GiveUpOthers(choice) ==
    /\ IsCurrent(choice) /\ choices' = choices \ {choice}
    /\ damaged' = damaged \cup GivenUp(choice.best)
    /\ orders' = orders \cup {[best |-> choice.best, at |-> choice.at]}
    /\ UNCHANGED <<fate, log, sole, term, restored, hasState, regret>>

BecomeSole(order) ==
    /\ fate[order.best] = "Up" /\ log[order.best] = order.at /\ sole' = sole \cup {order.best}
    /\ UNCHANGED <<fate, log, damaged, term, choices, orders, restored, hasState, regret>>

(* Deletes the group, and creates one with a new id and no replica. *)
BeginRestore ==
    /\ \A choice \in choices : choice.term # term
    /\ NoCopyLeft /\ restored \in {"None", "Created"} /\ restored' = "Created" /\ hasState' = FALSE
    /\ regret' = (regret \/ Exists # {})
    /\ UNCHANGED <<fate, log, damaged, sole, term, choices, orders>>

Prepare == restored = "Created" /\ hasState' = TRUE /\ UNCHANGED restored
Propose == restored = "Created" /\ MayList /\ restored' = "Proposed" /\ UNCHANGED hasState
Decide == restored = "Proposed" /\ restored' \in {"Created", "Listed"} /\ UNCHANGED hasState
(* A node that restarts erases the replicas that the catalog doesn't list. Its registration first decides every earlier change. *)
Erase == MayErase /\ hasState' = FALSE /\ UNCHANGED restored

ContinueRestore ==
    /\ Prepare \/ Propose \/ Decide \/ Erase
    /\ UNCHANGED <<fate, log, damaged, sole, term, choices, orders, regret>>

Next ==
    \/ Elect \/ BeginRestore \/ ContinueRestore
    \/ \E r \in Replicas : Grow(r) \/ Survey(r) \/ \E next \in {"Up", "Down", "Lost"} : Strike(r, next)
    \/ \E choice \in choices : GiveUpOthers(choice)
    \/ \E order \in orders : BecomeSole(order)

Spec == Init /\ [][Next]_vars

(* Replicas that the catalog has given up may still run, and a survivor no longer votes among them. *)
OneHistory == Cardinality(sole) <= 1 /\ (sole # {} => ~IsQuorum(Exists \ sole))
KeepsBestCopy == ~regret
NeverEmpty == restored = "Listed" => hasState
===============================================================================
