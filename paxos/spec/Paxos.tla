---------------------------------- MODULE Paxos ----------------------------------
(* Voting with messages. Proposers collect promises to find out what they may propose. Messages are never removed, so they can arrive late,
   twice, in any order, or never. A crash changes nothing here, because acceptors store everything before they answer. *)

(* The code is paxos/src/single.rs, where `Learner::on_accepted` implements V!Chosen. *)

EXTENDS Naturals, FiniteSets, TLC

CONSTANTS
    Values, Acceptors, Promising, Accepting, Ballots,     \* As in Voting.
    Fault           \* "none", or a mistake that the properties must find.

VARIABLES
    promised,       \* For each acceptor, the highest ballot that it has promised.
    accepted,       \* For each acceptor, the ballot and the value that it has accepted last, or Nothing.
    messages

vars == <<promised, accepted, messages>>

Nothing == <<0, 0>>
Sent(kind, b) == {m \in messages : m.kind = kind /\ m.ballot = b}
Votes == [a \in Acceptors |-> {<<m.ballot, m.value>> : m \in {n \in messages : n.kind = "accepted" /\ n.from = a}}]
V == INSTANCE Voting WITH votes <- Votes

Init ==
    /\ promised = [a \in Acceptors |-> 0] /\ accepted = [a \in Acceptors |-> Nothing]
    /\ messages = {}

---------------------------------------------------------------------------------
(* Proposers. Each ballot belongs to one of them, who uses it once. *)

(* Code: `Proposer::new`. *)
Prepare(b) ==
    /\ messages' = messages \cup {[kind |-> "prepare", ballot |-> b]}
    /\ UNCHANGED <<promised, accepted>>

(* The values that a proposer may propose after these promises. Code: `choose`. *)
Allowed(promises) ==
    LET seen == {m.accepted : m \in promises} \ {Nothing}
    IN  IF seen = {} \/ Fault = "ignore-accepted" THEN Values
        ELSE {p[2] : p \in {q \in seen : \A other \in seen : other[1] <= q[1] \/ Fault = "any-accepted"}}

(* Acceptors whose promises are enough. There may be more than necessary. *)
Enough == {heard \in SUBSET Acceptors : \E quorum \in Promising : quorum \subseteq heard}

(* Code: `Proposer::on_promise`. *)
Propose(b) ==
    /\ Sent("accept", b) = {} \/ Fault = "reuse-ballot"
    /\ \E heard \in IF Fault = "no-quorum" THEN {{a} : a \in Acceptors} ELSE Enough :
        LET counts(m) == m.kind = "promise" /\ m.from \in heard /\ (m.ballot = b \/ Fault = "count-old-promises")
            promises == {m \in messages : counts(m)}
        IN  /\ \A a \in heard : \E m \in promises : m.from = a
            /\ \E v \in Allowed(promises) : messages' = messages \cup {[kind |-> "accept", ballot |-> b, value |-> v]}
    /\ UNCHANGED <<promised, accepted>>

---------------------------------------------------------------------------------
(* Acceptors. *)

(* Code: `Acceptor::prepare`. *)
Promise(a, b) ==
    /\ Sent("prepare", b) # {} /\ b >= promised[a]
    /\ promised' = [promised EXCEPT ![a] = b]
    /\ messages' = messages \cup {[kind |-> "promise", from |-> a, ballot |-> b, accepted |-> accepted[a]]}
    /\ UNCHANGED accepted

(* Code: `Acceptor::accept`. *)
Accept(a, b) ==
    /\ b >= promised[a] \/ Fault = "accept-anyway"
    /\ \E m \in Sent("accept", b) :
        /\ accepted' = [accepted EXCEPT ![a] = <<b, m.value>>]
        /\ messages' = messages \cup {[kind |-> "accepted", from |-> a, ballot |-> b, value |-> m.value]}
    /\ promised' = IF Fault = "accept-without-promise" THEN promised ELSE [promised EXCEPT ![a] = b]

(* An acceptor has lost its disk, and continues as if nothing had happened. *)
Wipe(a) ==
    /\ Fault = "wipe"
    /\ promised' = [promised EXCEPT ![a] = 0] /\ accepted' = [accepted EXCEPT ![a] = Nothing]
    /\ UNCHANGED messages

---------------------------------------------------------------------------------
Next ==
    \/ \E b \in Ballots : Prepare(b) \/ Propose(b) \/ \E a \in Acceptors : Promise(a, b) \/ Accept(a, b)
    \/ \E a \in Acceptors : Wipe(a)
Spec == Init /\ [][Next]_vars

(* One proposer has the highest ballot, and nobody disturbs it. It and all acceptors continue. *)
Last == CHOOSE b \in Ballots : \A other \in Ballots : other <= b
FairSpec ==
    /\ Spec /\ WF_vars(Prepare(Last)) /\ WF_vars(Propose(Last))
    /\ \A a \in Acceptors : WF_vars(Promise(a, Last)) /\ WF_vars(Accept(a, Last))

(* Every step is one that Voting allows, or changes nothing there. *)
Refines == V!Spec
AtMostOne == Cardinality(V!Chosen) <= 1
SomethingIsChosen == <>(V!Chosen # {})

Symmetry == Permutations(Acceptors) \cup Permutations(Values)

(* A later proposer has to propose the value of an earlier one. *)
NeverForced == \A m, n \in messages : m.kind = "accept" /\ n.kind = "accept" /\ m.ballot # n.ballot => m.value # n.value
=================================================================================
