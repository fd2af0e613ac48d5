//! How the members change. A quorum of the new members may know nothing about a register, so the order matters:
//!
//! 1. Check that the new members answer.
//! 2. Agree on a view in which every write also needs a quorum of the new members.
//! 3. [List](super::listing) and read every older register. The first read in a version writes the value again, which copies it.
//! 4. Agree on a view with only the new members, and wait until they know it.
//!
//! Every message carries the version of its sender's view, and counts only in that version. `spec/RegisterMembers.tla` specifies this.

use core::time::Duration;

use bytes::Bytes;
use synod_traits::ids::{NodeId, Tag};
use synod_traits::machine::{Event, Refusal};
use synod_traits::quorum::{ConfigurationHistory, NodeSet, Phase, QuorumSystem as _};
use synod_traits::store::Cell;
use synod_traits::time::Instant;

use super::listing::Page;
use super::pace::MAX_TIME;
use super::reconfiguration::Reconfiguration;
use super::view::{NEXT_VIEW, VIEW, View};
use super::{Change, EffectsOf, Kind, Message, News, Registers};

/// How long a change of the members may make no progress without a quorum.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(5);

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
            self.reconfiguration = Some(Reconfiguration::new(tag, goal, *highest, false, now));
            self.ask_for_keys(now, out);
        } else {
            out.report(Some(tag), News::InvalidGoal);
        }
    }

    /// The answers also show who is running and knows the view. Only the keys of current members matter, and only while they are copied.
    fn ask_for_keys(&mut self, now: Instant, out: &mut EffectsOf<H>) {
        let (Some(work), view) = (&mut self.reconfiguration, &self.view) else { return };
        let Some(cursor) = &work.cursor else { return };
        work.asked_at = now;
        let asked = if view.target.is_some() { &view.members } else { work.goal.members() };
        for id in asked.ids().iter().filter(|id| !work.listed.contains_key(id)) {
            let is_source =
                view.target.as_ref() == Some(&work.goal) && view.current.members().slot(*id).is_some();
            let accepted_in = if is_source { work.page_bytes } else { 0 };
            self.pace.on_request(now, *id);
            out.send(*id, Message { accepted_in, ..Message::new(Kind::List, view.version, cursor.clone()) });
        }
    }

    pub(super) fn on_listed(&mut self, now: Instant, from: NodeId, answer: Message, out: &mut EffectsOf<H>) {
        let (Some(work), Some(page)) = (&mut self.reconfiguration, Page::decode(answer)) else { return };
        work.add_page(from, from == self.id, page);
        self.advance(now, out);
    }

    /// A register was read or changed in the current version, so it needs no copy any more.
    pub(super) fn on_copied(&mut self, now: Instant, key: &Bytes, out: &mut EffectsOf<H>) {
        if self.reconfiguration.as_mut().is_some_and(|work| work.end_copy(now, key, self.pace.disk())) {
            self.advance(now, out);
        }
    }

    /// Takes the next step toward the goal. It follows from the view, so any node can continue a change that was interrupted.
    fn advance(&mut self, now: Instant, out: &mut EffectsOf<H>) {
        while let Some(key) = self.reconfiguration.as_mut().and_then(|work| work.next_copy(now)) {
            self.start(now, None, Vec::new(), key, Change::Read, out);
        }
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
        self.start(
            now,
            None,
            Vec::new(),
            NEXT_VIEW,
            Change::CompareAndSet { expect: None, new: Some(next) },
            out,
        );
    }

    /// Every chosen value is on some node of each quorum. So the keys that a quorum reports skip no register. The goal must answer too,
    /// or a cluster without registers could hand over to nodes that have failed.
    fn copy_next(&mut self, now: Instant, out: &mut EffectsOf<H>) {
        let Some(work) = &mut self.reconfiguration else { return };
        if work.has_room()
            && work.has_quorum(&self.view.current, Phase::One)
            && work.has_quorum(&work.goal, Phase::Two)
        {
            work.take_pages(now, &self.view.current);
            self.ask_for_keys(now, out);
            self.advance(now, out);
        }
    }

    /// Repeats whatever was lost or has failed.
    pub(super) fn retry_reconfiguration(
        &mut self,
        now: Instant,
        unreachable: NodeSet,
        out: &mut EffectsOf<H>,
    ) {
        let Some(work) = &mut self.reconfiguration else { return };
        // A quorum that still answers is only slow.
        let is_slow = (work.has_decided || work.proposed.is_some() || self.view.target.is_some())
            && self.view.works_without(&VIEW, unreachable);
        if now.since(work.progress_at) >= if is_slow { MAX_TIME } else { PROGRESS_TIMEOUT } {
            return self.end_reconfiguration(News::Unknown, out);
        }
        let asks_again = work.on_tick(now, &self.view.current);
        for key in work.copying.keys().cloned().collect::<Vec<_>>() {
            self.start(now, None, Vec::new(), key, Change::Read, out);
        }
        if asks_again {
            self.ask_for_keys(now, out);
            self.view.members.ids().iter().for_each(|id| self.pace.ping(now, *id, self.view.version, out));
        }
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
        self.restart_rounds(now, out);
        let Some(Reconfiguration { tag, goal, highest, proposed, .. }) = self.reconfiguration.take() else {
            return;
        };
        if proposed == Some(encoded) {
            self.reconfiguration = Some(Reconfiguration::new(tag, goal, highest, true, now));
            self.ask_for_keys(now, out);
        } else {
            out.report(Some(tag), News::Unknown);
        }
    }

    /// Promises and votes of an earlier version no longer count.
    fn restart_rounds(&mut self, now: Instant, out: &mut EffectsOf<H>) {
        self.ready.clear();
        self.deleted.clear();
        self.scans.clear();
        self.pace.retain(&self.view.members);
        for (key, mut round) in core::mem::take(&mut self.rounds) {
            if round.tag.is_some() && !round.may_have_changed() {
                round.begin();
                self.send(now, &key, &mut round, out);
                self.rounds.insert(key, round);
            } else {
                round.report(&News::Unknown, out);
            }
        }
    }
}
