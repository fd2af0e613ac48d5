-------------------------------- MODULE Leases --------------------------------
(* One lease whose keep-alives aren't logged. It never ends earlier than its   *)
(* TTL after an acknowledged keep-alive was sent.                              *)
(*                                                                             *)
(* Consensus is the shared `log`. Leadership is left out: any node may begin   *)
(* an epoch or propose an expiry at any time, because a deposed leader's       *)
(* commands are forwarded like those of any client.                            *)
EXTENDS Naturals, Sequences

CONSTANTS Nodes, TTL, MaxTime, MaxEpochs

VARIABLES
    now,
    log,        \* the node that has begun each epoch; an epoch is its index
    applied,    \* for each node, the last epoch that it has applied
    deadline,   \* for each node; None unless it measures the lease
    request,    \* the keep-alive in flight: when it was sent, and the epoch then
    expiries,   \* the epochs for which an expiry is on its way to the log
    promised,   \* the client may rely on the lease until then
    end         \* when the expiry was committed, and in which epoch

vars == <<now, log, applied, deadline, request, expiries, promised, end>>

None == MaxTime + TTL + 1
NoRequest == [sent |-> None, epoch |-> 0]
NoEnd == [time |-> None, epoch |-> MaxEpochs]
Max(a, b) == IF a > b THEN a ELSE b

(* The rules. LeasesFaults replaces each of them. *)
IsFresh(node) == applied[node] >= request.epoch
IsRenewable(node) == now < deadline[node]
IsCurrent(epoch) == epoch = Len(log)
DeadlineInNewEpoch(node) == None
MayMeasure(node) == applied[node] > 0 /\ log[applied[node]] = node

Init ==
    /\ now = 0 /\ log = <<>> /\ request = NoRequest /\ expiries = {} /\ promised = 0 /\ end = NoEnd
    /\ applied = [node \in Nodes |-> 0]
    /\ deadline = [node \in Nodes |-> None]

Tick ==
    /\ now < MaxTime /\ now' = now + 1
    /\ UNCHANGED <<log, applied, deadline, request, expiries, promised, end>>

BeginEpoch(node) ==
    /\ Len(log) < MaxEpochs /\ log' = Append(log, node)
    /\ UNCHANGED <<now, applied, deadline, request, expiries, promised, end>>

Apply(node) ==
    /\ applied[node] < Len(log)
    /\ applied' = [applied EXCEPT ![node] = @ + 1]
    /\ deadline' = [deadline EXCEPT ![node] = DeadlineInNewEpoch(node)]
    /\ UNCHANGED <<now, log, request, expiries, promised, end>>

(* A node that has applied a later epoch has applied the expiry too. *)
Measure(node) ==
    /\ MayMeasure(node) /\ deadline[node] = None /\ applied[node] <= end.epoch
    /\ deadline' = [deadline EXCEPT ![node] = now + TTL]
    /\ UNCHANGED <<now, log, applied, request, expiries, promised, end>>

(* A keep-alive that is sent after the end finds no lease. *)
Send ==
    /\ end = NoEnd /\ request' = [sent |-> now, epoch |-> Len(log)]
    /\ UNCHANGED <<now, log, applied, deadline, expiries, promised, end>>

Renew(node) ==
    /\ request # NoRequest /\ deadline[node] # None /\ IsFresh(node) /\ IsRenewable(node)
    /\ deadline' = [deadline EXCEPT ![node] = now + TTL]
    /\ promised' = Max(promised, request.sent + TTL)
    /\ request' = NoRequest
    /\ UNCHANGED <<now, log, applied, expiries, end>>

ProposeExpiry(node) ==
    /\ deadline[node] <= now /\ expiries' = expiries \cup {applied[node]}
    /\ UNCHANGED <<now, log, applied, deadline, request, promised, end>>

CommitExpiry ==
    /\ end = NoEnd /\ \E epoch \in expiries : IsCurrent(epoch)
    /\ end' = [time |-> now, epoch |-> Len(log)]
    /\ UNCHANGED <<now, log, applied, deadline, request, expiries, promised>>

Next ==
    \/ Tick \/ Send \/ CommitExpiry
    \/ \E node \in Nodes : BeginEpoch(node) \/ Apply(node) \/ Measure(node) \/ Renew(node) \/ ProposeExpiry(node)

Spec == Init /\ [][Next]_vars

NeverEarly == end.time >= promised
NeverEnds == end = NoEnd \/ promised = 0
===============================================================================
