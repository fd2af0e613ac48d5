//! Clusters of either protocol on either driver. Nodes start only through the public call. On tokio, time is
//! virtual, and a seed repeats a run.

pub(crate) mod disk;
pub(crate) mod load;
pub(crate) mod node;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use synod_kit::wait::Wait;
use synod_paxos::log::MultiPaxos;
use synod_raft::Raft;
use synod_replica::{Authentication, CallError, OpenError, Options, Replica, RosterHistory, Start, blocking};
use synod_transport::ids::NodeId;
use synod_transport::replication::ReplicatedLog;
use synod_transport::rng::Rng;

use disk::{Disk, Image, Journal, number};
use node::{Network, Node, Port};

pub(crate) type Address = &'static str;
pub(crate) const ABC: [Address; 3] = ["a", "b", "c"];

/// Makes tests of scenarios, which are `async fn(&mut World)`, for both protocols and both drivers.
macro_rules! scenarios {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            #[test]
            fn on_tokio() {
                crate::common::with_both_protocols(false, super::$name);
            }

            #[synod_slow::slow]
            #[test]
            fn on_threads() {
                crate::common::with_both_protocols(true, super::$name);
            }
        }
    )*};
}
pub(crate) use scenarios;

pub(crate) fn with_both_protocols(is_blocking: bool, scenario: impl AsyncFnOnce(&mut World) + Copy) {
    for seed in 0..2 {
        run(seed, is_blocking, scenario);
    }
}

/// Odd seeds run Multi-Paxos.
pub(crate) fn run<T>(seed: u64, is_blocking: bool, scenario: impl AsyncFnOnce(&mut World) -> T) -> T {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(!is_blocking).build();
    let (network, disks, acknowledged, refused) = Default::default();
    let (is_paxos, rng) = (seed % 2 == 1, Rng::new(seed));
    let (written, tune) = (0, None);
    let mut world =
        World { is_paxos, is_blocking, rng, network, disks, acknowledged, refused, written, tune };
    runtime.unwrap().block_on(scenario(&mut world))
}

pub(crate) fn founders(list: &[Address]) -> Start {
    Start::Bootstrap(list.iter().map(|it| (*it).to_owned()).collect())
}

/// Creates a cluster that can grow.
pub(crate) fn first_start(list: &[Address]) -> Start {
    if list.len() == 1 { Start::Create } else { founders(list) }
}

/// Nodes have the secret `'a'`, unless a test tunes them.
pub(crate) fn secret(letter: char) -> Authentication {
    Authentication::secret(&letter.to_string().repeat(32)).unwrap()
}

#[track_caller]
pub(crate) fn assert_says<T: std::fmt::Debug>(outcome: Result<T, impl ToString>, text: &str) {
    let error = outcome.map_err(|error| error.to_string()).unwrap_err();
    assert!(error.contains(text), "{error}");
}

pub(crate) struct World {
    pub(crate) is_paxos: bool,
    pub(crate) is_blocking: bool,
    pub(crate) rng: Rng,
    network: Arc<Mutex<Network>>,
    pub(crate) disks: BTreeMap<Address, Disk>,
    /// Each acknowledged number, with the length of the journal that its reply has stated.
    pub(crate) acknowledged: Vec<(u64, u64)>,
    /// The numbers whose error has said that nothing was done.
    refused: Vec<u64>,
    pub(crate) written: u64,
    /// Has the last word on each node's options.
    pub(crate) tune: Option<fn(&mut Options)>,
}

impl World {
    /// The defaults, but with a snapshot every 8 commands, and in real time with shorter timeouts.
    pub(crate) fn options(&mut self, address: Address, start: Start) -> Options {
        let mut options = Options::new(address, start, secret('a'));
        (options.snapshot_after_commands, options.consensus.keep_entries) = (8, 2);
        if self.is_blocking {
            options.consensus.heartbeat_interval = Duration::from_millis(20);
            options.consensus.election_timeout = Duration::from_millis(400);
            options.timeout = Duration::from_secs(3);
        } else {
            let seed = self.rng.next_u64();
            (options.simulation_seed, options.fast_service) = (Some(seed), seed.is_multiple_of(2));
        }
        self.tune.inspect(|tune| tune(&mut options));
        options
    }

    pub(crate) async fn open(&mut self, address: Address, start: Start) -> Result<Node, OpenError> {
        let options = self.options(address, start);
        match self.is_paxos {
            true => self.open_with::<MultiPaxos<_>>(address, options).await,
            false => self.open_with::<Raft<_>>(address, options).await,
        }
    }

    /// Unlike [`open`](Self::open), this keeps the default settings for snapshots.
    pub(crate) async fn open_with_defaults(&mut self, address: Address, start: Start) {
        let mut options = Options::new(address, start, secret('a'));
        options.simulation_seed = Some(self.rng.next_u64());
        match self.is_paxos {
            true => self.open_with::<MultiPaxos<_>>(address, options).await.unwrap(),
            false => self.open_with::<Raft<_>>(address, options).await.unwrap(),
        };
    }

