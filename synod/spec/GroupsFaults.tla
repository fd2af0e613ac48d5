----------------------------- MODULE GroupsFaults ------------------------------
(* Wrong versions of the rules of Groups. A cfg puts one in place of the right one (`MayAct <- ActDuringReplay`) and
   names the property that must notice. *)
EXTENDS Groups

ReuseGroupId == 1
ReuseMemberId == Min(1..(Founders + Moves) \ Ids(Latest.seats))
DropAtOnce(id) == TRUE
(* A leader with a stale view may promote the learner again. *)
DropOnceDemoted(id) == id \in config[Latest.group].learners
ActDuringReplay(n) == TRUE
(* A message may be for any seat that has ever existed. *)
StartOnMessage(n) == On(n, UNION {Replicas(catalog[position]) : position \in DOMAIN catalog})
(* The node that proposed a change acts on the response, before its view has the change. *)
StartOnResponse(n) == On(n, Replicas(View(n)) \cup Replicas(Latest))
EraseOnlyRunning(n) == On(n, running) \ Replicas(View(n))
AddNewestFirst(ids) == Max(ids)
RemoveUnlisted(record, members) == members \ Staying(record)
=================================================================================
