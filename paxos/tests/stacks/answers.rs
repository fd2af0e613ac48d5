//! The answers to changes and transfers when the leader is replaced, in virtual time.

use std::time::Duration;

use bytes::Bytes;
use synod_membership::configuration::{Change, History, Request};
use synod_paxos::log::MultiPaxos;
use synod_transport::host::Host;
use synod_transport::ids::{LogIndex, Position, Tag};
use synod_transport::machine::{Event, Refusal, Role};
use synod_transport::replication::{Command, Config, News, ReplicatedLog};
use synod_transport::store::{LogStore, LogSummary, MemLogStore, SnapshotMeta};
use synod_transport::time::Instant;

use super::common::{Protocol, history, set_voters};
use crate::machines::{Machines, World, id};

const TAG: Tag = Tag::new(7);

with_both_protocols!(
    a_change_that_replaces_the_leader_is_confirmed_once_it_is_complete,
    a_former_leader_that_hears_nothing_more_gives_up,
    an_uncommitted_change_is_unknown_as_soon_as_the_leader_steps_down,
    a_change_that_commits_during_a_transfer_is_confirmed,
    a_transfer_that_times_out_is_busy,
    a_leader_resigns_to_the_next_live_voter,
    a_leader_steps_down_only_for_a_snapshot_that_replaces_its_log,
);

fn a_change_that_replaces_the_leader_is_confirmed_once_it_is_complete<L: Protocol>() {
    let mut cluster = changing::<L>(set_voters(&[2, 3]));
    run_until(&mut cluster, |it| !answers(it).is_empty());
    let former = cluster.hosts[0].machine();
    assert_eq!(answers(&cluster), [Ok(News::Changed)]);
    assert!(former.is_learner() && former.is_idle() && former.history().latest().0.index <= former.commit());
}

fn a_former_leader_that_hears_nothing_more_gives_up<L: Protocol>() {
    let mut cluster = changing::<L>(set_voters(&[2, 3]));
    run_until(&mut cluster, |it| it.hosts[0].machine().role() != Role::Leader);
    assert!(!cluster.hosts[0].machine().is_idle());
    cluster.down.extend(1..4);
    cluster.run(Duration::from_secs(6)).unwrap();
    assert_eq!(answers(&cluster), [Err(Refusal::Unknown)]);
    assert!(cluster.hosts[0].machine().is_idle());
}

fn an_uncommitted_change_is_unknown_as_soon_as_the_leader_steps_down<L: Protocol>() {
    let mut cluster = changing::<L>(set_voters(&[2, 3]));
    cluster.down.extend(1..4);
    run_until(&mut cluster, |it| it.hosts[0].machine().role() != Role::Leader);
    assert_eq!(answers(&cluster), [Err(Refusal::Unknown)]);
    request(&mut cluster, set_voters(&[2, 3]));
    assert_eq!(answers(&cluster)[1], Err(Refusal::NotLeader { leader: None }), "this one has done nothing");
}

fn a_change_that_commits_during_a_transfer_is_confirmed<L: Protocol>() {
    let mut cluster = changing::<L>(Change::Demote(id(3)));
    cluster.run(Duration::from_millis(1)).unwrap();
    cluster.act(0, |host, now| host.command(now, Tag::ZERO, Command::Transfer(Some(id(1))))).unwrap();
    run_until(&mut cluster, |it| it.hosts[0].machine().role() != Role::Leader);
    assert_eq!(answers(&cluster), [Ok(News::Changed)]);
}

/// Released programs retry on this answer. The leader can change at any time, so nobody relies on more.
fn a_transfer_that_times_out_is_busy<L: Protocol>() {
    let mut cluster = led::<L>();
    cluster.down.insert(1);
    cluster.act(0, |host, now| host.command(now, TAG, Command::Transfer(Some(id(1))))).unwrap();
    cluster.run(Duration::from_secs(3)).unwrap();
    assert_eq!(answers(&cluster), [Err(Refusal::Busy)]);
}

