----------------------------- MODULE RegisterMembers -----------------------------
(* A register whose acceptors change. A quorum of the new acceptors may have no node in common with a quorum of the old ones, so the change takes
   three versions of the configuration:

       version    promises come from    votes come from
       1          Old                   Old
       2          Old                   Old and New       The register is copied.
       3          New                   New

   Each ballot is used in one version. Values are those of Registers. Nodes agree on each version with Paxos, which is a single step here. *)
EXTENDS Naturals, Sequences, FiniteSets, TLC

CONSTANTS
    Old, New, Ballots,
    Deletes,        \* The ballots that delete the register.
    Fault           \* "none", or a mistake that the properties must find.

VARIABLES
    usedIn,         \* For each ballot, its version. Any assignment is possible.
    latest,         \* The latest version that was agreed on.
    version,        \* For each acceptor, the latest version that it knows.
    promised,       \* For each acceptor, the highest ballot that it has promised.
    accepted,       \* For each acceptor, the ballot that it has accepted last, or 0.
    promises,       \* For each ballot, who has promised it, with what they had accepted.
    proposed,       \* For each ballot, a set with its value, if it has one.
    votes,          \* For each ballot, who has accepted it.
    absent          \* Who didn't have the register at some time in version 2, and leaves it out of its list.

vars == <<usedIn, latest, version, promised, accepted, promises, proposed, votes, absent>>

Acceptors == Old \cup New
Members(v) == CASE v = 1 -> Old [] v = 2 -> Acceptors [] v = 3 -> New
IsMajority(some, all) == Cardinality(some \cap all) * 2 > Cardinality(all)
(* Code: `View::verdict`. *)
MayPropose(some, v) == IsMajority(some, IF v = 3 \/ (v = 2 /\ Fault = "prepare-first") THEN New ELSE Old)
(* Code: `View::verdict`. *)
IsChosen(b) ==
    /\ usedIn[b] <= 2 => IsMajority(votes[b], Old)
    /\ usedIn[b] >= (IF Fault = "accept-late" THEN 3 ELSE 2) => IsMajority(votes[b], New)

