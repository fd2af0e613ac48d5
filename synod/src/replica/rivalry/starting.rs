//! Keeps a node from starting until its rival is known to be lost.
//!
//! The rival of a restored or recovered node is the old cluster. A backup may be outdated, so the node also counts its list for `bootstrap`
//! as a set of voters, and stores the members that old nodes report. The rival of a node that has stopped is the cluster that stopped it.
//!
//! A sole member needs nobody's vote, so one backup on three hosts could give three clusters. Such a node therefore announces that it is
//! about to start, and then asks its peers twice more: see `synod/spec/BootstrapRestore.tla`.

use std::collections::BTreeSet;
use std::io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, NotConnected, UnexpectedEof};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_tcp::split_addresses;
use synod_transport::ids::ClusterId;
use synod_transport::store::StoreError;
use tokio::time::{Instant, sleep};

use super::inbox::{Inbox, LISTENING};
use super::{calling, claims, described, is_named_apart, presumed_name, replaces};
use crate::address::{includes, is_same, resolve_all};
use crate::base::error::StartError;
use crate::base::message::rivalry::{Hosts, Side};
use crate::net::rpc::{Beacon, Contender, Description, Probe, Request, Response, Target, Unsent};
use crate::replica::group::launch::BoundNode;
use crate::replica::safeguards::beacon;
use crate::replica::safeguards::peers::StoredPeers;
use crate::storage::directory::Directory;
use crate::storage::record::{RivalryRecord, Stop};
use crate::storage::recovery::{are_related, is_recovered};

/// The pause between two rounds.
const PAUSE: Duration = Duration::from_millis(100);
/// For how long a restart waits for a peer that closes connections. A starting node closes them while it opens its stores.
const STARTING_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that is still waiting after this time logs a warning, and repeats it at six times this interval.
const WARNING_DELAY: Duration = Duration::from_secs(2);

enum Answer {
    Running(Side),
    Starting(Box<Description>),
    Silent(Unsent),
}

/// Each host that was asked, with its answer.
type Round = Vec<(String, Answer)>;

struct Wait {
    /// What this node will say once it runs.
    own: Side,
    store: u64,
    stored: RivalryRecord,
    /// The list for `bootstrap`, if the node is a sole member.
    list: Vec<String>,
    /// The seeds of `Start::Join`, at a sole member's first start.
    seeds: Vec<String>,
    is_first_start: bool,
    is_sole_member: bool,
    /// Whether only a rival that was heard counts, as etcd's procedures require.
    starts_unheard: bool,
    /// The peers whose last answer said that they were about to start.
    contenders: Vec<String>,
    /// A cluster that works without a member at this address. Its other nodes may have missed the removal.
    has_moved_on: Option<ClusterId>,
    begun: Instant,
}

/// Returns once the node may start. `report` gets what the node is waiting for.
pub(crate) async fn await_facts(
    bound: &BoundNode,
    inbox: &Inbox,
    (mut directory, seeds): (Directory, Vec<String>),
    report: impl Fn(&str),
) -> Result<Directory, StartError> {
    let (own, list) = ((bound.host(), bound.options.cluster_name.clone()), bound.list.clone());
    let starts_unheard = bound.starts_like_etcd;
    let load =
        move || Wait::load(&mut directory, own, (list, seeds), starts_unheard).map(|it| (directory, it));
    let (mut directory, wait) = bound.environment.blocking(load).await?;
    let Some(mut wait) = wait else { return Ok(directory) };
    inbox.lock().is_restored = wait.is_first_start;
    inbox.lock().contender = (wait.is_sole_member && !wait.is_first_start).then_some(Contender::Restarting);
    let (mut clear_rounds, mut warn_at) = (0, Instant::now() + WARNING_DELAY);
    while clear_rounds < 2 {
        let has_listened = wait.begun.elapsed() >= LISTENING;
        let mut declarations = Vec::new();
        if has_listened {
            declarations = inbox.lock().declarations.replace(Vec::new()).unwrap_or_default();
            declarations.retain(|it| !it.is_closed());
        }
        let (before, round) = (wait.stored.clone(), wait.ask_all(bound, inbox).await);
        let (working, gives_up) = wait.learn(&round).unzip();
        if !declarations.is_empty() && working.is_none() {
            wait.declare_lost();
        }
        if wait.stored != before {
            directory = save(bound, directory, wait.stored.clone()).await?;
        }
        if let Some(peer) = working.clone().filter(|_| gives_up == Some(true)) {
            return Err(StartError::OtherCluster(peer));
        }
        for declaration in declarations {
            // The operator may have given up.
            drop(declaration.send(answer_declaration(working.as_deref())));
            sleep(PAUSE).await;
        }
        let is_listening = wait.is_first_start && !has_listened && bound.options.address.port() != 0;
        let obstacle = wait.missing_fact(&round, working.as_deref()).or_else(|| {
            is_listening.then(|| "listening for a cluster that has a member at this address".to_owned())
        });
        let Some(step) =
            obstacle.inspect(|_| inbox.lock().contender = None).or_else(|| wait.contend(&round, inbox))
        else {
            clear_rounds += 1;
            continue;
        };
        clear_rounds = 0;
        report(&step);
        if Instant::now() >= warn_at {
            warn_at = Instant::now() + WARNING_DELAY * 6;
            tracing::warn!("{step}");
        }
        sleep(PAUSE).await;
    }
    // A trial keeps its rival, because it may later be given the address or the name of a member.
    let rival = wait.stored.rival.clone().filter(|_| wait.rival().is_none() && wait.is_sole_member);
    save(bound, directory, RivalryRecord { rival, ..wait.stored }).await
}

