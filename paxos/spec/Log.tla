----------------------------------- MODULE Log -----------------------------------
(* Paxos for a log. Nodes promise a ballot for all positions at once, so a leader needs their promises only once. Then it decides entry after entry.
   How does the next leader find out what was decided?

   Each promise contains the log of its node. The new leader adopts the newest of them: the one whose last entry has the highest ballot, and of those
   the longest. Then it appends an entry of its own. Once a quorum has that entry, it is decided, and so is everything before it.

   Messages can arrive late, twice, in any order, or never. A crash changes nothing, because nodes store everything before they answer. *)

(* The module has fixed members, majorities, and no snapshots, reads or leases. In the code, a promise says only
   how the log ends, and the leader fetches the rest. The model log-refines-consensus covers the first two
   positions. xtask/verify/src/paxos/explore_log.rs lets real nodes take these steps, and counts their states. *)

EXTENDS Naturals, Sequences, FiniteSets, TLC

CONSTANTS
    Values, Nodes,
    Ballots,        \* 1..b
    Length,         \* Leaders propose values until their log is this long.
    Fault           \* "none", or a mistake that the properties must find.

VARIABLES
    promised,       \* For each node, the highest ballot that it has promised.
    log,            \* For each node, its entries. Each is the ballot of the leader that wrote it, and a value.
    matched,        \* For each ballot and node, how much of the leader's log the node has accepted.
    messages

vars == <<promised, log, matched, messages>>

Quorums == {q \in SUBSET Nodes : Cardinality(q) * 2 > Cardinality(Nodes)}
Sent(kind, b) == {m \in messages : m.kind = kind /\ m.ballot = b}
Max(i, j) == IF i > j THEN i ELSE j

LastBallot(l) == IF l = <<>> THEN 0 ELSE l[Len(l)][1]
IsNewer(l, other) ==
    IF LastBallot(l) = LastBallot(other) \/ Fault = "longest" THEN Len(l) > Len(other) ELSE LastBallot(l) > LastBallot(other)
Newest(logs) == {l \in logs : \A other \in logs : ~IsNewer(other, l)}

Init ==
    /\ promised = [n \in Nodes |-> 0] /\ log = [n \in Nodes |-> <<>>]
    /\ matched = [b \in Ballots |-> [n \in Nodes |-> 0]] /\ messages = {}

---------------------------------------------------------------------------------
(* Leaders. Each ballot belongs to one node, which uses it once. *)

(* The logs that the leader may adopt, according to the promises of a quorum. Its own log can be among them. Code: `choose`. *)
Adoptable(b) ==
    LET answered == {m.from : m \in Sent("promise", b)}
        enough == IF Fault = "no-quorum" THEN {{n} : n \in answered} ELSE {q \in Quorums : q \subseteq answered}
        logs(nodes) == {m.log : m \in {p \in Sent("promise", b) : p.from \in nodes}}
    IN  UNION {IF Fault = "own-log" THEN logs(nodes) ELSE Newest(logs(nodes)) : nodes \in enough}

(* Appends an entry and sends the log. Others may receive any part of it. From now on, nobody needs the promises. *)
Send(b, l, value) ==
    /\ messages' = (messages \ Sent("promise", b)) \cup {[kind |-> "accept", ballot |-> b, log |-> Append(l, <<b, value>>)]}
    /\ UNCHANGED <<promised, log, matched>>

(* The first entry is blank. Code: `lead`. *)
Lead(b) == \E l \in Adoptable(b) : Send(b, l, "blank")

(* Continues the longest log that it has sent. After a crash, a leader no longer knows this log, so it needs a new ballot.
   Code: `on_propose`. *)
Propose(b) ==
    \E m \in Sent("accept", b), v \in Values :
        /\ Len(m.log) < Length
        /\ Fault = "reuse-ballot" \/ \A other \in Sent("accept", b) : Len(other.log) <= Len(m.log)
        /\ Send(b, m.log, v)