    pub(crate) async fn open_with<L: ReplicatedLog<RosterHistory> + Send + 'static>(
        &mut self,
        address: Address,
        options: Options,
    ) -> Result<Node, OpenError> {
        self.crash(address);
        let ((log, snapshots, service), start) = (self.disks[address].open(), self.rng.next_u64());
        self.network().opening = Some(start);
        let port = Port { network: Arc::downgrade(&self.network), address, start };
        let node = if self.is_blocking {
            let send = move |to: String, request, _| port.send_blocking(&to, request);
            Node::Blocking(
                blocking::Replica::open(L::restore, log, snapshots, service, send, options)?.into(),
            )
        } else {
            let send = move |to, request| port.clone().send(to, request);
            Node::Tokio(Replica::open(L::restore, log, snapshots, service, send, options).await?)
        };
        self.network().opening = None;
        self.network().nodes.insert(address, (start, node.clone()));
        Ok(node)
    }

    /// Takes the network and the disk from a node, and returns what is durable.
    pub(crate) fn crash(&mut self, address: Address) -> Image {
        self.network().nodes.remove(address);
        let image = self.disks.entry(address).or_default().image().clone();
        self.disks.insert(address, Disk::with(image.clone()));
        image
    }

    pub(crate) async fn open_on(
        &mut self,
        address: Address,
        image: Image,
        start: Start,
    ) -> Result<Node, OpenError> {
        self.disks.insert(address, Disk::with(image));
        self.open(address, start).await
    }

    pub(crate) async fn bootstrap(&mut self, list: &[Address]) {
        for address in list {
            self.open(address, first_start(list)).await.unwrap();
        }
        self.leader(list).await;
    }

    /// Makes an empty node a voter.
    pub(crate) async fn grow(&mut self, via: Address, address: Address) {
        self.open_on(address, Image::default(), Start::Join).await.unwrap();
        self.enrol(via, address).await;
    }

    pub(crate) async fn enrol(&self, via: Address, address: Address) {
        let id = self.insist(via, async |node| node.add(address).await).await;
        self.insist(via, async |node| node.promote(id).await).await;
    }

    /// Repeats a call whose timeout has passed.
    pub(crate) async fn insist<T>(
        &self,
        via: Address,
        call: impl AsyncFn(Node) -> Result<T, CallError>,
    ) -> T {
        let mut errors = Vec::new();
        while errors.len() < 5 {
            match call(self.node(via)).await {
                Ok(reply) => return reply,
                Err(error) => errors.push(error),
            }
        }
        panic!("{via}: {errors:?} in {:#?}", self.network().nodes)
    }

    pub(crate) async fn try_write(&mut self, via: Address) -> Result<(), CallError> {
        self.written += 1;
        let outcome = self.node(via).propose(self.written.to_le_bytes().to_vec()).await;
        match &outcome {
            Ok(reply) => self.acknowledged.push((self.written, number(reply))),
            Err(CallError::Unknown(_)) => {}
            Err(_) => self.refused.push(self.written),
        }
        outcome.map(drop)
    }

    /// Goes on until this many writes are acknowledged.
    pub(crate) async fn write(&mut self, via: Address, count: usize) {
        let (goal, mut errors) = (self.acknowledged.len() + count, Vec::new());
        while self.acknowledged.len() < goal {
            errors.extend(self.try_write(via).await.err());
            assert!(errors.len() < 10, "{via}: {errors:?} in {:#?}", self.network().nodes);
        }
    }

    /// Each of these nodes has every acknowledged write in its place, no refused one, and none twice.
    pub(crate) async fn verify(&self, addresses: &[Address]) {
        for address in addresses {
            self.verify_journal(&self.insist(address, async |node| node.read(Journal::numbers).await).await);
        }
    }

    pub(crate) fn verify_journal(&self, journal: &[u64]) {
        for (number, len) in &self.acknowledged {
            assert_eq!(journal.get(usize::try_from(len - 1).unwrap()), Some(number), "{journal:?}");
        }
        assert_eq!(BTreeSet::from_iter(journal).len(), journal.len(), "{journal:?}");
        assert!(self.refused.iter().all(|it| !journal.contains(it)), "{:?} in {journal:?}", self.refused);
    }

    /// Waits until these nodes agree on one of them.
    pub(crate) async fn leader(&self, among: &[Address]) -> Address {
        let leads = |id: NodeId| among.iter().all(|it| self.node(it).status().leader == Some(id));
        self.until(|| among.iter().copied().find(|it| self.node(it).status().id.is_some_and(leads))).await
    }

    pub(crate) async fn until_problem(&self, address: Address, text: &str) {
        self.until(|| self.node(address).status().problem.filter(|it| it.contains(text))).await;
    }

    pub(crate) async fn until<T>(&self, found: impl Fn() -> Option<T>) -> T {
        let attempt = async || found().ok_or_else(|| std::io::Error::other("not yet").into());
        let found =
            Wait::DEFAULT.every(Duration::from_millis(50)).eventually_async("a status", attempt).await;
        found.unwrap_or_else(|error| panic!("{error} in {:#?}", self.network().nodes))
    }

    pub(crate) fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        from[usize::try_from(self.rng.below(from.len() as u64)).unwrap()].clone()
    }

    pub(crate) fn node(&self, address: Address) -> Node {
        self.network().nodes[address].1.clone()
    }

    pub(crate) fn id(&self, address: Address) -> NodeId {
        self.node(address).status().id.unwrap()
    }

    pub(crate) fn network(&self) -> MutexGuard<'_, Network> {
        self.network.lock().unwrap()
    }
}

/// The two nodes of [`ABC`] besides this one.
pub(crate) fn others(address: Address) -> [Address; 2] {
    Vec::from_iter(ABC.into_iter().filter(|it| *it != address)).try_into().unwrap()
}