/// Fails if a cluster misses a member at the address of this empty node, which was told to create a cluster.
pub(crate) async fn require_unclaimed(bound: &BoundNode, inbox: &Inbox) -> Result<(), StartError> {
    // The system has chosen the port, so no operator has listed it.
    if bound.options.address.port() == 0 {
        return Ok(());
    }
    sleep(beacon::QUIET).await;
    let hosts = Hosts { cluster_name: bound.options.cluster_name.clone(), ..Hosts::default() };
    let own = Side { hosts, running: vec![bound.host()], ..Side::default() };
    let round = ask_callers(bound, inbox.beacons(), own.hosts.cluster_name.clone()).await;
    match round.into_iter().find(|(_, it)| matches!(it, Answer::Running(other) if claims(other, &own))) {
        None => Ok(()),
        Some((peer, _)) => Err(StartError::Refused(format!(
            "this node was told to create a cluster, but the cluster of {peer} has a member at {}. To replace that \
             member, join through {peer}. To create another cluster, give it another `cluster_name`",
            bound.host()
        ))),
    }
}

impl Wait {
    /// `None` if the node has no rival to look for. This blocks.
    fn load(
        directory: &mut Directory,
        (host, name): (String, Option<String>),
        (list, seeds): (Vec<String>, Vec<String>),
        starts_unheard: bool,
    ) -> Result<Option<Self>, StartError> {
        let Some(identity) = directory.record.node_identity else { return Ok(None) };
        // A cluster that has shrunk to one node may still list former hosts, whatever those run today.
        let has_founders = directory.record.initial_cluster()?.is_some_and(|it| it.founders.len() > 1);
        let is_sole_member = !has_founders && directory.alone_since()?.is_some();
        let restored_at = directory.restoration()?.map_or(0, |it| it.index);
        let is_first_start =
            StoredPeers::load(&directory.record)?.is_none() && (is_sole_member || restored_at > 0);
        let stored = directory.record.rivalry()?;
        if !is_sole_member && !is_first_start && !stored.has_stopped() {
            return Ok(None);
        }
        let name = name.clone().filter(|it| !it.is_empty()).or(directory.record.name_cluster(None)?).or(name);
        let (hosts, declared_lost) =
            (Hosts::of_voters(identity.cluster, name, vec![host.clone()]), stored.declared_lost);
        Ok(Some(Self {
            own: Side {
                hosts,
                running: vec![host],
                works: true,
                restored_at,
                declared_lost,
                ..Side::default()
            },
            store: directory.record.store().0,
            stored,
            list: if is_sole_member { list } else { Vec::new() },
            seeds: if is_sole_member && is_first_start { split_addresses(seeds) } else { Vec::new() },
            is_first_start,
            is_sole_member,
            starts_unheard,
            contenders: Vec::new(),
            has_moved_on: None,
            begun: Instant::now(),
        }))
    }

