//! A durable generator with the default options, while its wall clock is stepped and its host is suspended.

use std::sync::Arc;
use std::time::Duration;

use synod_idgen::generator::{Backward, Generator, GeneratorError, Options};
use synod_idgen::keeper::{Durable, Keeper, KeeperError, KeeperOptions};
use synod_idgen::layout::{Position, Twitter};
use synod_idgen::node::NodeId;
use synod_idgen::wall::{System, TimeSource};
use synod_idgen::{Snowflake, SnowflakeId};
use synod_transport::store::MemStateStore;
use synod_transport::time::ManualTime;

use crate::disk::Disk;

const NOW: Duration = Duration::from_secs(1_704_067_200);
const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(86_400);

type Ids = Generator<Twitter, Arc<ManualTime>>;

/// The clock and the disk of a host. Each id must be greater than the last one.
#[derive(Default)]
struct Host {
    time: Arc<ManualTime>,
    disk: Disk,
    last: Option<SnowflakeId>,
}

impl Host {
    fn new() -> (Self, Durable<Ids>) {
        let mut host = Self::default();
        host.time.advance(NOW);
        let ids = host.start(Options::default()).unwrap();
        assert_eq!(host.id(&ids), NOW);
        (host, ids)
    }

    fn start(&self, options: Options) -> Result<Durable<Ids>, KeeperError<GeneratorError>> {
        let builder = Generator::builder(NodeId::new(3).unwrap()).options(options);
        Durable::start(builder.build(Arc::clone(&self.time)).unwrap(), self.disk.clone())
    }

    fn restart(&self, ids: Durable<Ids>) -> Durable<Ids> {
        ids.close().unwrap();
        self.start(Options::default()).unwrap()
    }

    /// The time of a new id.
    fn id(&mut self, ids: &Ids) -> Duration {
        let id = ids.next().unwrap();
        assert!(self.last.replace(id) < Some(id));
        id.time()
    }
}

#[test]
fn a_date_that_is_briefly_ahead_reaches_neither_ids_nor_the_store() {
    // The second date is after the end of the layout.
    for ahead in [DAY, 100 * 365 * DAY] {
        let (mut host, ids) = Host::new();
        host.time.set_wall(NOW + ahead);
        assert_eq!(host.id(&ids), NOW);
        host.time.advance(2 * SECOND);
        assert_eq!(host.id(&ids), NOW + 2 * SECOND);
        assert_eq!(ids.reserve_next(9).unwrap().start().time(), NOW + 2 * SECOND);
        assert!(ids.ceiling().time() <= NOW + 4 * SECOND);
        host.time.set_wall(NOW + 3 * SECOND);
        let ids = host.restart(ids);
        assert_eq!(host.id(&ids), NOW + 3 * SECOND);
    }
}

#[test]
fn a_suspension_is_followed_at_once_and_a_step_after_ten_seconds() {
    let (mut host, ids) = Host::new();
    host.time.advance(DAY);
    assert_eq!(host.id(&ids), NOW + DAY);
    host.time.set_wall(NOW + 2 * DAY);
    assert_eq!(host.id(&ids), NOW + DAY);
    host.time.advance(10 * SECOND);
    synod_kit::until(|| ids.next().unwrap().time() == NOW + 2 * DAY + 10 * SECOND);
}

#[test]
fn ids_go_on_while_the_date_is_behind_them() {
    let (mut host, ids) = Host::new();
    host.time.set_wall(NOW + DAY);
    let ids = host.restart(ids);
    assert_eq!(host.id(&ids), NOW + DAY);
    for date in [Duration::ZERO, NOW] {
        host.time.set_wall(date);
        assert_eq!(host.id(&ids), NOW + DAY);
    }
    // More than the first ceiling allows.
    let ids = host.restart(ids);
    assert!((0..20_000).all(|_| host.id(&ids) < NOW + DAY + SECOND));
    // The clock reaches the first of these ids, and the ticks of the others don't count as exhausted.
    host.time.advance(DAY);
    assert!(host.id(&ids) > NOW + DAY);
    host.time.advance(DAY);
    assert_eq!(host.id(&ids), NOW + 2 * DAY);
}

#[test]
fn a_restart_ahead_of_the_clock_keeps_sharing_the_position_of_its_node() {
    let (mut disk, generator) = (Disk::default(), || Snowflake::new(901).unwrap());
    let future = Position::at(System.wall() + DAY);
    Keeper::overrule(&generator(), &mut disk, &KeeperOptions::default(), future).unwrap();
    let start = || Durable::start(generator(), disk.clone()).unwrap();
    let first = start().next().unwrap();
    let options = Options { backward: Backward::Borrow(2 * DAY), ..Options::default() };
    let other = Generator::builder(NodeId::new(901).unwrap()).options(options).build(System).unwrap();
    let durable = start();
    let ids = [first, durable.next().unwrap(), other.next().unwrap(), durable.next().unwrap()];
    assert!(ids[0].position() == future && ids.is_sorted_by(|a, b| a < b), "{ids:?}");
}

#[test]
fn a_chosen_policy_still_stops_the_generator_and_the_errors_name_the_way_out() {
    let (host, ids) = Host::new();
    ids.close().unwrap();
    let options = Options { backward: Backward::Borrow(5 * SECOND), ..Options::default() };
    let strict = host.start(options).unwrap();
    host.time.set_wall(NOW - DAY);
    assert!(strict.next().unwrap_err().to_string().contains("`Backward::Borrow`"));
    drop(strict);
    assert!(matches!(host.start(options), Err(KeeperError::Future { .. })));
    host.time.set_wall(Duration::ZERO);
    let error = Ids::with_clock(NodeId::new(3).unwrap(), host.time).unwrap_err().to_string();
    assert!(error.contains("set the clock"), "{error}");
}

#[test]
fn a_ceiling_at_the_end_of_the_layout_is_refused_at_the_start() {
    let (mut store, generator) = (MemStateStore::new(), || Snowflake::new(902).unwrap());
    Keeper::overrule(&generator(), &mut store, &KeeperOptions::default(), Position::END).unwrap();
    assert!(matches!(Durable::start(generator(), store), Err(KeeperError::Future { .. })));
}
