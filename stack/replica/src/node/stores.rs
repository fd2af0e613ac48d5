//! Decides whether a log, a snapshot and a state belong together, and prepares them for a protocol. All
//! functions block, and need no runtime.

use std::time::SystemTime;

use bytes::Bytes;
use synod_transport::ids::{ClusterId, LogIndex, NodeId, Position};
use synod_transport::log::{Entry, EntryKind};
use synod_transport::machine::Message as _;
use synod_transport::replication::RestoreError;
use synod_transport::rng::Rng;
use synod_transport::service::Service;
use synod_transport::store::{HardState, LogStore, LogSummary, SnapshotMeta, SnapshotStore};
use synod_transport::wire::Reader;

use super::roster::{Contact, Contacts, FIRST, Roster};
use super::stamp::{Cluster, Identity, Phase, StampedLog};
use crate::error::OpenError;
use crate::fencing::first_recovered_index;
use crate::internal::recovery::{Replay, save_state};
use crate::internal::steps;
use crate::internal::stores::IdleLog as _;
use crate::options::{Options, Start};

pub(crate) struct Stores<T, V> {
    pub(crate) log: StampedLog,
    pub(crate) snapshots: T,
    pub(crate) service: V,
}

/// Fails unless the protocol could restart as this member from this summary.
pub(super) type Trial<'a> = &'a dyn Fn(Identity, &LogSummary) -> Result<(), RestoreError>;

/// What the latest snapshot says about itself. All is zero without a snapshot.
#[derive(Default)]
struct Origin {
    at: Position,
    cluster: Cluster,
    /// The store of the member that has taken the snapshot.
    author: Option<u64>,
}

impl<T: SnapshotStore, V: Service> Stores<T, V> {
    /// Afterwards, the log has the identity of a member, or of a node that waits to become one.
    pub(super) fn open(
        (log, snapshots, service): (Box<dyn LogStore + Send>, T, V),
        options: &Options,
        rng: &mut Rng,
        trial: Trial<'_>,
    ) -> Result<Self, OpenError> {
        let (log, is_stamped) = StampedLog::open(log);
        let (summary, own) = (log.summary(), log.identity);
        let is_plain = !is_stamped && (summary.hard_state.is_some() || summary.last() > Position::ZERO);
        let mut stores = Self { log, snapshots, service };
        match &options.start {
            Start::Adopt(members) if is_plain || (own.cluster.is_adopted() && !stores.has_roster()?) => {
                stores.adopt(options, members, trial)?;
            }
            _ if is_plain => return invalid("the log has no identity; take it over with `Start::Adopt`"),
            Start::Recover(lost) => stores.begin_recovery(*lost, rng)?,
            Start::Create if own.is_member() => {
                return invalid("the stores already belong to a member; restart it with `Start::Join`");
            }
            _ if own.is_member() => {}
            _ => return stores.prepare_new(options, is_stamped, rng).map(|()| stores),
        }
        if stores.log.phase == Phase::Recovering {
            stores.finish_recovery(options)?;
        }
        stores.check(trial)?;
        stores.check_address(&options.address).map(|()| stores)
    }

    /// Makes a waiting node a member. A founder begins its log with the roster.
    pub(super) fn enrol(&mut self, identity: Identity, founders: Option<&Roster>) -> Result<(), OpenError> {
        let entry =
            |it: &Roster| Entry { position: FIRST, kind: EntryKind::Configuration, payload: it.to_bytes() };
        self.log.identity = identity;
        Ok(self.log.begin(Vec::from_iter(founders.map(entry)))?)
    }

    /// What the protocol restarts from.
    pub(super) fn resume(&mut self, adopted: Contacts) -> Result<LogSummary, OpenError> {
        let snapshot = self.snapshots.newest()?;
        let mut summary = self.log.resume(snapshot.as_ref())?;
        // The list stands for the configuration before the first roster, which can still be truncated.
        let first = summary.configurations.first().map(|(_, bytes)| decode(bytes.clone())).transpose()?;
        let has_base = snapshot.is_some_and(|it| it.configuration.is_some())
            || first.is_some_and(|(roster, _)| roster.cluster == Cluster::NONE);
        if !has_base && !adopted.is_empty() {
            summary.configurations.insert(0, (Position::ZERO, voters(Cluster::NONE, adopted)?.to_bytes()));
        }
        Ok(summary)
    }

