//! How the members change. A quorum of the new members may know nothing about a register, so the order matters:
//!
//! 1. Check that the new members answer.
//! 2. Agree on a view in which every write also needs a quorum of the new members.
//! 3. Read every register. The first read in a version writes the value again, which copies it.
//! 4. Agree on a view with only the new members, and wait until they know it.
//!
//! Every message carries the version of its sender's view, and counts only in that version. `spec/RegisterMembers.tla` specifies this.

use core::time::Duration;

use bytes::Bytes;
use synod_transport::ids::{NodeId, Tag};
use synod_transport::machine::{Event, Refusal};
use synod_transport::quorum::{ConfigurationHistory, Phase, QuorumSystem as _};
use synod_transport::store::Cell;
use synod_transport::time::Instant;

use super::view::{NEXT_VIEW, Reconfiguration, VIEW, View};
use super::{Change, EffectsOf, Kind, Message, News, Registers};

/// How long a change of the members may make no progress.
const PATIENCE: Duration = Duration::from_secs(5);
/// How many registers are copied at the same time.
const MAX_COPYING: usize = 256;
/// Without this limit, a node that is a quorum by itself would list all keys without a pause.
const MAX_KEYS_PER_TICK: usize = 4096;

impl<H: ConfigurationHistory + Clone + Eq> Registers<H> {
    pub(super) fn reconfigure(&mut self, now: Instant, tag: Tag, goal: H, out: &mut EffectsOf<H>) {
        let View { current, target, highest, .. } = &self.view;
        // A former member may have values that the others have deleted and forgotten since.
        let is_allowed = |id: &NodeId| id > highest || current.members().slot(*id).is_some();
        let is_valid = goal.members().ids().iter().all(is_allowed)
            && goal.quorum().check().is_ok()
            && View::new(0, *highest, current.clone(), Some(goal.clone())).is_some();
        if self.reconfiguration.is_some() {
            out.events.push(Event::Refused { tag, reason: Refusal::Busy });
        } else if is_valid || target.as_ref() == Some(&goal) {
            self.reconfiguration = Some(Reconfiguration::new(tag, goal, *highest, false, now.plus(PATIENCE)));
            self.ask_for_keys(out);
        } else {
            out.report(Some(tag), News::InvalidGoal);
        }
    }

    /// The answers also show who is running and knows the view.
    fn ask_for_keys(&self, out: &mut EffectsOf<H>) {
        let Some(work @ Reconfiguration { cursor: Some(cursor), .. }) = &self.reconfiguration else { return };
        let asked = if self.view.target.is_some() { &self.view.members } else { work.goal.members() };
        for id in asked.ids().iter().filter(|id| !work.listed.contains_key(id)) {
            out.send(*id, Message::new(Kind::List, self.view.version, cursor.clone()));
        }
    }

    pub(super) fn on_listed(&mut self, now: Instant, from: NodeId, answer: Message, out: &mut EffectsOf<H>) {
        let Some(work) = &mut self.reconfiguration else { return };
        if work.cursor.as_ref() == Some(&answer.key) && answer.value.iter().all(|next| *next > answer.key) {
            work.listed.insert(from, answer.value);
            self.advance(now, out);
        }
    }

    /// A register was read or changed in the current version, so it needs no copy any more.
    pub(super) fn on_copied(&mut self, now: Instant, key: &Bytes, out: &mut EffectsOf<H>) {
        let Some(work) = &mut self.reconfiguration else { return };
        if work.copying.remove(key) {
            work.deadline = now.plus(PATIENCE);
            self.advance(now, out);
        }
    }

    /// Takes the next step toward the goal. It follows from the view, so any node can continue a change that was interrupted.
    fn advance(&mut self, now: Instant, out: &mut EffectsOf<H>) {
        let (Some(work), view) = (&mut self.reconfiguration, &self.view) else { return };
        let next = match &view.target {
            None if !work.reaches_goal() => return,
            None if view.current != work.goal => view.encode(&view.current, Some(&work.goal)),
            None if work.has_decided => return self.end_reconfiguration(News::Reconfigured, out),
            // Another change may have been chosen without anybody knowing yet.
            None => view.encode(&view.current, None),
            // Undo another change first. The current members still have everything.
            Some(target) if *target != work.goal => view.encode(&view.current, None),
            Some(_) if work.cursor.is_some() => return self.copy_next(now, out),
            Some(_) if !work.copying.is_empty() => return,
            Some(target) => view.encode(target, None),
        };
        (work.cursor, work.proposed) = (None, Some(next.clone()));
        self.start(now, None, NEXT_VIEW, Change::CompareAndSet { expect: None, new: Some(next) }, out);
    }

