-------------------------------- MODULE Rivalry --------------------------------
(* Clusters that run at the same time: an original, one that was restored from its backup, and an unrelated one.   *)
(*                                                                                                                 *)
(* Each cluster is one process here. A cluster calls the addresses of its unreachable members, and also the other  *)
(* addresses in its list of peers.  Its claim says since when it has been serving, and may arrive arbitrarily late. *)
(* Of two related clusters, the one that has begun to serve later stops.                                           *)
EXTENDS Integers

CONSTANTS MaxStarts

Related == {"original", "restored"}
Clusters == Related \cup {"unrelated"}
Down == 0

VARIABLES
    isTrial,    \* whether the restored cluster runs on other hosts, and has no list with nodes of both
    starts,     \* stands for the time
    since,      \* per cluster: when it has begun to serve, or Down
    claims,     \* the claims on their way
    yielded     \* for the invariants: who has stopped for whom, with the times of both

vars == <<isTrial, starts, since, claims, yielded>>

\* The rules that the planted faults replace.
AreRelated(a, b) == {a, b} = Related
Loses(own, other) == other < own
Heeds(receiver) == ~isTrial \/ receiver # "original"

Init == isTrial \in BOOLEAN /\ starts = 0 /\ since = [c \in Clusters |-> Down] /\ claims = {} /\ yielded = {}

Start(c) ==
    /\ since[c] = Down /\ starts < MaxStarts
    /\ starts' = starts + 1 /\ since' = [since EXCEPT ![c] = starts']
    /\ UNCHANGED <<isTrial, claims, yielded>>

Crash(c) == since' = [since EXCEPT ![c] = Down] /\ UNCHANGED <<isTrial, starts, claims, yielded>>

\* A call and its answer each carry a claim.
Claim(from, to) ==
    /\ from # to /\ since[from] # Down /\ AreRelated(from, to)
    /\ claims' = claims \cup {[from |-> from, to |-> to, since |-> since[from]]}
    /\ UNCHANGED <<isTrial, starts, since, yielded>>

Yield(claim) ==
    /\ since[claim.to] # Down /\ Heeds(claim.to) /\ Loses(since[claim.to], claim.since)
    /\ since' = [since EXCEPT ![claim.to] = Down]
    /\ yielded' = yielded \cup {[claim |-> claim, since |-> since[claim.to]]}
    /\ UNCHANGED <<isTrial, starts, claims>>

Next ==
    \/ \E c \in Clusters : Start(c) \/ Crash(c) \/ \E other \in Clusters : Claim(c, other)
    \/ \E claim \in claims : Yield(claim)
Spec == Init /\ [][Next]_vars

OneWillYield ==
    ~isTrial /\ (\A c \in Related : since[c] # Down) => \E a, b \in Related : Heeds(a) /\ Loses(since[a], since[b])
FirstKeepsServing == \A it \in yielded : it.claim.since < it.since
TrialIsHarmless == isTrial => \A it \in yielded : it.claim.to # "original"
UnrelatedIsHarmless == \A it \in yielded : "unrelated" \notin {it.claim.from, it.claim.to}
===============================================================================
