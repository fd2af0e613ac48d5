------------------------------- MODULE LogMembers -------------------------------
(* Reads and leaders of a replicated log while its voters change, in Multi-Paxos and in Raft.

   A configuration applies as soon as a node has appended it, so nodes count answers by different rules, and the rule of one node can change
   while it waits for answers. And a node forgets its commit index in a restart, so it may win an election after it has lost its vote.

   Voters change one at a time, or through a joint configuration. An election is one step, and logs are always durable. There is one read. *)

(* The two protocols differ only in Elects and in who may begin a read. There are no snapshots or leases. The code
   isn't compared with this module step by step, but simulations check the same properties. *)

EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
    Engine,         \* "paxos" or "raft".
    Nodes,
    FirstLeader, FirstVoters,
    Targets,        \* The sets of voters to which changes may lead.
    Joint,          \* Whether a change of several votes is possible.
    Readers,        \* The nodes at which the read may begin with a round.
    Askers,         \* The nodes at which it may begin with a request to the leader, in Raft.
    MaxTerm,        \* Terms stand for ballots, too.
    Length,         \* Leaders append commands and changes until their log is this long.
    Fault           \* "none", or a mistake that the properties must find.

VARIABLES
    term, leads,
    log,            \* Each entry has the term of its leader, and the voters from there on. `old` has those that a joint configuration replaces.
    commit,         \* What each node knows to be committed.
    matched,        \* For each leader, how much of its log each node has stored.
    decided,        \* The highest index that was ever committed.
    read

vars == <<term, leads, log, commit, matched, decided, read>>

Max(i, j) == IF i > j THEN i ELSE j
Min(i, j) == IF i < j THEN i ELSE j
Greatest(set) == CHOOSE i \in set : \A j \in set : j <= i

End(l) == [term |-> l[Len(l)].term, index |-> Len(l)]
IsNewer(end, other) == end.term > other.term \/ (end.term = other.term /\ end.index > other.index)

Voters(l) == l[Len(l)].voters
Old(l) == l[Len(l)].old
IsMajority(nodes, voters) == 2 * Cardinality(nodes \cap voters) > Cardinality(voters)
IsQuorum(nodes, l) == IsMajority(nodes, Voters(l)) /\ (Old(l) = {} \/ IsMajority(nodes, Old(l)))
(* The position of the entry with the latest configuration. *)
Configured(l) == End(SubSeq(l, 1, Greatest({i \in 1..Len(l) : i = 1 \/ l[i].voters # l[i - 1].voters \/ l[i].old # l[i - 1].old})))

(* A node may campaign until it knows that its demotion is committed. Before that, it may be the only one that can win. *)
MayCampaign(n, l) == \E i \in commit[n]..Len(l) : n \in l[i].voters \cup l[i].old
HasCommittedOwnEntry(n) == leads[n] /\ log[n][commit[n]].term = term[n]
IsLeadingLearner(n) == leads[n] /\ ~MayCampaign(n, log[n])

Nothing == [p \in Nodes |-> 0]
NoRead == [at |-> {}]

Init ==
    /\ term = [n \in Nodes |-> 1] /\ leads = [n \in Nodes |-> n = FirstLeader]
    /\ log = [n \in Nodes |-> <<[term |-> 1, voters |-> FirstVoters, old |-> {}]>>]
    /\ commit = [n \in Nodes |-> 1] /\ matched = [n \in Nodes |-> Nothing]
    /\ decided = 1 /\ read = NoRead

---------------------------------------------------------------------------------
(* The read. A leader asks who still follows it. Any other node of Multi-Paxos asks how the logs end. `floor` is what the read must see.
   Rounds that overlap share no answers, so one read stands for all of them. *)

Question(n, l, floor) ==
    [at |-> {n}, floor |-> floor, leads |-> 0, configuration |-> Configured(l), answered |-> {n}, newest |-> End(l)]

(* Code: `start_reads` in Paxos, `start_read_round` in Raft. *)
BeginRead(n) ==
    /\ read = NoRead /\ n \in Readers
    /\ Engine = "paxos" \/ HasCommittedOwnEntry(n)
    /\ LET question == Question(n, log[n], decided)
           newest == IF HasCommittedOwnEntry(n) THEN End(SubSeq(log[n], 1, commit[n])) ELSE End(log[n])
       IN  read' = IF leads[n] THEN [question EXCEPT !.leads = term[n], !.newest = newest] ELSE question
    /\ UNCHANGED <<term, leads, log, commit, matched, decided>>

(* A leader that knows what is committed needn't report its undecided entries, which the reader would have to wait for.
   Code: `on_ask`, only in Paxos. *)
Reported(p) ==
    IF HasCommittedOwnEntry(p) \/ (leads[p] /\ Fault = "early-report") THEN End(SubSeq(log[p], 1, commit[p])) ELSE End(log[p])

(* The reader may ignore any answer, so it can choose the quorum whose logs are decided first.
   Code: `on_alive` in Paxos, `on_heartbeat_reply` in Raft. *)
Answer(p) ==
    /\ read.at # {} /\ p \notin read.answered
    /\ read.leads \in {0, term[p]}
    /\ read' = [read EXCEPT !.answered = @ \cup {p},
                            !.newest = IF read.leads = 0 /\ IsNewer(Reported(p), @) THEN Reported(p) ELSE @]
    /\ UNCHANGED <<term, leads, log, commit, matched, decided>>

(* Node n changes its log. If that changes its configuration, the answers about logs no longer count, and it asks again. A leader keeps its
   answers: it changes one vote at a time, and only while no other leader can have been elected without its latest configuration.
   Code: `forget_outdated_answers`, only in Paxos. *)
Store(n, l) ==
    /\ log' = [log EXCEPT ![n] = l]
    /\ read' = IF n \in read.at /\ read.leads = 0 /\ read.configuration # Configured(l) /\ Fault # "old-answers"
               THEN Question(n, l, read.floor) ELSE read

(* Code: `continue_round` in Paxos, `confirm_reads` in Raft. *)
IsReady(n) ==
    /\ n \in read.at /\ read.leads \in {0, term[n]}
    /\ IsQuorum(read.answered, log[n]) /\ commit[n] >= read.newest.index

(* A follower of Raft asks its leader. The request leaves after the read has begun, and has the follower's term, so it proves as much as
   the answer to a heartbeat. It may arrive at any later time. If that isn't enough, the leader begins a read of its own.
   Code: `ask_leader`, only in Raft. *)
Ask(n) ==
    /\ read = NoRead /\ n \in Askers /\ ~leads[n]
    /\ read' = [at |-> {}, floor |-> decided, asker |-> n, term |-> term[n]]
    /\ UNCHANGED <<term, leads, log, commit, matched, decided>>

Confirms(pair, l) ==
    CASE Fault = "any-two" -> TRUE
      [] Fault = "learner-counts" -> 2 * Cardinality(pair) > Cardinality(Voters(l))
      [] Fault = "new-voters-only" -> IsMajority(pair, Voters(l))
      [] OTHER -> IsQuorum(pair, l)

(* Whether n may answer the request at once, with its commit index. Code: `on_read_request`, only in Raft. *)
AnswersAtOnce(n) ==
    /\ "asker" \in DOMAIN read /\ leads[n]
    /\ term[n] = read.term \/ Fault = "any-term"
    /\ HasCommittedOwnEntry(n) \/ Fault = "before-own-commit"
    /\ Confirms({n, read.asker}, log[n])

---------------------------------------------------------------------------------
(* Leaders. *)

(* Whether these nodes elect n, which then continues the log l. Multi-Paxos adopts the newest log, and needs a quorum of its voters too. *)
Elects(yes, n, l) ==
    /\ n \in yes /\ MayCampaign(n, log[n]) /\ IsQuorum(yes, log[n])
    /\ \A p \in yes : ~IsNewer(End(log[p]), End(l))
    /\ IF Engine = "raft" THEN l = log[n] ELSE IsQuorum(yes, l) /\ MayCampaign(n, l)

Elect(n, yes) ==
    \E t \in {Greatest({term[p] : p \in yes \cup {n}}) + 1} \cap (1..MaxTerm) : \E l \in {log[p] : p \in yes} :
        /\ Elects(yes, n, l)
        /\ term' = [p \in Nodes |-> IF p \in yes THEN t ELSE term[p]]
        /\ leads' = [p \in Nodes |-> p = n \/ (leads[p] /\ p \notin yes)]
        /\ matched' = [p \in Nodes |-> IF p \in yes THEN Nothing ELSE matched[p]]
        /\ Store(n, Append(l, [term |-> t, voters |-> Voters(l), old |-> Old(l)]))
        /\ UNCHANGED <<commit, decided>>

(* A command leaves the voters as they are. The next entry after a joint configuration leaves that. *)
Propose(n, voters) ==
    LET changed == (voters \ Voters(log[n])) \cup (Voters(log[n]) \ voters)
        old == IF Cardinality(changed) > 1 THEN Voters(log[n]) ELSE {}
    IN  /\ leads[n] /\ Len(log[n]) < Length
        /\ IsLeadingLearner(n) => Fault = "no-hand-over"
        /\ \/ changed = {} /\ Old(log[n]) = {}
           \/ /\ IF Old(log[n]) = {} THEN Joint \/ Cardinality(changed) = 1 ELSE changed = {}
              /\ n \in voters
              /\ HasCommittedOwnEntry(n) /\ commit[n] >= Configured(log[n]).index
        /\ Store(n, Append(log[n], [term |-> term[n], voters |-> voters, old |-> old]))
        /\ UNCHANGED <<term, leads, commit, matched, decided>>

(* A follower p of the leader n stores the first entry that it lacks, and learns what is committed. Nodes that don't read forget that at
   once, as they do in a restart. *)
Replicate(n, p) ==
    \E shared \in {Greatest({i \in 1..Min(Len(log[n]), Len(log[p])) : log[n][i] = log[p][i]})} :
    \E next \in {Min(shared + 1, Len(log[n]))} :
        /\ term[p] <= term[n]
        /\ Store(p, IF next = shared THEN log[p] ELSE SubSeq(log[n], 1, next))
        /\ term' = [term EXCEPT ![p] = term[n]] /\ leads' = [leads EXCEPT ![p] = FALSE]
        /\ commit' = IF p \in Readers THEN [commit EXCEPT ![p] = Max(@, Min(commit[n], next))] ELSE commit
        /\ matched' = [matched EXCEPT ![n][p] = IF next > commit[n] THEN next ELSE 0, ![p] = Nothing]
        /\ UNCHANGED decided

(* This is a step of its own, because acknowledgements can arrive after their senders have elected another leader. *)
Commit(n) ==
    \E i \in commit[n] + 1..Len(log[n]) :
        /\ leads[n] /\ log[n][i].term = term[n]
        /\ IsQuorum({p \in Nodes : p = n \/ matched[n][p] >= i}, log[n])
        /\ commit' = [commit EXCEPT ![n] = i] /\ decided' = Max(decided, i)
        /\ matched' = [matched EXCEPT ![n] = [p \in Nodes |-> IF @[p] > i THEN @[p] ELSE 0]]
        /\ UNCHANGED <<term, leads, log, read>>

(* A leader that learns that it has no vote asks a voter to campaign, which is an `Elect`. If that takes too long, it steps down anyway.
   Code: `continue_change`, `continue_handover`. *)
HandOver(n) ==
    /\ IsLeadingLearner(n) /\ Fault # "no-hand-over"
    /\ leads' = [leads EXCEPT ![n] = FALSE] /\ matched' = [matched EXCEPT ![n] = Nothing]
    /\ UNCHANGED <<term, log, commit, decided, read>>

Next ==
    \E n \in Nodes :
        \/ BeginRead(n) \/ Ask(n) \/ Answer(n) \/ Commit(n) \/ HandOver(n)
        \/ \E yes \in SUBSET Nodes : Elect(n, yes)
        \/ \E voters \in Targets \cup {Voters(log[n])} : Propose(n, voters)
        \/ leads[n] /\ \E p \in Nodes \ {n} : Replicate(n, p)

Spec == Init /\ [][Next]_vars
FairSpec == Spec /\ \A n \in Nodes : WF_vars(HandOver(n))

---------------------------------------------------------------------------------

(* Whenever the read can be answered, its index includes everything that was committed when it began. *)
ReadIsFresh ==
    \A n \in Nodes :
        /\ IsReady(n) => read.newest.index >= read.floor
        /\ AnswersAtOnce(n) => commit[n] >= read.floor

(* No learner leads forever. *)
VoterLeads == \A n \in Nodes : []<>~IsLeadingLearner(n)

(* And it may step down: its voters can elect one of themselves without it. *)
VotersCanTakeOver ==
    \A n \in Nodes : IsLeadingLearner(n) =>
        \E p \in Voters(log[n]), q \in Voters(log[n]) : Elects(Voters(log[n]), p, log[q])

(* A request is answered at once in a joint configuration. *)
NeverAtOnceWhileJoint == \A n \in Nodes : AnswersAtOnce(n) => Old(log[n]) = {}

(* A read that began before two changes is answered after them. *)
NeverReadAcrossChanges ==
    \A n \in Nodes : IsReady(n) => Cardinality({log[n][i].voters : i \in Min(read.floor, Len(log[n]))..Len(log[n])}) < 3
=================================================================================