    fn prepare_new(&mut self, options: &Options, is_stamped: bool, rng: &mut Rng) -> Result<(), OpenError> {
        let snapshot = self.origin()?;
        let needed = snapshot.at.index.max(self.service.applied());
        if needed > LogIndex::ZERO {
            return Err(OpenError::LogBehind { cluster: snapshot.cluster.id(), log: LogIndex::ZERO, needed });
        }
        if !is_stamped {
            self.log.identity.store = rng.next_u64();
        }
        match &options.start {
            // A founder may be in the first roster before it hears of that, so its id must survive a restart.
            Start::Bootstrap(founders) => {
                options.check_list(founders)?;
                Ok(self.log.begin(Vec::new())?)
            }
            Start::Create => Ok(self.log.begin(Vec::new())?),
            Start::Adopt(_) => invalid("the stores are empty; a node without data needs `Start::Join`"),
            _ => Ok(()),
        }
    }

    /// Fails unless a member's stores belong together. A state that is behind only needs a replay.
    fn check(&self, trial: Trial<'_>) -> Result<(), OpenError> {
        let (mut summary, own, snapshot) = (self.log.summary(), self.log.identity, self.origin()?);
        snapshot.require(own.cluster)?;
        if self.log.last_after(snapshot.at).is_none() {
            return Err(OpenError::SnapshotBehind {
                cluster: own.cluster.id(),
                snapshot: snapshot.at.index,
                purged: summary.base.index,
            });
        }
        // Only a received snapshot can be ahead of the log, and with it the state that was restored from it.
        let received = if snapshot.author == Some(own.store) { LogIndex::ZERO } else { snapshot.at.index };
        let (log, needed) = (summary.last().index, snapshot.at.index.max(self.service.applied()));
        if needed > log.max(received) {
            return Err(OpenError::LogBehind { cluster: own.cluster.id(), log, needed });
        }
        self.check_marker()?;
        summary.purge(snapshot.at);
        Ok(trial(own, &summary)?)
    }

    /// The only voter needs nobody's consent to move, so a copy of it would take over the other members.
    fn check_address(&self, address: &str) -> Result<(), OpenError> {
        let Some(Roster { members, contacts, .. }) = latest_roster(&self.log, &self.snapshots)? else {
            return Ok(());
        };
        let Identity { cluster, id, .. } = self.log.identity;
        let rules_others = steps::voters(&members) == [id] && members.ids().len() > 1;
        match contacts.get(&id).filter(|it| rules_others && it.address != address) {
            Some(listed) => invalid(format!(
                "the only voter is listed at {:?}; run it there, or recover {:?}",
                listed.address,
                cluster.id()
            )),
            None => Ok(()),
        }
    }

    /// Until a leader has logged the list, a later start can correct its addresses, but not its ids.
    fn adopt(
        &mut self,
        options: &Options,
        members: &[(NodeId, String)],
        trial: Trial<'_>,
    ) -> Result<(), OpenError> {
        let (before, identity) = (self.log.identity, options.adopted_identity(members)?);
        if before.is_member() && (before.id, before.store) != (identity.id, identity.store) {
            return invalid("the stores were adopted with other ids; use those again");
        }
        if let Some(Roster { members, .. }) = latest_roster(&self.log, &self.snapshots)?
            && !options.adopted().keys().eq(members.ids().ids())
        {
            return invalid(format!("the list must have the members that are stored: {members}"));
        }
        self.log.identity = identity;
        if !before.is_member() {
            self.save_missing_snapshot()?;
        }
        self.check(trial)?;
        Ok(self.log.write(Some(self.log.summary().hard_state.unwrap_or_default()), None)?)
    }

    /// A program with a durable state may have kept its snapshots in memory.
    fn save_missing_snapshot(&mut self) -> Result<(), OpenError> {
        let summary = self.log.summary();
        let is_missing = summary.base > Position::ZERO && self.snapshots.newest()?.is_none();
        if is_missing && (summary.base.index..=summary.last().index).contains(&self.service.applied()) {
            save_state(&self.log, &mut self.snapshots, &mut self.service)?;
        }
        Ok(())
    }

    /// Fails if the service is its own snapshot, and has lost commands.
    fn check_marker(&self) -> Result<(), OpenError> {
        let applied = self.service.applied();
        match self.snapshots.newest()?.and_then(|it| it.synced()).filter(|synced| applied < *synced) {
            Some(synced) => Err(OpenError::StateBehind { applied, synced }),
            None => Ok(()),
        }
    }