    /// Every chosen value is on some node of each quorum. So the lowest key that a quorum reports skips no register. The goal must answer too,
    /// or a cluster without registers could hand over to nodes that have failed.
    fn copy_next(&mut self, now: Instant, out: &mut EffectsOf<H>) {
        let Some(work) = &mut self.reconfiguration else { return };
        let has_room = work.copying.len() < MAX_COPYING && work.recent < MAX_KEYS_PER_TICK;
        if has_room
            && work.has_quorum(&self.view.current, Phase::One)
            && work.has_quorum(&work.goal, Phase::Two)
        {
            work.cursor = core::mem::take(&mut work.listed).into_values().flatten().min();
            let Some(key) = work.cursor.clone() else { return self.advance(now, out) };
            work.recent += 1;
            work.copying.insert(key.clone());
            self.start(now, None, key, Change::Read, out);
            self.ask_for_keys(out);
        }
    }

    /// Repeats whatever was lost or has failed.
    pub(super) fn retry_reconfiguration(&mut self, now: Instant, out: &mut EffectsOf<H>) {
        let Some(work) = &mut self.reconfiguration else { return };
        if now >= work.deadline {
            return self.end_reconfiguration(News::Unknown, out);
        }
        work.recent = 0;
        for key in work.copying.clone() {
            self.start(now, None, key, Change::Read, out);
        }
        self.ask_for_keys(out);
        self.advance(now, out);
    }

    fn end_reconfiguration(&mut self, news: News<H::Configuration>, out: &mut EffectsOf<H>) {
        out.report(self.reconfiguration.take().map(|work| work.tag), news);
    }

    /// Whoever has the older view learns the newer one in this way: either from this message, or from the answer.
    pub(super) fn send_view(&self, to: NodeId, out: &mut EffectsOf<H>) {
        let value = Some(self.view.encode(&self.view.current, self.view.target.as_ref()));
        out.send(to, Message { value, ..Message::new(Kind::View, self.view.version, VIEW) });
    }

    /// Switches to a later view.
    pub(super) fn install(&mut self, now: Instant, version: u64, encoded: Bytes, out: &mut EffectsOf<H>) {
        let Some(view) = self.view.decode(version, encoded.clone()) else { return };
        // A new node gets its first view before it is added. So this one was a member, and has lost its disk.
        if self.view.version == 0 && self.id <= view.highest {
            return;
        }
        let before = core::mem::replace(&mut self.view, view);
        self.view_write = self.write(Cell { body: encoded.clone(), ..Cell::empty(VIEW) }, out);
        out.cells.push(Cell::empty(NEXT_VIEW));
        let removed = before.members.ids().iter().filter(|id| self.view.members.slot(**id).is_none());
        removed.chain(self.view.members.ids()).for_each(|id| self.send_view(*id, out));
        self.restart_rounds(out);
        let Some(Reconfiguration { tag, goal, highest, proposed, .. }) = self.reconfiguration.take() else {
            return;
        };
        if proposed == Some(encoded) {
            self.reconfiguration = Some(Reconfiguration::new(tag, goal, highest, true, now.plus(PATIENCE)));
            self.ask_for_keys(out);
        } else {
            out.report(Some(tag), News::Unknown);
        }
    }

    /// Promises and votes of an earlier version no longer count.
    fn restart_rounds(&mut self, out: &mut EffectsOf<H>) {
        self.ready.clear();
        self.deleted.clear();
        for (key, mut round) in core::mem::take(&mut self.rounds) {
            if round.tag.is_some() && !round.may_have_changed() {
                round.begin();
                self.send(&key, &round, out);
                self.rounds.insert(key, round);
            } else {
                round.report(News::Unknown, out);
            }
        }
    }
}
