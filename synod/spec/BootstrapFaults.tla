---------------------------- MODULE BootstrapFaults ----------------------------
(* Wrong versions of the rules of Bootstrap. A cfg puts one in place of the right one (`Confirms <- SingleCollect`) and
   names the property that must notice. *)
EXTENDS Bootstrap

AnyHostCreates(h) == TRUE
AnswersUntilStored(h) == disk[h] = Empty
MajorityConfirms(round) == IsMajority({h \in Hosts : round[h] # 0})
SingleCollect(previous, round) == TRUE
IgnoreStoreIds(previous, round) == previous # NoRound
FounderByPosition(h, cluster) == TRUE
JoinWithoutLeader(response) == TRUE
OnlyFoundersKnow(h) == disk[h].cluster.founders[h] = store[h]

(* Discarding only once for each store id of the first host has the same counterexample. *)
DiscardInFirstRound(confirming) == ~confirming
DiscardAlways(confirming) == TRUE

(* Five hosts, of which the last has not started yet. The first was wiped and replaced, then two more were wiped. *)
LateFounder ==
    LET c == [id |-> <<1, 1>>, founders |-> <<1, 1, 1, 1, 1>>]
    IN  /\ store = <<2, 2, 2, 1, 1>> /\ disk = <<Member(c, 2), Empty, Empty, Member(c, 1), Empty>>
        /\ process = [h \in Hosts |-> Fresh] /\ voters = [it \in {c} |-> <<2, 1, 1, 1, 1>>] /\ led = {c} /\ calm = TRUE
=================================================================================
