//! Handles one input at a time.

use core::time::Duration;

use bytes::Bytes;
use synod_transport::ids::{NodeId, Tag};
use synod_transport::machine::{Effects, Event, Fatal, Input, Machine, Refusal};
use synod_transport::time::Instant;
use synod_transport::trace::Value;

use super::message::{Body, Packet};
use super::state::{Command, Gossip, News, Out, Phase};
use super::value::Entry;

impl Machine for Gossip {
    type Message = Packet;
    type Command = Command;
    type News = News;

    fn id(&self) -> NodeId {
        self.options.id
    }

    fn observe(&self) -> Value {
        let members = self.members().map(|it| {
            let state = Value::Text(it.state.to_string().into());
            Value::record([("id", it.id.into()), ("state", state)])
        });
        let health = u64::from(self.health).into();
        Value::record([("members", Value::List(members.collect())), ("health", health)])
    }

    fn step(
        &mut self,
        now: Instant,
        input: Input<'_, Packet, Command>,
        effects: &mut Out,
    ) -> Result<(), Fatal> {
        self.now = now;
        self.notice_pause(now, effects);
        match input {
            Input::Message { from, message, .. } if self.phase != Phase::Gone => {
                self.on_packet(now, from, message, effects);
            }
            Input::Command { tag, command } if self.phase == Phase::Running => {
                self.on_command(now, tag, command, effects);
            }
            Input::Command { tag, .. } | Input::Propose { tag, .. } | Input::Read { tag } => {
                effects.events.push(Event::Refused { tag, reason: Refusal::Unsupported });
            }
            Input::Message { .. } | Input::Wake | Input::Persisted(_) | Input::Snapshot { .. } => {}
        }
        if now >= self.wake_at {
            self.on_time(now, effects);
        }
        self.report_evictions(effects);
        if self.phase == Phase::Gone {
            self.wake_at = Instant::MAX;
        } else {
            self.send_news(now, effects);
            // Another accuser can move a deadline into the past. That must not look like a pause.
            self.wake_at = self.next_deadline().max(now);
        }
        effects.wake_at = self.wake_at;
        Ok(())
    }
}

impl Gossip {
    /// Deletes a key on all nodes, whoever has set it. Call this in place of [`step`](Machine::step). It has the same effects as
    /// [`Command::Set`], and is ordered against other writes in the same way.
    ///
    /// # Errors
    /// As for `step`.
    pub fn delete(
        &mut self,
        now: Instant,
        tag: Tag,
        key: Bytes,
        effects: &mut Effects<Packet, News>,
    ) -> Result<(), Fatal> {
        self.now = now;
        if self.phase == Phase::Running {
            let answer = self.write(Entry::tombstone(key));
            effects.report(Some(tag), answer);
        } else {
            effects.events.push(Event::Refused { tag, reason: Refusal::Unsupported });
        }
        self.step(now, Input::Wake, effects)
    }

    /// Detects that this process was paused and may have missed acks. It then cancels the probe and extends all suspicions by the pause.
    fn notice_pause(&mut self, now: Instant, effects: &mut Out) {
        let pause = now.since(self.wake_at);
        let is_first = self.wake_at == Instant::ZERO;
        if is_first || !self.options.lifeguard || pause < self.options.period / 4 {
            return;
        }
        self.set_health(self.health + 1, effects);
        self.probe = None;
        self.forgive(pause);
    }

    fn on_packet(&mut self, now: Instant, from: NodeId, mut packet: Packet, effects: &mut Out) {
        if packet.cluster != self.options.cluster {
            return;
        }
        let is_sync = matches!(packet.body, Body::Delta { .. });
        // Updates from a sync have usually reached the other nodes already, so this node gossips them only once.
        let sent = if is_sync { u32::MAX - 1 } else { 0 };
        for rumor in core::mem::take(&mut packet.members) {
            if rumor.member.id == from && from != self.options.id && self.table.contradicts(&rumor.member) {
                self.tell(from, &[from], false, effects);
            }
            self.learn(now, rumor, sent, effects);
        }
        self.notice_release(from, &packet);
        let Packet { fingerprint, body, values, note, .. } = packet;
        if note.is_some() || !values.is_empty() {
            self.learn_values(from, values, note.as_ref(), is_sync, effects);
        }
        // A node that is one of its own seeds hears its own digest.
        let is_echo = from == self.options.id;
        if !is_echo {
            self.release_if_synced(now, fingerprint, &body);
        }
        match body {
            Body::News => {}
            Body::Ping { probe } => {
                self.send(from, Body::Ack { probe }, effects);
                self.compare(now, from, fingerprint, effects);
            }
            Body::Ack { probe: 0 } => self.on_door_opened(from, fingerprint, effects),
            Body::Ack { probe } => {
                self.on_ack(from, probe, effects);
                self.compare(now, from, fingerprint, effects);
            }
            Body::PingFor { probe, target } => self.on_ping_for(now, from, probe, target, effects),
            Body::Nack { probe } => self.on_nack(probe),
            Body::Digest { known, values } => self.on_digest(from, &known, values, effects),
            Body::Delta { wanted, wants_values } => self.tell(from, &wanted, wants_values, effects),
        }
    }

    fn on_command(&mut self, now: Instant, tag: Tag, command: Command, effects: &mut Out) {
        let leaves = command == Command::Leave;
        let answer = self.command(command);
        if leaves {
            self.say_goodbye(now, tag, effects);
        } else {
            effects.report(Some(tag), answer);
        }
    }

    fn on_time(&mut self, now: Instant, effects: &mut Out) {
        if matches!(self.phase, Phase::Leaving { until, .. } if now >= until) {
            return self.finish_leaving(effects);
        }
        self.end_relays(now, effects);
        self.check_probe(now, effects);
        self.judge(now, effects);
        if now >= self.next_knock {
            self.knock(now, effects);
        }
        if now >= self.next_period {
            self.purge();
            self.begin_period(now, effects);
        }
    }

    fn next_deadline(&self) -> Instant {
        let mut next = self.next_period.min(self.next_news).min(self.next_knock).min(self.next_verdict());
        if let Some(probe) = &self.probe {
            next = next.min(probe.deadline);
        }
        if let Phase::Leaving { until, .. } = self.phase {
            next = next.min(until);
        }
        self.relays.iter().fold(next, |next, relay| next.min(relay.deadline))
    }

    /// The timeout of a direct probe, and of the indirect one after it: 30 % of a period each, scaled by this node's health score.
    pub(super) fn answer_time(&self) -> Duration {
        self.scaled_by_health(self.options.period * 3 / 10)
    }
}
