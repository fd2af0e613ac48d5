//! Handles one input at a time.

use core::time::Duration;

use synod_traits::ids::{NodeId, Tag};
use synod_traits::machine::{Event, Fatal, Input, Machine, Refusal};
use synod_traits::time::Instant;
use synod_traits::trace::Value;

use super::member::State;
use super::message::{Body, Packet};
use super::state::{Command, Gossip, News, Out, Phase};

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
        self.wall_clock.get_or_insert((now, self.options.started_at));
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
        self.continue_leaving(now, effects);
        self.report_values(effects);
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
        let (was_alone, is_release_7) = (self.table.live() <= 1, packet.is_from_release_7());
        self.learn_members(now, from, core::mem::take(&mut packet.members), is_sync, effects);
        let Packet { fingerprint, body, entries, .. } = packet;
        self.adopt_entries(entries);
        self.note_release(from, &body, is_release_7, effects);
        // A node that is one of its own seeds hears its own digest.
        let is_echo = from == self.options.id;
        let is_reconnect = matches!(body, Body::Ack { probe } if self.is_reconnect(probe));
        let values = body.values_fingerprint();
        let is_answer = is_sync || matches!(body, Body::Values(_));
        match body {
            Body::News => {}
            Body::Summary { .. } | Body::Values(_) if self.is_copy(now, from, &body) => {}
            // The sender is about to stop, so gossip would be wasted on it.
            Body::Ping { probe } if self.table.get(from).is_some_and(|it| it.state == State::Left) => {
                self.send_own_record(from, Body::Ack { probe }, effects);
            }
            Body::Ping { probe } => {
                self.send(from, Body::Ack { probe }, effects);
                if was_alone && !is_echo {
                    // This may be a seed that has restarted, and that nobody has missed yet.
                    self.send_digest(from, effects);
                }
                self.compare(now, from, fingerprint, effects);
            }
            Body::Ack { probe } if is_reconnect => self.on_reconnect(from, probe, fingerprint, effects),
            Body::Ack { probe } => {
                self.on_ack(from, probe, effects);
                self.compare(now, from, fingerprint, effects);
            }
            Body::PingFor { probe, target } => self.on_ping_for(now, from, probe, target, effects),
            Body::Nack { probe } => self.on_nack(probe),
            Body::Digest { known, values } => self.on_digest(from, &known, values, is_release_7, effects),
            Body::Delta { wanted, wants_values } => {
                self.tell(from, &wanted, effects);
                if wants_values && is_release_7 {
                    self.send_entries(from, false, effects);
                }
            }
            Body::Summary { buckets, is_answer } => self.on_summary(from, &buckets, is_answer, effects),
            Body::Values(values) => self.on_values(from, &values, effects),
        }
        if (is_reconnect || is_sync || values.is_some()) && !is_echo {
            self.track_join(now, from, fingerprint, values, is_answer);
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
        if self.phase == Phase::Gone {
            return;
        }
        self.end_relays(now, effects);
        self.check_probe(now, effects);
        self.judge(now, effects);
        self.check_join(now, effects);
        if now >= self.next_reconnect {
            self.reconnect(now, effects);
        }
        if now >= self.next_seed_poll {
            self.poll_seeds(now, effects);
        }
        if now >= self.next_period {
            self.forget_members(now, effects);
            self.begin_period(now, effects);
        }
    }

    fn next_deadline(&self) -> Instant {
        let mut next = self.next_period.min(self.next_news).min(self.next_verdict());
        next = next.min(self.next_reconnect).min(self.next_seed_poll);
        if self.must_broadcast {
            next = next.min(self.next_broadcast);
        }
        if self.first_unsent.is_some() {
            next = next.min(self.next_writes);
        }
        if let Some(joining) = &self.joining {
            next = next.min(joining.next_check);
        }
        if let Some(probe) = &self.probe {
            next = next.min(probe.deadline);
        }
        if let Phase::Leaving { until, .. } = self.phase {
            next = next.min(until).min(self.goodbye.next_attempt);
        }
        self.relays.iter().fold(next, |next, relay| next.min(relay.deadline))
    }

    /// The timeout of a direct probe, and of the indirect one after it: 30 % of a period each, scaled by this node's health score.
    pub(super) fn answer_time(&self) -> Duration {
        self.scaled_by_health(self.options.period * 3 / 10)
    }
}
