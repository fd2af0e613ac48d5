------------------------------ MODULE Preference ------------------------------
(* Leadership goes to the healthy node with the highest priority and stays there, although nodes fail, return, and have
   configurations that disagree. The code is membership/src/preference.rs.

   There is one group, and its protocol is left out: an election or a transfer is one step. A failure stands for
   everything that makes a node unhealthy. All nodes poll at the same moment and get the same answers, so they share one
   history of each node. Time is counted in polls. Lost polls, the pause between two transfers and the end of a backoff
   are left out; they only delay a transfer, or concern much longer runs. *)
EXTENDS Naturals, FiniteSets

CONSTANTS N,         \* the number of nodes
          Hold,      \* for how many polls a node must be healthy at first
          Doublings, \* how often that may double
          Failures   \* how many times a node fails

VARIABLES config,    \* of each node: the priorities that its own configuration gives to all nodes
          healthy,   \* the nodes that run and could lead
          restarted, \* the nodes that have a new incarnation since the last poll
          behind,    \* the nodes whose logs haven't caught up
          history,   \* of each node: its healthy polls in a row, and how often it has failed while it was eligible
          leader,
          failures,
          age,       \* history variable: the polls since each node has returned
          relapses,  \* history variable: how often each node has failed as a leader that was chosen by a transfer
          transfers, \* history variable: the transfers since the last failure or return
          chosen     \* history variable: whether the leader was chosen by a transfer

vars == <<config, healthy, restarted, behind, history, leader, failures, age, relapses, transfers, chosen>>

Nodes == 1..N
Min(a, b) == IF a < b THEN a ELSE b
Longest == Hold * 2^Doublings

\* A list of two nodes, the same in reverse, and a zone with both of them.
Configs == {[n \in Nodes |-> IF n <= 2 THEN pair[n] ELSE 0] : pair \in {<<2, 1>>, <<1, 2>>, <<1, 1>>}}

Init ==
    /\ \E c \in Configs : config = [n \in Nodes |-> c]
    /\ healthy = Nodes /\ restarted = {} /\ behind = {} /\ leader \in Nodes /\ failures = 0
    /\ history = [n \in Nodes |-> [streak |-> 0, strikes |-> 0]]
    /\ age = [n \in Nodes |-> 0] /\ relapses = [n \in Nodes |-> 0] /\ transfers = 0 /\ chosen = FALSE

-------------------------------------------------------------------------------
(* The rules. PreferenceFaults has a wrong version of each. *)

Announced(n) == config[n][n]

\* A node asks the others for their priorities, and never takes them from its own configuration.
Priority(judge, n) == Announced(n)

Wait(strikes) == Hold * 2^strikes
IsSameProcess(n) == n \notin restarted
HasCaughtUp(n) == n \notin behind
Outranks(a, b) == a > b
MayBalance(from, to) == Priority(from, to) >= Priority(from, from)
AfterLapse(strikes) == Min(strikes + 1, Doublings)

IsEligible(h) == h.streak >= Wait(h.strikes)

Observed(n) ==
    LET h == history[n] IN
    IF n \in healthy /\ IsSameProcess(n) THEN [h EXCEPT !.streak = Min(@ + 1, Longest)]
    ELSE [streak |-> 0, strikes |-> IF IsEligible(h) THEN AfterLapse(h.strikes) ELSE h.strikes]

-------------------------------------------------------------------------------

Fail(n) ==
    /\ failures < Failures /\ healthy = Nodes /\ failures' = failures + 1
    /\ healthy' = healthy \ {n} /\ transfers' = 0 /\ age' = [age EXCEPT ![n] = 0]
    /\ IF n = leader THEN leader' \in healthy' /\ chosen' = FALSE ELSE UNCHANGED <<leader, chosen>>
    /\ relapses' = [relapses EXCEPT ![n] = IF n = leader /\ chosen THEN Min(@ + 1, Doublings) ELSE @]
    /\ UNCHANGED <<config, restarted, behind, history>>

\* Possibly with another configuration, as in a rolling change.
Return(n) ==
    /\ n \notin healthy /\ healthy' = healthy \cup {n} /\ transfers' = 0
    /\ restarted' = restarted \cup {n} /\ behind' = behind \cup {n}
    /\ \E c \in Configs : config' = [config EXCEPT ![n] = c]
    /\ UNCHANGED <<history, leader, failures, age, relapses, chosen>>

CatchUp(n) ==
    /\ n \in behind \cap healthy /\ behind' = behind \ {n}
    /\ UNCHANGED <<config, healthy, restarted, history, leader, failures, age, relapses, transfers, chosen>>

\* A poll, and the decision that follows it. The balancing of many groups may also want to move this group's leader.
Poll(balances) ==
    /\ history' = [n \in Nodes |-> Observed(n)] /\ restarted' = {}
    /\ age' = [n \in Nodes |-> IF n \in healthy THEN Min(age[n] + 1, Longest) ELSE 0]
    /\ LET ready == {n \in Nodes \ {leader} : IsEligible(history'[n]) /\ HasCaughtUp(n)}
           better == {n \in ready : Outranks(Priority(leader, n), Priority(leader, leader))}
           best == {n \in better : \A other \in better : Priority(leader, n) >= Priority(leader, other)}
       IN IF balances THEN leader' \in {n \in ready : MayBalance(leader, n)} /\ chosen' = TRUE /\ UNCHANGED transfers
          ELSE IF best = {} THEN UNCHANGED <<leader, transfers, chosen>>
          ELSE leader' \in best /\ chosen' = TRUE /\ transfers' = Min(transfers + 1, N)
    /\ UNCHANGED <<config, healthy, behind, failures, relapses>>

Next == Poll(FALSE) \/ Poll(TRUE) \/ \E n \in Nodes : Fail(n) \/ Return(n) \/ CatchUp(n)

Spec == Init /\ [][Next]_vars
FairSpec == Spec /\ WF_vars(Poll(FALSE)) /\ \A n \in Nodes : WF_vars(CatchUp(n))

-------------------------------------------------------------------------------

IsTransfer == leader' # leader /\ chosen'

\* While no node fails or returns, the preference gives the leadership to no node twice.
NoFlapping == transfers < N

OnlyToProvenNodes == [][IsTransfer => leader' \in healthy \ behind /\ age'[leader'] >= Hold]_vars

\* A node that keeps failing after it has taken over waits twice as long each time.
BacksOff == [][IsTransfer => age'[leader'] >= Hold * 2^relapses[leader']]_vars

NeverDownhill == [][IsTransfer => Announced(leader') >= Announced(leader)]_vars

Converges == <>[](\A n \in healthy : Announced(leader) >= Announced(n))

\* False: a node that has failed as the leader does get the leadership back.
NeverReturns == ~(chosen /\ relapses[leader] > 0)
===============================================================================