    /// Leaves the lost cluster. A recovery keeps all the data that it can, so it needs no complete log.
    fn begin_recovery(&mut self, lost: ClusterId, rng: &mut Rng) -> Result<(), OpenError> {
        let (own, snapshot, summary) = (self.log.identity, self.origin()?, self.log.summary());
        let named = Cluster(u64::try_from(lost.0).unwrap_or(u64::MAX));
        if own.is_member() && own.cluster.succeeds(named) {
            return Ok(());
        }
        let state = snapshot.at.index.max(self.service.applied());
        if state.max(summary.last().index) == LogIndex::ZERO {
            return invalid("the stores are empty, so there is nothing to recover");
        }
        let stored = if own.is_member() { own.cluster } else { snapshot.cluster };
        if stored != named {
            return invalid(match stored {
                Cluster::NONE => {
                    "the stores name no cluster; if no majority runs, recover cluster 0".to_owned()
                }
                _ => format!("the stores belong to {:?}, and not to {lost:?}", stored.id()),
            });
        }
        snapshot.require(stored)?;
        if state < summary.base.index {
            return Err(OpenError::SnapshotBehind {
                cluster: own.cluster.id(),
                snapshot: snapshot.at.index,
                purged: summary.base.index,
            });
        }
        self.check_marker()?;
        // There is no way back, so find out now whether the service can take snapshots.
        drop(self.service.snapshot()?);
        let (cluster, id) = (named.successor(rng.next_u64()), own.id.max(NodeId::new(1)));
        (self.log.identity, self.log.phase) =
            (Identity { cluster, store: rng.next_u64(), id }, Phase::Recovering);
        Ok(self.log.write(Some(HardState::default()), None)?)
    }

    /// The log continues above every index of the lost cluster, because indexes serve as fencing tokens.
    fn finish_recovery(&mut self, options: &Options) -> Result<(), OpenError> {
        let (Identity { cluster, store, id }, snapshot) = (self.log.identity, self.origin()?);
        if snapshot.cluster != Cluster::NONE && !cluster.succeeds(snapshot.cluster) {
            snapshot.require(cluster)?;
        }
        let now = SystemTime::UNIX_EPOCH.elapsed().ok().filter(|_| options.simulation_seed.is_none());
        let used = self.log.summary().last().index.max(snapshot.at.index).max(self.service.applied());
        let mut roster = voters(cluster, [(id, Contact { store, address: options.address.clone() })].into())?;
        if let Some(old) = latest_roster(&self.log, &self.snapshots)? {
            roster.members = roster.members.reserve_ids_below(old.members.next_id());
        }
        let first_index = |_| Ok::<_, OpenError>(first_recovered_index(used, now.unwrap_or_default()));
        let replay = Replay::of(&self.log, &self.snapshots, &mut self.service, first_index)?;
        self.log.phase = Phase::Normal;
        Ok(replay.install(&mut self.log, &mut self.snapshots, &roster)?)
    }

    /// Whether the stores have the members' addresses.
    fn has_roster(&self) -> Result<bool, OpenError> {
        Ok(latest_roster(&self.log, &self.snapshots)?.is_some_and(|it| it.cluster != Cluster::NONE))
    }

    fn origin(&self) -> Result<Origin, OpenError> {
        let SnapshotMeta { at, configuration, .. } = self.snapshots.newest()?.unwrap_or_default();
        let Some((_, bytes)) = configuration else { return Ok(Origin { at, ..Origin::default() }) };
        decode(bytes).map(|(roster, author)| Origin { at, cluster: roster.cluster, author })
    }
}

impl Origin {
    fn require(&self, cluster: Cluster) -> Result<(), OpenError> {
        let may_be_plain = self.at == Position::ZERO || cluster.is_adopted();
        match self.cluster == cluster || (self.cluster == Cluster::NONE && may_be_plain) {
            true => Ok(()),
            false => Err(OpenError::ForeignSnapshot(cluster.id())),
        }
    }
}

pub(super) fn latest_roster(
    log: &dyn LogStore,
    snapshots: &dyn SnapshotStore,
) -> Result<Option<Roster>, OpenError> {
    let latest = log.summary().with_snapshot(snapshots.newest()?.as_ref()).configurations.pop();
    latest.map(|(_, bytes)| decode(bytes).map(|(roster, _)| roster)).transpose()
}

/// A roster, and the author that follows it in a snapshot.
fn decode(bytes: Bytes) -> Result<(Roster, Option<u64>), OpenError> {
    let mut from = Reader::new(bytes);
    Ok((Roster::decode(&mut from).map_err(|_| RestoreError::Configuration)?, from.u64().ok()))
}

fn voters(cluster: Cluster, contacts: Contacts) -> Result<Roster, OpenError> {
    Roster::of_voters(cluster, contacts).or_else(|error| invalid(error.to_string()))
}

fn invalid<T>(why: impl Into<String>) -> Result<T, OpenError> {
    Err(OpenError::Options(why.into()))
}