#[test]
fn a_paxos_successor_that_does_not_get_the_log_in_time_takes_over_and_fetches_it() {
    let mut cluster = led::<MultiPaxos<History>>();
    cluster.world.starved = Some(1);
    cluster.act(0, |host, now| host.propose(now, Tag::ZERO, &mut vec![vec![0; 2000].into()])).unwrap();
    let last = cluster.hosts[0].store().summary().last().index;
    cluster.act(0, |host, now| host.command(now, TAG, Command::Transfer(Some(id(1))))).unwrap();
    run_until(&mut cluster, |it| !answers(it).is_empty());
    assert_eq!(answers(&cluster), [Ok(News::Transferred)]);
    assert!(cluster.hosts[1].store().summary().last().index < last);
    cluster.world.starved = None;
    run_until(&mut cluster, |it| it.hosts[1].machine().role() == Role::Leader);
    assert_eq!(cluster.hosts[1].store().summary().last().index, last.next());
}

fn a_leader_resigns_to_the_next_live_voter<L: Protocol>() {
    let mut cluster = changing::<L>(Change::Demote(id(1)));
    for successor in [2, 3] {
        cluster.run(Duration::from_secs(3)).unwrap();
        assert_eq!(cluster.hosts[0].machine().resignation(), Some(Command::Transfer(Some(id(successor)))));
        assert_eq!(cluster.hosts[successor].machine().resignation(), None);
        cluster.down.insert(successor);
    }
}

fn a_leader_steps_down_only_for_a_snapshot_that_replaces_its_log<L: Protocol>() {
    let mut cluster = led::<L>();
    let last = cluster.hosts[0].store().summary().last();
    for (index, role) in [(last.index, Role::Leader), (last.index.next(), Role::Follower)] {
        let snapshot = SnapshotMeta { at: Position { index, ..last }, ..SnapshotMeta::default() };
        cluster.act(0, |host, now| host.snapshot_stored(now, snapshot, 0)).unwrap();
        assert_eq!(cluster.hosts[0].machine().role(), role);
    }
}

/// Every frame takes a millisecond.
#[derive(Default)]
struct Lan {
    /// Frames of more than 1000 bytes for this node get lost.
    starved: Option<usize>,
}

impl<L> World<L> for Lan {
    type Store = MemLogStore;

    fn arrival(&mut self, now: Instant, _: usize, to: usize, frame: &mut Bytes) -> Option<Instant> {
        (self.starved != Some(to) || frame.len() <= 1000).then(|| now.plus(Duration::from_millis(1)))
    }

    fn sync(_: &mut MemLogStore) {}
}

/// Four voters, of which the first leads.
fn led<L: Protocol>() -> Machines<L, Lan> {
    let ids = [1, 2, 3, 4];
    let machine = |id: u64| L::restore(Config::new(id.into()), history(id, &ids), &LogSummary::default());
    let hosts = ids.map(|id| Host::new(machine(id).unwrap(), MemLogStore::new(), LogIndex::ZERO));
    let mut cluster = Machines::of(hosts.into(), Lan::default());
    cluster.act(0, |host, now| host.command(now, Tag::ZERO, Command::Campaign)).unwrap();
    cluster.run(Duration::from_millis(500)).unwrap();
    cluster
}

fn changing<L: Protocol>(change: Change) -> Machines<L, Lan> {
    let mut cluster = led();
    request(&mut cluster, change);
    cluster
}

fn request<L: Protocol>(cluster: &mut Machines<L, Lan>, change: Change) {
    let command = Command::Change(Request { based_on: Position::ZERO, change });
    cluster.act(0, |host, now| host.command(now, TAG, command)).unwrap();
}

fn run_until<L: Protocol>(cluster: &mut Machines<L, Lan>, is_done: fn(&Machines<L, Lan>) -> bool) {
    while !is_done(cluster) {
        assert!(cluster.step(Instant::from_millis(20_000)).unwrap(), "{:?}", cluster.events);
    }
}

fn answers<L: Protocol>(cluster: &Machines<L, Lan>) -> Vec<Result<L::News, Refusal>> {
    let answer = |event: &Event<L::News>| match event {
        Event::News { answers: Some(TAG), news } => Some(Ok(news.clone())),
        Event::Refused { tag: TAG, reason } => Some(Err(*reason)),
        _ => None,
    };
    cluster.events.iter().filter_map(answer).collect()
}