    fn is_own(&self, host: &str) -> bool {
        includes(&self.own.running, host)
    }

    /// Whether the operator has named this node apart from its rival.
    fn is_trial(&self) -> bool {
        self.stored.rival.as_ref().is_some_and(|it| is_named_apart(&self.own.hosts, it))
    }

    fn has_stopped(&self) -> bool {
        self.stored.has_stopped() && !(self.is_sole_member && self.is_trial())
    }

    /// The stored rival, if this node has stopped for it, or would take the place of one of its members.
    fn rival(&self) -> Option<&Hosts> {
        let is_taken = |host: &String| self.is_own(host) || includes(&self.list, host);
        let is_replaced = |it: &Hosts| it.members.iter().any(is_taken) && !self.is_trial();
        self.stored.rival.as_ref().filter(|it| self.has_stopped() || is_replaced(it))
    }

    /// Whether the node is restored or recovered, and has no fact yet.
    fn is_undecided(&self) -> bool {
        self.stored.declared_lost.is_none() && (self.is_first_start || self.rival().is_some())
    }

    /// Asks the callers, the listed peers and the members of the rival.
    async fn ask_all(&self, bound: &BoundNode, inbox: &Inbox) -> Round {
        let is_restored = self.is_first_start || self.own.restored_at > 0;
        let presumed_name =
            presumed_name(self.stored.rival.as_ref(), self.own.hosts.cluster_name.clone(), is_restored);
        let (beacons, mut peers) = (inbox.beacons(), Vec::new());
        let has_called =
            |peer: &str| beacons.iter().any(|it| sender(bound, it).is_some_and(|it| is_same(it, peer)));
        for peer in
            self.list.iter().chain(&self.seeds).chain(self.rival().into_iter().flat_map(|it| &it.members))
        {
            if !bound.is_at(peer) && !includes(&peers, peer) && !has_called(peer) {
                peers.push(peer.clone());
            }
        }
        let asked = join_all(peers.into_iter().map(|peer| ask_with_records(bound, peer)));
        let (callers, asked) = tokio::join!(biased; ask_callers(bound, beacons, presumed_name), asked);
        callers.into_iter().chain(asked.into_iter().flatten()).collect()
    }

    /// Stores what the round shows about the rival. Returns a peer on which it works, and whether this node must give up.
    fn learn(&mut self, round: &Round) -> Option<(String, bool)> {
        let mut working = None;
        for (peer, answer) in round {
            let Answer::Running(other) = answer else { continue };
            let (cluster, own) = (other.hosts.cluster(), self.own.hosts.cluster());
            if cluster == own || self.own.declared_lost.is_some() && replaces(&self.own, other) {
                continue;
            }
            // Format version 7 has stored no id.
            let is_known = |it: &Hosts| it.cluster() == cluster || it.cluster().0 == 0 && it.has(peer);
            let is_known = self.stored.rival.as_ref().is_some_and(is_known);
            // A restored node also calls the hosts in its list, which needn't be its members.
            if other.restored_at == u64::MAX && !is_known && !self.is_undecided() {
                continue;
            }
            let is_claimed = (self.is_sole_member || self.is_first_start) && claims(other, &self.own);
            // This node has no writes to lose yet, and its settings say that the peer belongs to its cluster.
            let is_listed =
                self.is_first_start && (includes(&self.list, peer) || includes(&self.seeds, peer));
            let is_copy = self.is_sole_member && !is_known && is_copy(&other.hosts, &self.own.hosts);
            let may_wait = self.is_undecided() && !self.has_stopped();
            if !other.works {
                let is_stranger =
                    is_named_apart(&self.own.hosts, &other.hosts) || self.has_moved_on == Some(cluster);
                if may_wait && (is_claimed || is_listed) && !is_stranger {
                    self.stored.rival.get_or_insert_default().merge(other.hosts.clone());
                    self.stored.is_heard = true;
                }
                continue;
            }
            let stops = if is_claimed { !may_wait } else { is_copy } || is_known && self.has_stopped();
            if stops || is_claimed || is_listed {
                working = Some((peer.clone(), stops || !is_claimed));
            }
            if stops || is_claimed || is_known {
                self.has_moved_on = (!is_claimed).then_some(cluster);
                // A node that works has the current members, but only its own answer says which of them vote.
                let mut rival =
                    self.stored.rival.take().filter(|_| other.running.is_empty()).unwrap_or_default();
                rival.merge(other.hosts.clone());
                (self.stored.rival, self.stored.is_heard) = (Some(rival), true);
            }
            if stops && self.stored.stop.is_none_or(|it| it.cluster != other.hosts.cluster) {
                self.stored.stop = Some(Stop { cluster: other.hosts.cluster, discarded_at: u64::MAX });
            }
        }
        working
    }

