-------------------------------- MODULE Founders --------------------------------
(* Several hosts restore the same snapshot with the same members and token, so they get the same cluster id, and a majority
   begins a history. The operator may repeat that restore on any host. Two histories then share their ids and their terms,
   so no two of their hosts may ever connect.

   A host counts its progress, and a peer refuses it if that is below what the peer remembers. *)

(* Assumption: all hosts have met before a restore is repeated with the same token. As with a copy of a data
   directory, a peer refuses only a node that it knows. *)

EXTENDS Naturals, FiniteSets

CONSTANTS N, MaxRestores, MaxSteps

VARIABLES restores,  \* how many repetitions there have been, which stands for the time
          progress,
          steps,     \* per host: how often it has advanced since its restore
          met,       \* per host: the last progress that each peer has reported, or 0
          history,   \* per host: the number of its history, or 0
          histories

vars == <<restores, progress, steps, met, history, histories>>

Hosts == 1..N
Nobody == [h \in Hosts |-> 0]

---------------------------------------------------------------------------------
(* The rules. FoundersFaults has a wrong version of each. *)

(* The clock runs faster than any host's progress. *)
FirstProgress(time) == 1 + (MaxRestores - time) * (MaxSteps + 1)
Admits(g, h) == met[g][h] <= progress[h]
(* The assumption: a restore is repeated only once all hosts of each history have met all others. *)
MayRepeat == \A g, h \in Hosts : history[g] # 0 /\ g # h => met[g][h] # 0 /\ (history[g] = histories => history[h] = histories)

---------------------------------------------------------------------------------

Init ==
    /\ restores = 0 /\ progress = [h \in Hosts |-> FirstProgress(0)] /\ steps = Nobody
    /\ met = [h \in Hosts |-> Nobody] /\ history = Nobody /\ histories = 0

CanConnect(g, h) == Admits(g, h) /\ Admits(h, g)
Meet(some) == met' = [g \in Hosts |-> [h \in Hosts |-> IF {g, h} \subseteq some THEN progress[h] ELSE met[g][h]]]

Restore(some) ==
    /\ restores < MaxRestores /\ MayRepeat /\ restores' = restores + 1
    /\ progress' = [h \in Hosts |-> IF h \in some THEN FirstProgress(restores') ELSE progress[h]]
    /\ steps' = [h \in Hosts |-> IF h \in some THEN 0 ELSE steps[h]]
    /\ met' = [h \in Hosts |-> IF h \in some THEN Nobody ELSE met[h]]
    /\ history' = [h \in Hosts |-> IF h \in some THEN 0 ELSE history[h]]
    /\ UNCHANGED histories

Begin(some) ==
    /\ 2 * Cardinality(some) > N /\ \A g, h \in some : history[h] = 0 /\ CanConnect(g, h)
    /\ histories' = histories + 1 /\ history' = [h \in Hosts |-> IF h \in some THEN histories' ELSE history[h]]
    /\ Meet(some) /\ UNCHANGED <<restores, progress, steps>>

Connect(g, h) ==
    /\ CanConnect(g, h) /\ history[g] # 0 /\ history' = [history EXCEPT ![h] = history[g]]
    /\ Meet({g, h}) /\ UNCHANGED <<restores, progress, steps, histories>>

Advance(h) ==
    /\ history[h] # 0 /\ steps[h] < MaxSteps
    /\ progress' = [progress EXCEPT ![h] = @ + 1] /\ steps' = [steps EXCEPT ![h] = @ + 1]
    /\ UNCHANGED <<restores, met, history, histories>>

Next ==
    \/ \E some \in SUBSET Hosts \ {{}} : Restore(some) \/ Begin(some)
    \/ \E g \in Hosts : Advance(g) \/ \E h \in Hosts \ {g} : Connect(g, h)
Spec == Init /\ [][Next]_vars

---------------------------------------------------------------------------------

HistoriesStayApart == \A g, h \in Hosts : history[g] # 0 /\ history[h] # 0 /\ CanConnect(g, h) => history[g] = history[h]
=================================================================================
