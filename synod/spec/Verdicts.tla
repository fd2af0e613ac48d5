------------------------------- MODULE Verdicts -------------------------------
(* One committed command that may need more disk space or time than some replicas have.                            *)
(*                                                                                                                 *)
(* Each replica counts the command's steps. With few steps, it applies the command at once. Otherwise it holds the *)
(* result, or gives up, and waits for the first verdict in the log. Any replica may lead, and its proposal commits *)
(* arbitrarily late. A replica can lose its state at any time, and then executes the command again.                *)
(*                                                                                                                 *)
(* Counts are levels: 0 is small, 1 is large, and 2 is twice as large. They differ by at most one level.           *)
EXTENDS Integers, Sequences

CONSTANTS Replicas

VARIABLES
    least,      \* the lowest level that a replica counts
    state,      \* per replica: "new", "holds", "gave up" or "done"
    proposed,   \* the verdicts that present and former leaders have proposed
    log,        \* the committed verdicts
    shown       \* for the invariants: the outcomes that clients may have seen

vars == <<least, state, proposed, log, shown>>

\* The rules that the planted faults replace.
MayGiveUp(level) == level >= 2
Binding == log[1]
AnswersRequests == TRUE

Init == least \in 0..2 /\ state = [r \in Replicas |-> "new"] /\ proposed = {} /\ log = <<>> /\ shown = {}

Waits(r) == state[r] \in {"holds", "gave up"}
Become(r, next) == state' = [state EXCEPT ![r] = next]

Execute(r) ==
    /\ state[r] = "new"
    /\ \E level \in {least, least + 1} :
        \/ level = 0 /\ Become(r, "done") /\ shown' = shown \cup {"accept"}
        \/ level > 0 /\ Become(r, "holds") /\ UNCHANGED shown
        \/ MayGiveUp(level) /\ Become(r, "gave up") /\ UNCHANGED shown
    /\ UNCHANGED <<least, proposed, log>>

\* A leader that is past the command no longer knows its outcome. It accepts, which changes nothing after a refusal.
Offers(leader) ==
    CASE state[leader] = "holds" -> {"accept"}
      [] state[leader] = "gave up" -> {"refuse"}
      [] state[leader] = "done" /\ AnswersRequests /\ (\E r \in Replicas : Waits(r)) -> {"accept"}
      [] OTHER -> {}

Propose(leader) == proposed' = proposed \cup Offers(leader) /\ UNCHANGED <<least, state, log, shown>>

Commit(verdict) == Len(log) < 2 /\ log' = Append(log, verdict) /\ UNCHANGED <<least, state, proposed, shown>>

Follow(r) ==
    /\ Waits(r) /\ log # <<>>
    /\ Become(r, "done") /\ shown' = shown \cup {Binding}
    /\ UNCHANGED <<least, proposed, log>>

Replay(r) == Become(r, "new") /\ UNCHANGED <<least, proposed, log, shown>>

Next ==
    \/ \E r \in Replicas : Execute(r) \/ Propose(r) \/ Follow(r) \/ Replay(r)
    \/ \E verdict \in proposed : Commit(verdict)
Spec == Init /\ [][Next]_vars

OneOutcome == shown # {"accept", "refuse"}
\* So a group goes on with any quorum, and without a further election.
AnyLeaderDecides == \A r, leader \in Replicas : Waits(r) /\ state[leader] # "new" => Offers(leader) # {}
===============================================================================
