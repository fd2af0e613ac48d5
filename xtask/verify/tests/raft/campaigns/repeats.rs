//! Repeated messages don't multiply in Raft, in gossip, or between the holders and the grantor of leases.

use std::time::Duration;

use synod_lease::holder::{self, Holder, Reading, State};
use synod_membership::gossip::{self, Gossip};
use synod_sim::history::Request;
use synod_sim::invariants::BoundedMessages;
use synod_sim::load::Load;
use synod_sim::options::Options;
use synod_sim::simulation::{Factory, Simulation};
use synod_transport::ids::NodeId;
use synod_transport::machine::{Effects, Fatal, Input, Machine, Message};
use synod_transport::net::Class;
use synod_transport::rng::Rng;
use synod_transport::time::Instant;
use synod_transport::wire::{Reader, WireError, Writer};
use synod_verify::raft::{REPEATS, repeats, simulate};

#[test]
fn raft_bounds_its_messages() {
    let mut snapshots = 0;
    for seed in 0..60 {
        let (outcome, _) = simulate(seed, REPEATS, None);
        assert_eq!(outcome.violation, None);
        snapshots += outcome.counts.get("snapshots-received").unwrap_or(&0);
    }
    assert!(snapshots > 0);
}

#[test]
fn gossip_bounds_its_messages() {
    for seed in 0..40 {
        let start: Factory<Gossip> = Box::new(|id, incarnation, _, _| {
            let address = ([10, 0, 0, u8::try_from(id.get()).unwrap()], 7000).into();
            let mut options = gossip::Options::new(id, Duration::from_millis(incarnation.get()), address);
            (options.seeds, options.period) = (vec![NodeId::new(1)], Duration::from_millis(200));
            Ok(Gossip::new(options))
        });
        let set = |operation: u64| {
            let (key, value) = (format!("key {}", operation % 5).into(), operation.to_string().into());
            gossip::Command::Set { key, value }
        };
        let options = Options { nodes: 8, clients: (0, 1), ..repeats::options(seed) };
        assert_eq!(violation(seed, &options, start, Some(set)), None);
    }
}

#[test]
fn holders_of_leases_bound_their_messages() {
    let run = |seed, answers_answers| {
        let start: Factory<Leases> =
            Box::new(move |id, _, _, _| Ok(Leases { id, holder: None, answers_answers }));
        violation(seed, &Options { clients: (0, 0), ..repeats::options(seed) }, start, None)
    };
    (0..40).for_each(|seed| assert_eq!(run(seed, false), None));
    assert!(run(1, true).is_some_and(|found| found.starts_with("bounded-messages")));
}

/// Runs any protocol on a network that repeats messages.
fn violation<M: Machine + 'static>(
    seed: u64,
    options: &Options,
    start: Factory<M>,
    command: Option<fn(u64) -> M::Command>,
) -> Option<String> {
    let mut simulation =
        repeats::repeating(Simulation::with_load(seed, options, start, Box::new(Commands(command))));
    let outcome = synod_sim::run(&mut simulation, &mut [Box::new(BoundedMessages::default())]);
    assert!(outcome.messages > 0);
    outcome.violation.map(|violation| violation.to_string())
}

/// Clients that send commands. Other simulations check that these protocols recover.
struct Commands<M: Machine>(Option<fn(u64) -> M::Command>);

impl<M: Machine> Load<M> for Commands<M> {
    fn request(&mut self, _: &mut Rng) -> Request {
        Request::Command
    }

    fn command(&mut self, _: NodeId, operation: u64) -> Option<M::Command> {
        self.0.map(|command| command(operation))
    }

    fn recovered(&mut self, _: &Simulation<M>, _: &mut Vec<(NodeId, Request)>) -> Result<(), String> {
        Ok(())
    }
}

const GRANTOR: NodeId = NodeId::new(1);
const TTL: Duration = Duration::from_millis(600);

/// `synod-lease` has no messages of its own. Here, the grantor confirms every renewal, and the other nodes send one whenever it is due.
struct Leases {
    id: NodeId,
    holder: Option<Holder>,
    /// A mistake: the next renewal follows each answer at once.
    answers_answers: bool,
}

/// A renewal or its answer, with the time at which the renewal was sent.
#[derive(Clone, Debug)]
struct Renewal(Instant);

impl Message for Renewal {
    fn class(&self) -> Class {
        Class::Control
    }

    fn encode(&self, out: &mut Writer) {
        out.u64(self.0.as_nanos());
    }

    fn decode(from: &mut Reader) -> Result<Self, WireError> {
        from.u64().map(Instant::from_nanos).map(Self)
    }
}

impl Machine for Leases {
    type Message = Renewal;
    type Command = ();
    type News = std::convert::Infallible;

    fn id(&self) -> NodeId {
        self.id
    }

    fn step(
        &mut self,
        now: Instant,
        input: Input<'_, Renewal, ()>,
        out: &mut Effects<Renewal>,
    ) -> Result<(), Fatal> {
        let reading = |time| Reading { raw: time, uptime: time };
        if self.id == GRANTOR {
            if let Input::Message { from, message, .. } = input {
                out.send(from, message);
            }
            out.wake_at = Instant::MAX;
            return Ok(());
        }
        self.holder.take_if(|holder| holder.state(reading(now)) == State::Lost);
        let holder =
            self.holder.get_or_insert_with(|| Holder::new(reading(now), TTL, holder::Options::default()));
        let mut is_due = holder.due_in(reading(now)).is_zero();
        if let Input::Message { message: Renewal(sent), .. } = input {
            holder.renewed(reading(sent.min(now)), reading(now), TTL);
            is_due = self.answers_answers || holder.due_in(reading(now)).is_zero();
        }
        if is_due {
            holder.sent(reading(now));
            out.send(GRANTOR, Renewal(now));
        }
        out.wake_at = now.plus(holder.due_in(reading(now)).min(TTL));
        Ok(())
    }
}
