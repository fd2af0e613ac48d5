-------------------------------- MODULE Rivalry --------------------------------
(* Only facts create or stop a cluster. An old cluster may grow from one node, while an operator empties disks, restores one
   host from a backup that may be outdated, and may declare the old cluster lost. Any process can crash.

   Each request has an outcome of its own: an answer, silence, or a reset. So links can fail in one direction, and a firewall can
   reset the connections to a node that runs.

   Assumptions: a round asks all hosts in one step, old nodes know their current members, an emptied disk doesn't return, the
   new cluster removes its emptied members, and there are no cluster names. BootstrapRestore covers restores on several hosts. *)

EXTENDS Integers, FiniteSets

CONSTANTS N, MaxWipes

Hosts == 1..N
Outcomes == {"answer", "silence", "reset"}

VARIABLES disk,      \* per host: "old", "empty", "restored" until it first serves, "new", or "second" if an empty node has created a cluster
          up,        \* the hosts whose process runs, also if it only waits
          stopped,   \* the hosts that have stored that they stopped for the other cluster
          members,   \* of the old cluster
          isLone,    \* whether the settings of host 1 create a cluster when its disk is empty
          backup,    \* the members that the backup names
          known,     \* the sets of old voters that the restored host has stored
          declared,
          wipes,
          harm       \* for the invariants: what has gone wrong

vars == <<disk, up, stopped, members, isLone, backup, known, declared, wipes, harm>>

With(kind) == {h \in Hosts : disk[h] = kind}
Serving(kind) == (With(kind) \cap up) \ stopped
IsMajority(some, all) == 2 * Cardinality(some \cap all) > Cardinality(all)
IsLost(voters, gone) == ~IsMajority(voters \ gone, voters)
OldWorks == IsMajority(Serving("old"), members)
NewWorks == IsMajority(Serving("new"), With("new"))
Harm(condition, what) == harm' = IF condition THEN harm \cup {what} ELSE harm

---------------------------------------------------------------------------------
(* The rules. RivalryFaults has a wrong version of each. *)

