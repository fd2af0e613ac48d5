--------------------------------- MODULE Joint ----------------------------------
(* Changing the voters of a replicated log, one server at a time or through joint consensus.

   A configuration is an entry of the log. It takes effect when it is appended, and no longer when it is truncated. So
   servers may follow different configurations at the same time, and two quorums of different configurations may have no
   server in common. The guards prevent that. Each can be switched off with `Fault`, to show that it is necessary.

   An election is one step, and so is sending an entry and hearing that it was stored. Logs are always durable. A server
   that crashed does nothing until its next campaign.

   All servers are members from the start. Snapshots, addresses and store identities are left out.

   The guards:

   - A leader commits an entry of its own term before it makes a change. The published algorithm lacked this until 2015.
     The bug takes an even number of voters, so `joint-three-unguarded` finds nothing.
   - One change happens at a time.
   - A joint configuration needs a majority of both halves. Any leader can leave it, but only once it is committed.
   - A voter's demotion is committed before its removal.
   - A learner catches up before it is promoted.

   The operators in the code:

   - `Configuration`: incoming and outgoing voters, and learners
   - `NextLearners`: the next learners. Here they follow from the voters.
   - `Quorum`: the `QuorumSystem` of a configuration: one majority, or two for a joint one
   - `Current`: `ConfigurationHistory::quorum`
   - `Replicate`, where it drops entries: `ConfigurationHistory::truncated`
   - `Leave`: `ConfigurationHistory::committed` returns a request to leave, and the leader carries it out
   - `Promote`, `Demote`, `Remove`, `Enter`: `Change::Promote`, `Demote`, `RemoveLearner` and `SetVoters` *)
EXTENDS Naturals, Sequences, FiniteSets, TLC

CONSTANTS
    Voters, Learners,   \* The first configuration. All servers are in it.
    FirstLeader,
    Campaigners,        \* Servers that may become leader later, whether or not they vote.
    Simple,             \* Whether single servers are promoted and demoted.
    Removals,           \* Whether learners are removed, and then switched off.
    Targets,            \* Sets of voters to which joint consensus may lead.
    MaxTerm,
    MaxChanges,         \* The most changes in one log. Leaving a joint configuration is always possible.
    Fault               \* "none", or a guard that is missing.

VARIABLES
    term,               \* The latest term that each server knows. A server votes at most once in each term.
    log,                \* Entries: the term, the leader that wrote it, and a configuration or `Blank`.
    leads,              \* Whether the server leads its term.
    commit,             \* Of each leader: how much is committed. Zero until it has committed an entry of its own term.
    gone,               \* Servers that were removed and switched off.
    decided             \* The longest log that was ever committed.

Servers == Voters \cup Learners
vars == <<term, log, leads, commit, gone, decided>>

Max(a, b) == IF a > b THEN a ELSE b
Greatest(set) == IF set = {} THEN 0 ELSE CHOOSE x \in set : \A y \in set : y <= x
Front(entries, length) == SubSeq(entries, 1, length)
IsPrefix(short, long) == Len(short) <= Len(long) /\ \A i \in 1..Len(short) : short[i] = long[i]

---------------------------------------------------------------------------------
(* Configurations. A joint one has outgoing voters, too. Those who are only outgoing are the next learners: they become
   learners when the joint configuration is left. *)

Configuration(incoming, outgoing, learners) == [incoming |-> incoming, outgoing |-> outgoing, learners |-> learners]
Blank == Configuration({}, {}, {})
First == Configuration(Voters, {}, Learners)

IsJoint(c) == c.outgoing # {}
VotersOf(c) == c.incoming \cup c.outgoing
MembersOf(c) == VotersOf(c) \cup c.learners
NextLearners(c) == c.outgoing \ c.incoming