(* New acceptors haven't heard of earlier ballots. So a later version wins, even with a lower ballot. Code: `Round::on_answer`. *)
Rank(b) == IF b = 0 THEN 0 ELSE usedIn[b] * Cardinality(Ballots) + b
Value(b) == IF b = 0 THEN <<>> ELSE CHOOSE value \in proposed[b] : TRUE

Init ==
    /\ usedIn \in [Ballots -> 1..3] /\ latest = 1 /\ version = [a \in Acceptors |-> 1]
    /\ promised = [a \in Acceptors |-> 0] /\ accepted = [a \in Acceptors |-> 0]
    /\ promises = [b \in Ballots |-> {}] /\ proposed = [b \in Ballots |-> {}] /\ votes = [b \in Ballots |-> {}]
    /\ absent = {}

---------------------------------------------------------------------------------
(* An acceptor that hears of a version ignores all earlier ones from then on. Code: `Registers::on_message`, `install`. *)
Hears(a, v) ==
    /\ v <= latest /\ a \in Members(v)
    /\ v >= version[a] \/ Fault = "old-version"
    /\ version' = [version EXCEPT ![a] = v]

(* Code: `Registers::answer`. *)
Promise(a, b) ==
    /\ Hears(a, usedIn[b]) /\ b > promised[a] /\ proposed[b] = {}
    /\ promised' = [promised EXCEPT ![a] = b]
    /\ promises' = [promises EXCEPT ![b] = @ \cup {<<a, accepted[a]>>}]
    /\ UNCHANGED <<usedIn, latest, accepted, proposed, votes, absent>>

(* Code: `Round::on_answer`. *)
Propose(b) ==
    /\ MayPropose({p[1] : p \in promises[b]}, usedIn[b])
    /\ \E p \in promises[b] :
        /\ \A other \in promises[b] : IF Fault = "ballots-only" THEN other[2] <= p[2] ELSE Rank(other[2]) <= Rank(p[2])
        /\ proposed' = [proposed EXCEPT ![b] = {IF b \in Deletes THEN <<>> ELSE Append(Value(p[2]), b)}]
    /\ promises' = [promises EXCEPT ![b] = {}]
    /\ UNCHANGED <<usedIn, latest, version, promised, accepted, votes, absent>>

Vote(a, b) ==
    /\ Hears(a, usedIn[b]) /\ b >= promised[a] /\ proposed[b] # {}
    /\ promised' = [promised EXCEPT ![a] = b] /\ accepted' = [accepted EXCEPT ![a] = b]
    /\ votes' = [votes EXCEPT ![b] = @ \cup {a}]
    /\ UNCHANGED <<usedIn, latest, promises, proposed>>

(* Code: `Registers::answer`. *)
Accept(a, b) == Vote(a, b) /\ UNCHANGED absent

(* Code: `Registers::on_deleted`, `forget`. *)
Forget(a, b) ==
    /\ b \in Deletes /\ accepted[a] = b /\ votes[b] = Members(usedIn[b])
    /\ accepted' = [accepted EXCEPT ![a] = 0]
    /\ UNCHANGED <<usedIn, latest, version, promised, promises, proposed, votes, absent>>

(* Code: `Scan::visit`. *)
List(a) ==
    /\ latest = 2 /\ a \in Old /\ Hears(a, 2)
    /\ accepted[a] = 0 \/ (Fault = "omit-rewritten" /\ accepted[a] # 0 /\ usedIn[accepted[a]] = 2)
    /\ absent' = absent \cup {a}
    /\ UNCHANGED <<usedIn, latest, promised, accepted, promises, proposed, votes>>

(* An acceptor that gets its first value in version 2 leaves the register out of all its lists. So registers that are created during the change
   don't prolong it. It must not leave out one that it has merely written again: the new value may never be chosen. Code: `Scan::visit`. *)
Create(a, b) ==
    /\ latest = 2 /\ a \in Old /\ usedIn[b] = 2 /\ accepted[a] = 0
    /\ Vote(a, b) /\ absent' = absent \cup {a}

(* Any ballot of version 2 copies the register. If a quorum doesn't have the register, there is nothing to copy.
   Code: `Registers::copy_next`. *)
IsCopied == IsMajority(absent, Old) \/ \E b \in Ballots : usedIn[b] = 2 /\ IsChosen(b)

(* Code: `Registers::advance`. *)
Advance ==
    /\ latest = 1 \/ (latest = 2 /\ (IsCopied \/ Fault = "no-copy"))
    /\ latest' = latest + 1 /\ absent' = {}
    /\ UNCHANGED <<usedIn, version, promised, accepted, promises, proposed, votes>>

---------------------------------------------------------------------------------
Next ==
    \/ Advance \/ \E a \in Acceptors : List(a)
    \/ \E b \in Ballots : Propose(b) \/ \E n \in Acceptors : Promise(n, b) \/ Accept(n, b) \/ Create(n, b) \/ Forget(n, b)
Spec == Init /\ [][Next]_vars

(* Every proposal builds on what was chosen before it, unless the register was deleted in between. *)
Follows(b, earlier) == IsChosen(earlier) /\ proposed[b] # {} /\ Rank(earlier) < Rank(b)
NothingIsLost ==
    \A b \in Ballots, earlier \in Ballots \ Deletes :
        Follows(b, earlier) =>
            \/ \E i \in 1..Len(Value(b)) : SubSeq(Value(b), 1, i) = Value(earlier)
            \/ \E d \in Deletes : proposed[d] # {} /\ Rank(earlier) < Rank(d) /\ Rank(d) <= Rank(b)
NothingReturns == \A b \in Ballots, d \in Deletes : Follows(b, d) => \A i \in 1..Len(Value(b)) : Rank(Value(b)[i]) > Rank(d)

Symmetry == Permutations(Old \cap New) \cup Permutations(Old \ New) \cup Permutations(New \ Old)

(* The new acceptors continue with a value from an earlier version. *)
NeverMoved == \A b \in Ballots : usedIn[b] = 3 /\ IsChosen(b) /\ Value(b) # <<>> => usedIn[Value(b)[1]] = 3
=================================================================================
