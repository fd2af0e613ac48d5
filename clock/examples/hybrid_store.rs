//! A store with three replicas, whose writes are stamped by hybrid clocks.
//!
//! The wall clocks of the replicas differ by up to 0.4 s. Still, a write that replaces an older value always wins, all
//! replicas end up with the same values, and a snapshot as of a stamp contains every write that its writer had seen.
//!
//! `cargo run -p synod-clock --example hybrid_store`

use std::collections::BTreeMap;
use std::time::Duration;

use synod_clock::hybrid::{HybridClock, HybridError, NodeTimestamp, Timestamp};
use synod_transport::time::ManualTime;

/// The stamp of a write and its replica: a total order of all writes.
type Version = NodeTimestamp<u64>;

/// A message between replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Write {
    version: Version,
    key: &'static str,
    value: String,
}

/// A replica with its clock and all versions of every key.
struct Replica {
    node: u64,
    clock: HybridClock<ManualTime>,
    versions: BTreeMap<&'static str, BTreeMap<Version, String>>,
}

impl Replica {
    fn new(node: u64, wall: Duration) -> Self {
        let time = ManualTime::default();
        time.set_wall(Duration::from_nanos(u64::try_from(wall.as_nanos()).unwrap_or_default()));
        Self { node, clock: HybridClock::new(time), versions: BTreeMap::new() }
    }

    /// Writes a value here. Returns the message for the other replicas.
    fn put(&mut self, key: &'static str, value: impl Into<String>) -> Result<Write, HybridError> {
        let version = Version::new(self.clock.now()?, self.node);
        let write = Write { version, key, value: value.into() };
        self.apply(&write);
        Ok(write)
    }

    /// Applies a write of another replica. All later writes here get a larger stamp. If the other clock is far ahead,
    /// the write is rejected, or it would win over all other writes.
    fn replicate(&mut self, write: &Write) -> Result<(), HybridError> {
        self.clock.observe(write.version.stamp)?;
        self.apply(write);
        Ok(())
    }

    /// Writes can arrive twice or in any order.
    fn apply(&mut self, write: &Write) {
        self.versions.entry(write.key).or_default().insert(write.version, write.value.clone());
    }

    /// The newest value.
    fn get(&self, key: &str) -> Option<&str> {
        self.versions.get(key)?.values().next_back().map(String::as_str)
    }

    /// The value as of a stamp.
    fn get_as_of(&self, key: &str, stamp: Timestamp) -> Option<&str> {
        let end = Version::new(stamp, u64::MAX);
        self.versions.get(key)?.range(..=end).next_back().map(|(_, value)| value.as_str())
    }
}

fn main() -> Result<(), HybridError> {
    let wall = |millis: u64| Duration::from_millis(1_704_067_200_000 + millis);
    let mut paris = Replica::new(1, wall(400)); // its clock is fast
    let mut tokyo = Replica::new(2, wall(0));
    let mut quito = Replica::new(3, wall(150));

    // Tokyo edits the value that Paris wrote. With plain wall clocks, this write would be 0.4 s older and lose.
    let draft = paris.put("title", "Draft")?;
    tokyo.replicate(&draft)?;
    let read = tokyo.get("title").unwrap_or_default().to_owned();
    let edited = tokyo.put("title", format!("{read}, edited"))?;
    println!("{}  {} = {:?}", draft.version, draft.key, draft.value);
    println!("{}  {} = {:?}", edited.version, edited.key, edited.value);
    assert!(edited.version > draft.version);

    // Quito receives the writes in the wrong order, and one of them twice.
    for write in [&edited, &draft, &edited] {
        quito.replicate(write)?;
    }
    paris.replicate(&edited)?;
    for replica in [&paris, &tokyo, &quito] {
        assert_eq!(replica.get("title"), Some("Draft, edited"), "node {}", replica.node);
    }

    // A snapshot as of a stamp is the same on all replicas, whatever is written later.
    let snapshot = edited.version.stamp;
    let last = quito.put("title", "Final")?;
    paris.replicate(&last)?;
    tokyo.replicate(&last)?;
    println!("{}  {} = {:?}", last.version, last.key, last.value);
    for replica in [&paris, &tokyo, &quito] {
        assert_eq!(replica.get_as_of("title", snapshot), Some("Draft, edited"));
        assert_eq!(replica.get("title"), Some("Final"));
    }
    println!("as of {snapshot}: {:?}", tokyo.get_as_of("title", snapshot).unwrap_or_default());

    // The clock of a fourth replica is a year ahead. The others reject its write and keep their time.
    let mut lost = Replica::new(4, wall(0) + Duration::from_secs(365 * 86_400));
    let from_the_future = lost.put("title", "I win")?;
    match paris.replicate(&from_the_future) {
        Err(error) => println!("rejected: {error}"),
        Ok(()) => unreachable!("the stamp is beyond the maximum offset"),
    }
    assert_eq!(paris.get("title"), Some("Final"));
    println!("Paris is {:?} ahead of its wall clock, Tokyo {:?}", paris.clock.lead(), tokyo.clock.lead());
    Ok(())
}