(* The configuration is always taken from the log: the latest one, committed or not. The first entry has one, too. *)
Configured(entries) == Greatest({i \in 1..Len(entries) : entries[i].configuration # Blank})
Current(entries) == entries[Configured(entries)].configuration
Changes(entries) == Cardinality({i \in 2..Len(entries) : entries[i].configuration # Blank})

Majority(set, voters) == 2 * Cardinality(set \cap voters) > Cardinality(voters)
Quorum(c, set) ==
    IF Fault = "one-count" THEN Majority(set, VotersOf(c))
    ELSE Majority(set, c.incoming) /\ (IsJoint(c) => Majority(set, c.outgoing))

---------------------------------------------------------------------------------
(* Leaders. *)

(* Whether server p has stored entry i for the leader n, in the leader's term. *)
Stored(n, p, i) == term'[p] = term'[n] /\ i <= Len(log'[p]) /\ log'[p][i] = log'[n][i]

(* Leader n commits what a quorum has stored. Only entries of its own term count. (`\E x \in {e}` makes the checker
   evaluate e only once.) *)
Committed(n, c, before) ==
    Greatest({before} \cup {i \in (before + 1)..Len(log'[n]) :
        log'[n][i].term = term'[n] /\ Quorum(c, {p \in Servers : Stored(n, p, i)})})
Advance(n) ==
    \E c \in {Current(log'[n])} :
    \E through \in {Committed(n, c, IF leads[n] /\ term[n] = term'[n] THEN commit[n] ELSE 0)} :
        /\ commit' = [p \in Servers |-> IF p = n THEN through ELSE IF leads'[p] THEN commit[p] ELSE 0]
        /\ decided' = IF through > Len(decided) /\ IsPrefix(decided, log'[n]) THEN Front(log'[n], through) ELSE decided

LastTerm(entries) == entries[Len(entries)].term
IsUpToDate(candidate, voter) ==
    \/ LastTerm(candidate) > LastTerm(voter)
    \/ LastTerm(candidate) = LastTerm(voter) /\ Len(candidate) >= Len(voter)

(* Server n wins the next term with these votes and its own, and none of them is superfluous. It appends a blank entry.
   A vote that doesn't help anybody only makes the voter's term rise, which allows nothing new. *)
Elect(n, yes) ==
    \E t \in {Greatest({term[v] : v \in yes}) + 1} :
       /\ t <= MaxTerm
       /\ \A v \in yes : IsUpToDate(log[n], log[v])
       /\ term' = [p \in Servers |-> IF p \in yes THEN t ELSE term[p]]
       /\ leads' = [p \in Servers |-> p = n \/ (leads[p] /\ p \notin yes)]
       /\ log' = [log EXCEPT ![n] = Append(@, [term |-> t, by |-> n, configuration |-> Blank])]
       /\ Advance(n)
       /\ UNCHANGED gone

IsMinimal(c, yes, n) == Quorum(c, yes) /\ \A v \in yes \ {n} : ~Quorum(c, yes \ {v})
SomeElection(n) ==
    /\ n \in Campaigners \ gone
    /\ \E c \in {Current(log[n])} : \E others \in SUBSET (VotersOf(c) \ (gone \cup {n})) :
           IsMinimal(c, others \cup {n}, n) /\ Elect(n, others \cup {n})

(* A follower stores the first entry that it lacks, and drops everything that contradicts it. *)
Shared(a, b) == Greatest({k \in 1..Len(a) : IsPrefix(Front(a, k), b)})
Replicate(n, p) ==
    /\ leads[n] /\ p # n /\ p \notin gone
    /\ term[p] < term[n] \/ (term[p] = term[n] /\ ~leads[p])
    /\ \E next \in {Shared(log[n], log[p]) + 1} : next <= Len(log[n]) /\ log' = [log EXCEPT ![p] = Front(log[n], next)]
    /\ term' = [term EXCEPT ![p] = term[n]]
    /\ leads' = [leads EXCEPT ![p] = FALSE]
    /\ Advance(n)
    /\ UNCHANGED gone

---------------------------------------------------------------------------------
(* Changes. *)

Propose(n, c) ==
    /\ log' = [log EXCEPT ![n] = Append(@, [term |-> term[n], by |-> n, configuration |-> c])]
    /\ UNCHANGED <<term, leads, gone>>
    /\ Advance(n)

(* What the leader relies on when it changes the configuration: entries that it has committed itself, not those that it
   knows from earlier leaders. So there is no change until it has committed an entry of its own term. *)
Settled(n) == IF Fault = "no-own-term" THEN Shared(log[n], decided) ELSE commit[n]
MayChange(n) ==
    /\ leads[n]
    /\ Settled(n) > 0
    /\ Settled(n) >= Configured(log[n]) \/ Fault = "many-at-once"
    /\ ~IsJoint(Current(log[n]))
    /\ Changes(log[n]) < MaxChanges

(* A learner has caught up when it has stored everything that is committed, in this term. *)
HasCaughtUp(n, p) ==
    (term[p] = term[n] /\ IsPrefix(Front(log[n], commit[n]), log[p])) \/ Fault = "no-catch-up"

Promote(n, p) ==
    LET c == Current(log[n])
    IN /\ Simple /\ MayChange(n)
       /\ p \in c.learners /\ HasCaughtUp(n, p)
       /\ Propose(n, Configuration(c.incoming \cup {p}, {}, c.learners \ {p}))

Demote(n, p) ==
    LET c == Current(log[n])
        learners == IF Fault = "remove-voter" THEN c.learners ELSE c.learners \cup {p}
    IN /\ Simple /\ MayChange(n)
       /\ p \in c.incoming /\ c.incoming # {p}
       /\ Propose(n, Configuration(c.incoming \ {p}, {}, learners))

Remove(n, p) ==
    LET c == Current(log[n])
    IN /\ Removals /\ MayChange(n)
       /\ p \in c.learners
       /\ Propose(n, Configuration(c.incoming, {}, c.learners \ {p}))

Enter(n, target) ==
    LET c == Current(log[n])
    IN /\ MayChange(n)
       /\ target # c.incoming /\ target \subseteq MembersOf(c)
       /\ \A p \in target \ c.incoming : HasCaughtUp(n, p)
       /\ Propose(n, Configuration(target, c.incoming, c.learners \ target))

(* Any leader can do this, not only the one that entered the joint configuration. *)
Leave(n) ==
    LET c == Current(log[n])
    IN /\ leads[n]
       /\ IsJoint(c)
       /\ commit[n] >= Configured(log[n]) \/ Fault = "leave-early"
       /\ Fault = "own-joint-only" => log[n][Configured(log[n])].term = term[n]
       /\ Propose(n, Configuration(c.incoming, {}, c.learners \cup NextLearners(c)))

(* A removed server is switched off as soon as it sees its removal. It may never hear whether that was committed,
   because leaders no longer send it anything. *)
SwitchOff(p) ==
    /\ Removals /\ p \notin gone
    /\ p \notin MembersOf(Current(log[p]))
    /\ gone' = gone \cup {p}
    /\ leads' = [leads EXCEPT ![p] = FALSE]
    /\ commit' = [commit EXCEPT ![p] = 0]
    /\ UNCHANGED <<term, log, decided>>

---------------------------------------------------------------------------------

(* The first leader has committed the first entry, and still leads. *)
Init ==
    /\ term = [p \in Servers |-> 1]
    /\ log = [p \in Servers |-> <<[term |-> 1, by |-> FirstLeader, configuration |-> First]>>]
    /\ leads = [p \in Servers |-> p = FirstLeader]
    /\ commit = [p \in Servers |-> IF p = FirstLeader THEN 1 ELSE 0]
    /\ gone = {}
    /\ decided = log[FirstLeader]

Next ==
    \/ \E n \in Servers : SomeElection(n) \/ Leave(n) \/ SwitchOff(n) \/ (\E target \in Targets : Enter(n, target))
    \/ \E n, p \in Servers : Replicate(n, p) \/ Promote(n, p) \/ Demote(n, p) \/ Remove(n, p)

Spec == Init /\ [][Next]_vars

(* Leaders change until the last term has one. That one reaches everybody. *)
Fair ==
    /\ WF_vars(\E n \in Servers : SomeElection(n))
    /\ \A n \in Servers : WF_vars(Leave(n)) /\ \A p \in Servers : WF_vars(Replicate(n, p))
FairSpec == Spec /\ Fair

---------------------------------------------------------------------------------
(* Safety. *)

TypeOK ==
    /\ term \in [Servers -> 0..MaxTerm]
    /\ leads \in [Servers -> BOOLEAN]
    /\ gone \subseteq Servers
    /\ \A n \in Servers :
        /\ commit[n] <= Len(log[n]) /\ (commit[n] > 0 => leads[n])
        /\ \A i \in 1..Len(log[n]) : log[n][i].term \in 1..term[n]

OneLeader == \A a, b \in Servers : leads[a] /\ leads[b] /\ a # b => term[a] # term[b]

(* No two committed entries differ at an index. *)
CommittedAgree == \A n \in Servers : IsPrefix(Front(log[n], commit[n]), decided)

(* The newest leader has everything that was ever committed. *)
IsNewest(n) == leads[n] /\ \A p \in Servers : leads[p] => term[p] <= term[n]
NothingLost == \A n \in Servers : IsNewest(n) => IsPrefix(decided, log[n])

(* A server that was switched off is never missing in an election or a commit. *)
GoneHaveNoVote ==
    \A n \in Servers \ gone : IsPrefix(decided, log[n]) => gone \cap VotersOf(Current(log[n])) = {}

(* Liveness: a joint configuration is left, no matter who leads. *)
JointIsLeft == <>[](\E n \in Servers : IsNewest(n) /\ ~IsJoint(Current(log[n])))

(* Servers that no constant tells apart may be exchanged. *)
CONSTANT Alike
Symmetry == UNION {Permutations(set) : set \in Alike}

---------------------------------------------------------------------------------
(* Things that must be possible. Each says that something never happens, and a cfg shows that this is wrong. *)

NeverCommittedChange == Current(decided) = First
NeverTruncatedChange == [][\A p \in Servers : Configured(log'[p]) >= Configured(log[p])]_vars
NeverLeftByAnother ==
    \A i \in 2..Len(decided) :
        IsJoint(Current(Front(decided, i - 1))) /\ decided[i].configuration # Blank
            => decided[i].by = decided[Configured(Front(decided, i - 1))].by
NeverDisjoint ==
    \A a, b \in Servers : \A set \in SUBSET Servers :
        ~(Quorum(Current(log[a]), set) /\ Quorum(Current(log[b]), Servers \ set))
=================================================================================
