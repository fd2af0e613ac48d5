----------------------------------- MODULE Cas -----------------------------------
(* One lock in a store that offers only reads and compare-and-swap, and that may lose acknowledged writes when a new epoch begins.

   The operators in `src/cas.rs`:

   - `Read`: `Observer::observe`, then `Observer::apply`
   - `Swap`: the store's compare-and-swap, then `Observer::stored`
   - `IsOpen`, `MayRenew`, `Floor`: `Observer::is_open`, `Observer::check`, `Record::next_index`

   All clocks are exact here, because `Lease` covers drift. Queues, shared locks and lock delays are left to `tests/rules`. *)
EXTENDS Naturals, FiniteSets, TLC

CONSTANTS
    Clients,
    Term,           \* How long a lease lasts, in ticks.
    Writes,         \* How many grants and renewals an epoch has at most.
    Restarts        \* How many epochs follow the first one.

VARIABLES
    record,         \* What the store has.
    kept,           \* An earlier record, to which a restart or a failover goes back.
    epoch,
    age,            \* The ticks since the epoch began.
    seen,           \* For each client, the version that it read last, in which epoch, and how long ago it first read it.
    plan,           \* For each client, the compare-and-swap that is under way, and how long ago it sent the read before it.
    left,           \* For each client, how many ticks it may still use the lock.
    token,          \* For each client, its last token.
    highest         \* The highest token that anybody has used.

vars == <<record, kept, epoch, age, seen, plan, left, token, highest>>

Nobody == "nobody"
Free == [owner |-> Nobody, token |-> 0, version |-> 0, epoch |-> 0]
NoPlan == [old |-> Free, new |-> Free, ticks |-> 0]
Max(a, b) == IF a > b THEN a ELSE b
Later(ticks) == IF ticks < Term THEN ticks + 1 ELSE Term

Init ==
    /\ record = Free /\ kept = Free /\ epoch = 0 /\ age = Term /\ highest = 0
    /\ seen = [c \in Clients |-> [version |-> 0, epoch |-> 0, ticks |-> Term]]
    /\ plan = [c \in Clients |-> NoPlan]
    /\ left = [c \in Clients |-> 0] /\ token = [c \in Clients |-> 0]

---------------------------------------------------------------------------------
(* The rules. *)

(* A lease ends once somebody has seen it unchanged for a whole term. A new epoch may hide a renewal. *)
IsUnchanged(c) == seen[c].version = record.version /\ seen[c].epoch = epoch
HasEnded(ticks) == ticks = Term

(* A lost write may have granted the lock, so nobody gets it in the first term of an epoch. *)
IsOpen == age = Term

(* A claim from an earlier epoch may have ended in a lost write, unless its holder has been valid all the time. *)
MayRenew(c) == record.epoch = epoch \/ (left[c] > 0 /\ token[c] = record.token)

(* Stands for the time at which the epoch began, which is above all earlier versions. *)
Floor == epoch * Writes

(* The store compares the epoch too. *)
Matches(it) == it.old = record /\ it.new.epoch = epoch

---------------------------------------------------------------------------------

Read(c) ==
    LET ticks == IF IsUnchanged(c) THEN seen[c].ticks ELSE 0
        version == Max(record.version, Floor) + 1
        Write(it) == [old |-> record, new |-> [owner |-> c, token |-> it, version |-> version, epoch |-> epoch], ticks |-> 0]
        next == CASE version > (epoch + 1) * Writes -> NoPlan
                  [] record.owner = c /\ MayRenew(c) -> Write(record.token)
                  [] OTHER -> IF IsOpen /\ (record.owner = Nobody \/ HasEnded(ticks)) THEN Write(version) ELSE NoPlan
    IN  /\ plan[c] = NoPlan
        /\ seen' = [seen EXCEPT ![c] = [version |-> record.version, epoch |-> epoch, ticks |-> ticks]]
        /\ plan' = [plan EXCEPT ![c] = next]
        /\ UNCHANGED <<record, kept, epoch, age, left, token, highest>>

(* The answer may get lost. The lease counts from before the read. *)
Swap(c) ==
    /\ plan[c] # NoPlan
    /\ plan' = [plan EXCEPT ![c] = NoPlan]
    /\ record' = IF Matches(plan[c]) THEN plan[c].new ELSE record
    /\ kept' \in {kept, record'}
    /\ \/ UNCHANGED <<left, token, highest>>
       \/ /\ Matches(plan[c]) /\ plan[c].ticks < Term
          /\ left' = [left EXCEPT ![c] = Term - plan[c].ticks]
          /\ token' = [token EXCEPT ![c] = record'.token]
          /\ highest' = Max(highest, record'.token)
    /\ UNCHANGED <<epoch, age, seen>>

Release(c) ==
    /\ record.owner = c /\ plan[c] = NoPlan
    /\ record' = [record EXCEPT !.owner = Nobody] /\ kept' \in {kept, record'}
    /\ left' = [left EXCEPT ![c] = 0]
    /\ UNCHANGED <<epoch, age, seen, plan, token, highest>>

Restart ==
    /\ epoch < Restarts
    /\ record' = kept /\ epoch' = epoch + 1 /\ age' = 0
    /\ UNCHANGED <<kept, seen, plan, left, token, highest>>

Tick ==
    /\ age' = Later(age)
    /\ seen' = [c \in Clients |-> [seen[c] EXCEPT !.ticks = Later(@)]]
    /\ plan' = [c \in Clients |-> IF plan[c] = NoPlan THEN NoPlan ELSE [plan[c] EXCEPT !.ticks = Later(@)]]
    /\ left' = [c \in Clients |-> Max(left[c], 1) - 1]
    /\ UNCHANGED <<record, kept, epoch, token, highest>>

Next == Restart \/ Tick \/ \E c \in Clients : Read(c) \/ Swap(c) \/ Release(c)
Spec == Init /\ [][Next]_vars

---------------------------------------------------------------------------------
(* Two holders never use the lock at the same time. *)
OneHolder == Cardinality({c \in Clients : left[c] > 0}) <= 1

(* A fenced resource admits whoever has a valid lease. *)
HolderHasHighestToken == \A c \in Clients : left[c] > 0 => token[c] = highest

(* A holder keeps its lock, and its token, across a restart. *)
NeverKept == ~\E c \in Clients : left[c] > 0 /\ record.owner = c /\ record.epoch > 0 /\ record.token <= Writes

Symmetry == Permutations(Clients)
=================================================================================