    fn declare_lost(&mut self) {
        let lost = self.stored.rival.take().unwrap_or_default().cluster;
        tracing::warn!("an operator has declared the cluster {:x} lost", u128::from_be_bytes(lost));
        (self.stored.declared_lost, self.own.declared_lost) = (Some(lost), Some(lost));
        self.stored.stop = self.stored.stop.map(|it| Stop { discarded_at: 0, ..it });
        self.contenders.clear();
    }

    /// Why the rival may still have a quorum, and how to go on.
    fn missing_fact(&self, round: &Round, working: Option<&str>) -> Option<String> {
        if let Some(peer) = working {
            return Some(format!(
                "this node waits, because it would replace a member of a working cluster, which runs on {peer}. To \
                 keep that cluster, move this node's data directory away, and start it empty. To replace that cluster \
                 and lose its later writes, stop its nodes, move their data directories away, and start them empty"
            ));
        }
        let rival =
            self.rival().filter(|_| !self.starts_unheard || self.stored.is_heard || self.has_stopped());
        let mut hosts = rival.cloned().unwrap_or_default();
        let is_listed = self.list.iter().any(|it| self.is_own(it)) && self.own.restored_at > 0;
        if is_listed && self.is_first_start && self.is_undecided() && !self.is_trial() && !self.starts_unheard
        {
            hosts.merge(Hosts::of_voters(ClusterId(0), None, self.list.clone()));
        }
        // Stale DNS records can lead several names to one node, which counts once.
        let mut stores = BTreeSet::from([self.store]);
        let mut is_new =
            |it: &Answer| if let Answer::Starting(it) = it { stores.insert(it.store) } else { true };
        let gone =
            round.iter().filter(|(peer, answer)| hosts.has(peer) && self.is_gone(answer) && is_new(answer));
        let gone = Vec::from_iter(gone.map(|it| it.0.clone()));
        let is_gone = |host: &str| self.is_own(host) || includes(&gone, host);
        let missing = Vec::from_iter(hosts.members.iter().map(String::as_str).filter(|it| !is_gone(it)));
        (!hosts.is_lost(is_gone)).then(|| {
            format!(
                "this node waits, because another cluster may still have a quorum on {}. To replace that cluster, \
                 start those nodes with empty data directories. {}",
                missing.join(", "),
                self.how_to_declare()
            )
        })
    }

    fn how_to_declare(&self) -> String {
        format!("If those hosts are gone for good, run `synodctl declare-lost {}`", self.own.running.join(""))
    }

    /// Whether a host that answers like this can't vote in the rival.
    fn is_gone(&self, answer: &Answer) -> bool {
        let own = self.own.hosts.cluster;
        match answer {
            Answer::Running(other) => other.hosts.cluster == own,
            Answer::Starting(it) => {
                it.is_restored || it.stored_cluster.is_some_and(|it| it == [0; 16] || it == own)
            }
            Answer::Silent(_) => false,
        }
    }

    /// Announces that this sole member is about to start. Returns why it can't yet. Of several contenders, the lowest in rank starts.
    fn contend(&mut self, round: &Round, inbox: &Inbox) -> Option<String> {
        if !self.is_sole_member {
            return None;
        }
        let own = if self.is_first_start { Contender::Restored } else { Contender::Restarting };
        let (mut obstacles, mut gives_way) = (Vec::new(), false);
        for (peer, answer) in round {
            let was_contender = includes(&self.contenders, peer);
            match answer {
                Answer::Silent(unsent) if was_contender || self.may_hide_copy(peer, unsent) => {
                    gives_way |= was_contender;
                    obstacles.push(unsent.why.clone());
                }
                Answer::Starting(it) if it.store != self.store && it.contender.is_some() => {
                    gives_way |= (it.contender, it.store) < (Some(own), self.store);
                    self.contenders.extend((!was_contender).then(|| peer.clone()));
                    obstacles.push(format!("{peer} is about to start a cluster too"));
                }
                _ => self.contenders.retain(|it| it != peer),
            }
        }
        let is_announced =
            std::mem::replace(&mut inbox.lock().contender, (!gives_way).then_some(own)).is_some();
        let state = "this node waits until it knows that no peer runs another restored copy";
        match obstacles.is_empty() {
            // A round counts only if it began after the announcement.
            true => (!is_announced && !round.is_empty()).then(|| state.to_owned()),
            false => Some(format!("{state}: {}. {}", obstacles.join("; "), self.how_to_declare())),
        }
    }

