----------------------------- MODULE TimersFaults -----------------------------
(* Wrong versions of the rules of Timers. A cfg puts one in place of the right one. *)
EXTENDS Timers

CreditsAnyStamp(state, stamp, index) == stamp.since
CreditsWallClock(state, stamp, index) == Max(0, 2 * (state.wall - stamp.wall))
TakesLeadersWall(state, stamp) == stamp.wall
StaysDue(state) == state.due
KeepsLostStamp(node) == known[node]
StampsOwnClock(clock, logged, since) == clock
IsNeverUnsure == FALSE
===============================================================================
