-------------------------------- MODULE Fences --------------------------------
(* Fenced commands in a group that doesn't have the locks in its own log.                                          *)
(*                                                                                                                 *)
(* The group's leader reads the locks of the default group. If the caller's lock is held, the leader proposes the  *)
(* command behind a permit with the index of that read. The group stores the highest token that it has admitted,   *)
(* of any lock, and admits a permit only if its index isn't lower. If the lock is lost, the leader proposes the    *)
(* command without a permit, and the group refuses it unless its session has a reply already.                      *)
(*                                                                                                                 *)
(* A token is the index of its grant. Each grant has one call, which the token also names. A linearizable read is  *)
(* one step. Leaders keep no state between requests, so the model has none: their entries commit in any order,     *)
(* arbitrarily late, or never.                                                                                     *)

(* Sessions never expire here, and no single group is restored. The code stores the cluster's id next to the token,
   because such a group may come from another cluster. A unit test in permit.rs covers that. *)

EXTENDS Integers, Sequences, FiniteSets

CONSTANTS Locks, MaxLog, MaxInFlight

VARIABLES
    log,        \* the default group's committed entries; each grants a lock to a new holder, or releases it
    restore,    \* the last index that the backup has, and the last one of the lost cluster; both 0 before a restore
    inFlight,   \* the entries that present and former leaders of the group have prepared
    highest,    \* the highest token that the group has admitted
    session,    \* per call: the reply that the group has stored
    executed,   \* for the invariants: the calls that the group has executed, in order
    held,       \* for the invariants: the calls whose lock was held at some moment after they began
    refused     \* for the invariants: the calls that were answered with `Fenced`

vars == <<log, restore, inFlight, highest, session, executed, held, refused>>

Calls == {index \in DOMAIN log : log[index].grants}
Executed == {executed[i] : i \in DOMAIN executed}
NoPermit == 0

\* A restored cluster lacks the entries after its backup, and continues above all indexes of the lost one.
Survives(index) == index <= restore.kept \/ index > restore.lost
IsHeld(token, at) ==
    /\ token <= at /\ Survives(token)
    /\ \A later \in (token + 1)..at : Survives(later) => log[later].lock # log[token].lock
IsValid(token) == IsHeld(token, Len(log)) /\ token > restore.lost

\* The rules that the planted faults replace.
ReadIndexes == {Len(log)}
IsOwnToken(token) == token > restore.lost
Admits(entry) == entry.checkedAt >= highest
Raises(entry) == entry.call > highest
RefusesThroughLog == TRUE
ChecksAgain == TRUE

Init ==
    /\ log = <<[lock |-> CHOOSE lock \in Locks : TRUE, grants |-> TRUE]>>
    /\ restore = [kept |-> 0, lost |-> 0]
    /\ session = [call \in 1..MaxLog |-> "none"]
    /\ inFlight = {} /\ highest = 0 /\ executed = <<>> /\ held = {} /\ refused = {}

ChangeLock(lock, grants) ==
    /\ Len(log) < MaxLog
    /\ grants \/ \E token \in Calls : log[token].lock = lock /\ IsHeld(token, Len(log))
    /\ log' = Append(log, [lock |-> lock, grants |-> grants])
    /\ UNCHANGED <<restore, inFlight, highest, session, executed, held, refused>>

\* A leader checks the lock: for a new call, for a client's retry, or after the group has passed over a permit.
Check(call) ==
    /\ Cardinality(inFlight) < MaxInFlight
    /\ held' = IF IsHeld(call, Len(log)) THEN held \cup {call} ELSE held
    /\ \E at \in ReadIndexes :
        LET checkedAt == IF IsHeld(call, at) /\ IsOwnToken(call) THEN at ELSE NoPermit
        IN IF checkedAt # NoPermit \/ RefusesThroughLog
           THEN inFlight' = inFlight \cup {[call |-> call, checkedAt |-> checkedAt]} /\ UNCHANGED refused
           ELSE refused' = refused \cup {call} /\ UNCHANGED inFlight
    /\ UNCHANGED <<log, restore, highest, session, executed>>

\* The session stores the first outcome of a call, and answers every retry with it.
Once(call, outcome) ==
    /\ session' = [session EXCEPT ![call] = IF @ = "none" THEN outcome ELSE @]
    /\ executed' = IF session[call] = "none" /\ outcome = "done" THEN Append(executed, call) ELSE executed
    /\ refused' = IF session'[call] = "fenced" THEN refused \cup {call} ELSE refused

Commit(entry) ==
    /\ inFlight' = inFlight \ {entry}
    /\ highest' = IF entry.checkedAt # NoPermit /\ Raises(entry) THEN entry.call ELSE highest
    /\ IF entry.checkedAt # NoPermit /\ Admits(entry) THEN Once(entry.call, "done")
       ELSE IF entry.checkedAt # NoPermit /\ ChecksAgain THEN UNCHANGED <<session, executed, refused>>
       ELSE Once(entry.call, "fenced")
    /\ UNCHANGED <<log, restore, held>>

\* The group elects a leader that lacks this entry. The other entries can still commit.
Elect(entry) == inFlight' = inFlight \ {entry} /\ UNCHANGED <<log, restore, highest, session, executed, held, refused>>

\* The cluster is restored or recovered. The group may have been saved later than the locks.
Restore ==
    /\ restore.lost = 0
    /\ \E kept \in DOMAIN log : restore' = [kept |-> kept, lost |-> Len(log)]
    /\ inFlight' = {}
    /\ UNCHANGED <<log, highest, session, executed, held, refused>>

Next ==
    \/ \E lock \in Locks, grants \in BOOLEAN : ChangeLock(lock, grants)
    \/ \E call \in Calls : Check(call)
    \/ \E entry \in inFlight : Commit(entry) \/ Elect(entry)
    \/ Restore
Spec == Init /\ [][Next]_vars

\* The commands under one lock are executed in the order of their grants, and none twice.
InOrder == \A i, j \in DOMAIN executed : i < j /\ log[executed[i]].lock = log[executed[j]].lock => executed[i] < executed[j]
HeldDuringCall == Executed \subseteq held
RetryGetsReply == refused \cap Executed = {}
RefusedOnlyIfLost == \A call \in refused : ~IsValid(call)
\* So checking again succeeds, unless a newer grant overtakes the command again.
FreshPermitIsAdmitted == \A entry \in inFlight : entry.checkedAt = Len(log) => Admits(entry)
LostGrantsAreRefused == [][\A call \in Executed' \ Executed : call > restore.lost]_vars
===============================================================================
