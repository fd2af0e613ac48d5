-------------------------------- MODULE Registers --------------------------------
(* A register without a leader (CASPaxos). It is Paxos with three differences: a proposer may change the value that it finds, whoever accepts also
   promises the proposer's next ballot, and acceptors forget deleted registers.

   The value is the sequence of the ballots that have changed it since the last deletion. So it shows which changes took effect. *)

(* Only simulations cover reads without a new ballot, and membership changes that follow each other, compete or
   are undone. *)

EXTENDS Naturals, Sequences, FiniteSets, TLC

CONSTANTS
    Acceptors, Ballots,
    Deletes,        \* The ballots that delete the register. All others append themselves to the value.
    Next,           \* For each ballot, the next one of the same proposer, or 0.
    Fault           \* "none", or a mistake that the properties must find.

VARIABLES
    promised,       \* For each acceptor, the highest ballot that it has promised.
    accepted,       \* For each acceptor, the ballot and the value that it has accepted last, or Nothing.
    messages        \* Never removed.

vars == <<promised, accepted, messages>>

Nothing == <<0, <<>>>>
Quorums == {q \in SUBSET Acceptors : Cardinality(q) * 2 > Cardinality(Acceptors)}
Max(a, b) == IF a > b THEN a ELSE b
IsPrefix(one, other) == Len(one) <= Len(other) /\ SubSeq(other, 1, Len(one)) = one
Sent(kind, b) == {m \in messages : m.kind = kind /\ m.ballot = b}
Changed(value, b) == IF b \in Deletes THEN <<>> ELSE Append(value, b)

Init ==
    /\ promised = [a \in Acceptors |-> 0] /\ accepted = [a \in Acceptors |-> Nothing]
    /\ messages = {}

---------------------------------------------------------------------------------
(* Proposers. Each ballot is used once. *)

(* Code: `Round::on_answer`. *)
Prepare(b) ==
    /\ messages' = messages \cup {[kind |-> "prepare", ballot |-> b]}
    /\ UNCHANGED <<promised, accepted>>

Ask(b, value) ==
    /\ Sent("accept", b) = {}
    /\ messages' = messages \cup {[kind |-> "accept", ballot |-> b, value |-> Changed(value, b)]}
    /\ UNCHANGED <<promised, accepted>>

(* A quorum has promised. The proposer changes the latest value. Code: `Round::on_answer`. *)
Propose(b) ==
    \E quorum \in Quorums :
        LET promises == {m \in Sent("promise", b) : m.from \in quorum}
        IN  /\ \A a \in quorum : \E m \in promises : m.from = a
            /\ \E latest \in promises :
                /\ \A m \in promises : m.accepted[1] <= latest.accepted[1]
                /\ Ask(b, latest.accepted[2])

(* A quorum has accepted the last change of this proposer, and has promised its next ballot with that. So it can go on at once.
   Code: the ballots in `Registers::ready`. *)
ProposeAgain(b) ==
    /\ Next[b] # 0
    /\ \E quorum \in Quorums :
        /\ \A a \in quorum : \E m \in Sent("accepted", b) : m.from = a
        /\ \E m \in Sent("accept", b) : Ask(Next[b], m.value)

---------------------------------------------------------------------------------
(* Acceptors. *)

(* Code: `Registers::answer`. *)
Promise(a, b) ==
    /\ Sent("prepare", b) # {} /\ b > promised[a]
    /\ promised' = [promised EXCEPT ![a] = b]
    /\ messages' = messages \cup {[kind |-> "promise", from |-> a, ballot |-> b, accepted |-> accepted[a]]}
    /\ UNCHANGED accepted

(* Code: `Registers::answer`. *)
Accept(a, b) ==
    /\ b >= promised[a]
    /\ \E m \in Sent("accept", b) :
        /\ accepted' = [accepted EXCEPT ![a] = <<b, m.value>>]
        /\ messages' = messages \cup {[kind |-> "accepted", from |-> a, ballot |-> b, value |-> m.value]}
    /\ promised' = [promised EXCEPT ![a] = IF Fault = "next-without-promise" THEN b ELSE Max(b, Next[b])]

(* Everybody has accepted a deletion, so the acceptor frees the space. It keeps its promise. Code: `Registers::on_deleted`, `forget`. *)
Forget(a, b) ==
    /\ b \in Deletes /\ accepted[a] = <<b, <<>>>>
    /\ LET has == {m.from : m \in Sent("accepted", b)}
       IN  has = Acceptors \/ (Fault = "forget-early" /\ has \in Quorums)
    /\ accepted' = [accepted EXCEPT ![a] = Nothing]
    /\ promised' = IF Fault = "forget-with-promise" THEN [promised EXCEPT ![a] = 0] ELSE promised
    /\ UNCHANGED messages

---------------------------------------------------------------------------------
Step ==
    \E b \in Ballots :
        \/ Prepare(b) \/ Propose(b) \/ ProposeAgain(b)
        \/ \E a \in Acceptors : Promise(a, b) \/ Accept(a, b) \/ Forget(a, b)
Spec == Init /\ [][Step]_vars

Chosen ==
    {<<m.ballot, m.value>> : m \in {n \in messages : n.kind = "accepted" /\
        \E quorum \in Quorums : \A a \in quorum : \E other \in Sent("accepted", n.ballot) : other.from = a}}

(* Later values contain earlier changes, unless the register was deleted in between. *)
NothingIsLost ==
    \A one, other \in Chosen :
        (one[1] < other[1] /\ ~(\E d \in Deletes : one[1] < d /\ d <= other[1])) => IsPrefix(one[2], other[2])

(* What was deleted stays deleted. *)
NothingReturns ==
    \A one, other \in Chosen :
        (one[1] \in Deletes /\ one[1] < other[1]) => \A i \in 1..Len(other[2]) : other[2][i] > one[1]

(* Without deletions, the first change that takes effect is a consensus of its own, and so is the second. *)
Change(i) == {one[2][i] : one \in {other \in Chosen : Len(other[2]) >= i}}
First == INSTANCE Consensus WITH Values <- Ballots, chosen <- Change(1)
Second == INSTANCE Consensus WITH Values <- Ballots, chosen <- Change(2)
Refines == First!Spec /\ Second!Spec

(* One proposer has the highest ballot, and nobody disturbs it. It and all acceptors continue. *)
Last == CHOOSE b \in Ballots : \A other \in Ballots : other <= b
FairSpec ==
    /\ Spec /\ WF_vars(Prepare(Last)) /\ WF_vars(Propose(Last))
    /\ \A a \in Acceptors : WF_vars(Promise(a, Last)) /\ WF_vars(Accept(a, Last))
LastIsChosen == <>(\E one \in Chosen : one[1] = Last)

(* This looks like an invariant, but isn't one: a change can build on a value that only a minority has accepted. *)
BuildsOnChosen == \A one \in Chosen : Len(one[2]) > 1 => \E other \in Chosen : Append(other[2], one[1]) = one[2]

Symmetry == Permutations(Acceptors)
(* Which ballots belong to the same proposer: the first and the third, or none. *)
FirstAndThird == [b \in Ballots |-> IF b = 1 THEN 3 ELSE 0]
AllDifferent == [b \in Ballots |-> 0]

(* A proposer never skips the first phase. *)
NeverAgain == \A m \in messages : m.kind = "accept" => Sent("promise", m.ballot) # {}
=================================================================================