Admits == ~isLone
IsGone(g, outcome, kind) == outcome = "answer" /\ g \in up /\ disk[g] # kind
AfterHearing(sets) == sets \cup {members}
AcceptsDeclaration(heard) == ~(heard # {} /\ OldWorks)
IsReplaced(running) == declared \/ IsLost(members, running \cup Serving("empty"))
Yields == ~declared

---------------------------------------------------------------------------------

Init ==
    /\ members \in {{1}, Hosts} /\ isLone = (members = {1})
    /\ disk = [h \in Hosts |-> IF h \in members THEN "old" ELSE "empty"]
    /\ up = {} /\ stopped = {} /\ backup = {} /\ known = {} /\ declared = FALSE /\ wipes = 0 /\ harm = {}

Toggle(h) ==
    /\ up' = IF h \in up THEN up \ {h} ELSE up \cup {h}
    /\ UNCHANGED <<disk, stopped, members, isLone, backup, known, declared, wipes, harm>>

ChangeSettings == 1 \notin up /\ isLone' = FALSE /\ UNCHANGED <<disk, up, stopped, members, backup, known, declared, wipes, harm>>

(* An empty node joins the old cluster, and replaces the member that it may have been. *)
JoinOld(h) ==
    /\ h \in Serving("empty") /\ OldWorks /\ (members = {1} => Admits)
    /\ disk' = [disk EXCEPT ![h] = "old"] /\ members' = members \cup {h}
    /\ UNCHANGED <<up, stopped, isLone, backup, known, declared, wipes, harm>>

JoinNew(h) ==
    /\ h \in Serving("empty") /\ NewWorks /\ disk' = [disk EXCEPT ![h] = "new"]
    /\ UNCHANGED <<up, stopped, members, isLone, backup, known, declared, wipes, harm>>

(* No call of another node need arrive. *)
Found ==
    /\ isLone /\ 1 \in Serving("empty") /\ disk' = [disk EXCEPT ![1] = "second"]
    /\ UNCHANGED <<up, stopped, members, isLone, backup, known, declared, wipes, harm>>

Wipe(h) ==
    /\ wipes < MaxWipes /\ wipes' = wipes + 1 /\ h \notin up
    /\ disk' = [disk EXCEPT ![h] = "empty"] /\ stopped' = stopped \ {h}
    /\ UNCHANGED <<up, members, isLone, backup, known, declared, harm>>

BackUp == backup = {} /\ backup' = members /\ UNCHANGED <<disk, up, stopped, members, isLone, known, declared, wipes, harm>>

Restore(h) ==
    /\ backup # {} /\ known = {} /\ h \in members \ up
    /\ disk' = [disk EXCEPT ![h] = "restored"] /\ known' = {backup}
    /\ UNCHANGED <<up, stopped, members, isLone, backup, declared, wipes, harm>>

(* An old node calls the restored one, or answers it. *)
Hear(h) ==
    /\ h \in Serving("restored") /\ Serving("old") # {} /\ known' = AfterHearing(known)
    /\ Harm(members \notin known', "forgot")
    /\ UNCHANGED <<disk, up, stopped, members, isLone, backup, declared, wipes>>

Declare(h, heard) ==
    /\ h \in Serving("restored") /\ heard \subseteq Serving("old") /\ AcceptsDeclaration(heard)
    /\ declared' = TRUE /\ Harm(heard # {} /\ OldWorks, "declared")
    /\ UNCHANGED <<disk, up, stopped, members, isLone, backup, known, wipes>>

(* A node that knows only outdated members may start too early. It stops nobody then, and yields. *)
Proceed(h, outcome) ==
    LET gone == {h} \cup {g \in Hosts : IsGone(g, outcome[g], "old")}
    IN  /\ h \in Serving("restored") /\ (declared \/ \A voters \in known : h \in voters => IsLost(voters, gone))
        /\ disk' = [disk EXCEPT ![h] = "new"]
        /\ Harm(~declared /\ members \in known /\ IsMajority(With("old"), members), "started")
        /\ UNCHANGED <<up, stopped, members, isLone, backup, known, declared, wipes>>

(* An old node reaches a new one, which is connected to these members. *)
Stop(h, running) ==
    /\ h \in Serving("old") /\ NewWorks /\ running \subseteq Serving("new") /\ running \cap members # {} /\ IsReplaced(running)
    /\ up' = up \ {h} /\ stopped' = IF declared THEN stopped \cup {h} ELSE stopped
    /\ Harm(OldWorks /\ ~declared, "stopped")
    /\ UNCHANGED <<disk, members, isLone, backup, known, declared, wipes>>

Yield(h) ==
    /\ With("new") = {h} /\ h \in Serving("new") \cap members /\ OldWorks /\ Yields
    /\ up' = up \ {h} /\ stopped' = stopped \cup {h}
    /\ UNCHANGED <<disk, members, isLone, backup, known, declared, wipes, harm>>

(* A stopped node waits for the same fact about the cluster that has stopped it. *)
Resume(h, outcome) ==
    LET rival == IF disk[h] = "old" THEN "new" ELSE "old"
        voters == IF rival = "old" THEN members ELSE With("new")
    IN  /\ h \in stopped \cap up /\ IsLost(voters, {g \in Hosts : IsGone(g, outcome[g], rival)})
        /\ stopped' = stopped \ {h} /\ Harm(IsMajority(With(rival), voters), "resumed")
        /\ UNCHANGED <<disk, up, members, isLone, backup, known, declared, wipes>>

Next ==
    \/ ChangeSettings \/ Found \/ BackUp
    \/ \E h \in Hosts :
        \/ Toggle(h) \/ JoinOld(h) \/ JoinNew(h) \/ Wipe(h) \/ Restore(h) \/ Hear(h) \/ Yield(h)
        \/ \E some \in SUBSET Hosts : Declare(h, some) \/ Stop(h, some)
        \/ \E outcome \in [Hosts -> Outcomes] : Proceed(h, outcome) \/ Resume(h, outcome)
Spec == Init /\ [][Next]_vars

---------------------------------------------------------------------------------

StartsOnlyOnAFact == harm \cap {"started", "forgot"} = {}
NoDeclarationWhileHeardToWork == "declared" \notin harm
NoWorkingMajorityStopsUndeclared == "stopped" \notin harm
StaysStopped == "resumed" \notin harm
OneLostDiskCreatesNoSecondCluster == With("second") = {} \/ With("old") = {}

(* The manual's procedure supplies the fact: all other hosts run with empty disks. *)
ProceedsOnceTheOthersAreEmpty == \A h \in Serving("restored") :
    Serving("empty") = Hosts \ {h} => ENABLED Proceed(h, [g \in Hosts |-> "answer"])

(* If the old cluster and a sole member at one of its addresses both work, exactly one side can stop once they meet. *)
OneSideStops == \A h \in Serving("new") \cap members : With("new") = {h} /\ OldWorks =>
    (ENABLED Yield(h)) # (\E g \in Hosts : ENABLED Stop(g, {h}))
===============================================================================
