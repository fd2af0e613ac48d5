--------------------------------- MODULE LogStep ---------------------------------
(* Checks whether Log allows one given step of the code. The variable `hint` names the action, its node and its ballot, so that only this action is
   evaluated. `hint.index` and `hint.written` are the index and the ballot of the entry that a stuttering step is about. *)
EXTENDS Log

VARIABLE hint

(* Steps of the code that change no variable of Log, but that are only correct in some states. *)

(* A node hears of a ballot that already has its leader. Log lets the node promise that ballot only together with its first Accept. *)
LatePromise(n, b) == b > promised[n] /\ Sent("accept", b) # {} /\ UNCHANGED vars

(* A node sends its promise, which says how its log ends. *)
SendPromise(n, b, i, written) ==
    /\ Len(log[n]) = i /\ LastBallot(log[n]) = written
    /\ Sent("accept", b) # {} \/ [kind |-> "promise", from |-> n, ballot |-> b, log |-> log[n]] \in messages
    /\ UNCHANGED vars

(* A node raises its commit index to i. *)
Learn(i, written) == (\E entry \in Decided(i) : entry[1] = written) /\ UNCHANGED vars

Named(action) == IF hint.action = action THEN {hint} ELSE {}

Hinted ==
    \/ \E h \in Named("Promise") : Promise(h.node, h.ballot)
    \/ \E h \in Named("Adopt") : Adopt(h.node, h.ballot)
    \/ \E h \in Named("Lead") : Adoptable(h.ballot) # {} /\ Lead(h.ballot)
    \/ \E h \in Named("Propose") : Propose(h.ballot)
    \/ \E h \in Named("Accept") : Accept(h.node, h.ballot)
    \/ \E h \in Named("LatePromise") : LatePromise(h.node, h.ballot)
    \/ \E h \in Named("SendPromise") : SendPromise(h.node, h.ballot, h.index, h.written)
    \/ \E h \in Named("Learn") : Learn(h.index, h.written)
=================================================================================