    /// A peer that refuses the connection will see this node when it starts. A restart doesn't depend on hosts that its cluster doesn't need.
    fn may_hide_copy(&self, peer: &str, unsent: &Unsent) -> bool {
        let is_required = self.is_first_start && self.is_undecided() && includes(&self.list, peer);
        match unsent.kind {
            ConnectionRefused => false,
            BrokenPipe | ConnectionReset | NotConnected | UnexpectedEof => {
                is_required || self.begun.elapsed() < STARTING_TIMEOUT
            }
            _ => is_required,
        }
    }
}

/// Whether the other cluster comes from another restore or recovery of the same data.
fn is_copy(other: &Hosts, own: &Hosts) -> bool {
    is_recovered(other.cluster())
        && are_related(other.cluster(), own.cluster())
        && !is_named_apart(own, other)
}

fn answer_declaration(working: Option<&str>) -> Response {
    match working {
        Some(peer) => Response::Refused(format!("that cluster still works on {peer}; stop its nodes first")),
        None => Response::Done(Bytes::new()),
    }
}

/// A node must also start on a full disk.
async fn save(
    bound: &BoundNode,
    mut directory: Directory,
    stored: RivalryRecord,
) -> Result<Directory, StartError> {
    let save = move || {
        match directory.record.set_rivalry(&stored) {
            Err(StoreError::Full) => {
                tracing::warn!("no space to record what this node knows about other clusters");
            }
            done => done?,
        }
        Ok(directory)
    };
    bound.environment.blocking(save).await
}

/// `None` if a stale DNS record has led the beacon here.
fn sender<'a>(bound: &BoundNode, beacon: &'a Beacon) -> Option<&'a String> {
    beacon.others.first().filter(|_| is_same(&beacon.member, &bound.host()))
}

async fn ask_callers(bound: &BoundNode, beacons: Vec<Beacon>, presumed_name: Option<String>) -> Round {
    let ask_caller = async |beacon: Beacon| {
        let peer = sender(bound, &beacon)?.clone();
        Some(match ask(bound, Target::parse(&peer).ok()?).await {
            Answer::Silent(_) => (peer, Answer::Running(calling(&beacon, presumed_name.clone()))),
            answer => (peer, answer),
        })
    };
    join_all(beacons.into_iter().map(ask_caller)).await.into_iter().flatten().collect()
}

/// Asks a peer, and also each of its DNS records, because one name may stand for all nodes. A malformed seed leads to no node.
async fn ask_with_records(bound: &BoundNode, peer: String) -> Round {
    let Ok(target) = Target::parse(&peer) else { return Round::new() };
    let records = resolve_all(&*bound.endpoint.ports().network, &peer).await;
    let records = records.ok().filter(|it| it.len() > 1).unwrap_or_default();
    let targets = [target].into_iter().chain(records.into_iter().map(Target::Address));
    let mut answers = join_all(targets.map(|it| ask(bound, it))).await;
    if answers.iter().any(|it| !matches!(it, Answer::Silent(_))) {
        answers.retain(|it| !matches!(it, Answer::Silent(_)));
    }
    answers.into_iter().map(|it| (peer.clone(), it)).collect()
}

async fn ask(bound: &BoundNode, target: Target) -> Answer {
    let mut probe = Probe::new(&bound.endpoint.ports().network, target);
    match probe.ask(Request::DESCRIBE).await {
        Ok(it) => described(&probe, &it).map_or_else(|| Answer::Starting(Box::new(it)), Answer::Running),
        Err(unsent) => Answer::Silent(unsent),
    }
}