---------------------------------------------------------------------------------
(* All nodes, including the leader's own. *)

(* Code: `on_prepare`. *)
Promise(n, b) ==
    /\ b > promised[n] /\ Sent("accept", b) = {}
    /\ promised' = [promised EXCEPT ![n] = b]
    /\ messages' = messages \cup {[kind |-> "promise", from |-> n, ballot |-> b, log |-> log[n]]}
    /\ UNCHANGED <<log, matched>>

(* Copies entry i of another log if the entry before is the same in both. If the node already has entry i, it also keeps what follows.
   Code: `merge`. *)
Copy(n, l, i) ==
    LET before(entries) == IF i = 1 THEN <<>> ELSE entries[i - 1]
        isKnown == i <= Len(log[n]) /\ log[n][i] = l[i]
    IN  /\ i <= Len(log[n]) + 1
        /\ before(log[n]) = before(l) \/ Fault = "any-place"
        /\ log' = [log EXCEPT ![n] = IF isKnown /\ Fault # "truncate" THEN @ ELSE Append(SubSeq(@, 1, i - 1), l[i])]

(* Code: `on_accept`. *)
Accept(n, b) ==
    /\ b >= promised[n] \/ Fault = "accept-anyway"
    /\ \E m \in Sent("accept", b) : \E i \in 1..Len(m.log) :
        /\ Copy(n, m.log, i)
        /\ matched' = [matched EXCEPT ![b][n] = Max(@, IF Fault = "whole-log" THEN Len(log'[n]) ELSE i)]
    /\ promised' = IF Fault = "accept-without-promise" THEN promised ELSE [promised EXCEPT ![n] = b]
    /\ UNCHANGED messages

(* The next leader copies what its own node lacks, entry by entry. A crash can interrupt this. Code: `adopt_from`. *)
Adopt(n, b) ==
    /\ b = promised[n]
    /\ \E l \in Adoptable(b) : \E i \in 1..Len(l) : Copy(n, l, i)
    /\ UNCHANGED <<promised, matched, messages>>

---------------------------------------------------------------------------------
Next == \E b \in Ballots : Lead(b) \/ Propose(b) \/ \E n \in Nodes : Promise(n, b) \/ Accept(n, b) \/ Adopt(n, b)
Spec == Init /\ [][Next]_vars

(* One leader has the highest ballot, and nobody disturbs it. It and all nodes continue. *)
Last == CHOOSE b \in Ballots : \A other \in Ballots : other <= b
FairSpec == Spec /\ WF_vars(Lead(Last)) /\ \A n \in Nodes : WF_vars(Promise(n, Last)) /\ WF_vars(Accept(n, Last))

(* What is decided at position i. A leader only counts who has an entry of its own. Each log that it sends ends with one. *)
IsAccepted(b, i) == {n \in Nodes : matched[b][n] >= i} \in Quorums
(* Code: `advance_commit`, with the `matched` that `on_accepted` records. *)
Decided(i) ==
    LET isDecided(m) == IsAccepted(m.ballot, IF Fault = "any-entry" THEN i ELSE Len(m.log))
    IN  {m.log[i] : m \in {n \in messages : n.kind = "accept" /\ i <= Len(n.log) /\ isDecided(n)}}

Positions == 1..Length + Cardinality(Ballots)
AtMostOne == \A i \in Positions : Cardinality(Decided(i)) <= 1

(* Whichever quorum promises next, the newest of its logs contains everything that is decided. *)
NothingIsLost ==
    \A i \in Positions : \A entry \in Decided(i) :
        \A quorum \in Quorums : \A l \in Newest({log[n] : n \in quorum}) : i <= Len(l) /\ l[i] = entry

(* Each position is a consensus of its own. *)
Entries == Ballots \X (Values \cup {"blank"})
First == INSTANCE Consensus WITH Values <- Entries, chosen <- Decided(1)
Second == INSTANCE Consensus WITH Values <- Entries, chosen <- Decided(2)
Refines == First!Spec /\ Second!Spec

(* In the end, everything that the last leader has sent is decided. *)
EverythingIsDecided == <>[](Sent("accept", Last) # {} /\ \A m \in Sent("accept", Last) : IsAccepted(Last, Len(m.log)))

Symmetry == Permutations(Nodes) \cup Permutations(Values)

(* A leader decides an entry of an earlier one. *)
NeverAdopted == \A m \in messages : m.kind = "accept" /\ IsAccepted(m.ballot, Len(m.log)) => m.log[1][1] = m.ballot
(* A node replaces an entry that it has accepted. *)
NeverReplaced == \A n \in Nodes : matched[1][n] > 0 => log[n][1][1] = 1
=================================================================================
