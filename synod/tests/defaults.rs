//! Compares the tables of `docs/defaults.md` with the defaults in the code, in both directions.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::time::Duration;

use synod::groups::{GroupOptions, GroupSpec};
use synod::transport::ceiling::KeeperOptions;
use synod::transport::ids::NodeId;
use synod::{DiskOptions, LockTable, MemoryStorage, Node, NodeOptions, Start, idgen};

const PAGE: &str = include_str!("../../docs/defaults.md");
const ID: NodeId = NodeId::new(7);

/// The `Debug` form of each field, by its name. The fields of a nested struct are named like `jumps.policy`.
type Fields = BTreeMap<String, String>;

#[tokio::test]
async fn the_page_has_every_field_with_its_default() {
    let address = SocketAddr::from(([127, 0, 0, 1], 7000));
    let node = NodeOptions::new(address);
    let gossip = synod::membership::gossip::Options::new(ID, Duration::ZERO, address);
    let (group_spec, locks) = of_a_running_node().await;
    // The fields that are left out are arguments of the constructors, and have no default.
    let mut types = BTreeMap::from([
        ("`synod::NodeOptions`", node_options(&node)),
        ("`synod::DiskOptions`", fields(&DiskOptions::default())),
        ("`synod::groups::GroupOptions`", fields(&GroupOptions::default())),
        ("`synod::groups::GroupSpec`", group_spec),
        ("`Locks`", locks),
        (
            "`synod_transport::replication::Config`",
            without(fields(&synod::transport::replication::Config::new(ID)), &["id"]),
        ),
        ("`synod_node::Options`", fields(&node.driver)),
        ("`synod_wal::Options`", fields(&synod_wal::Options::default())),
        ("`synod_redb::Options`", fields(&synod_redb::Options::default())),
        (
            "`synod_membership::gossip::Options`",
            without(fields(&gossip), &["id", "started_at", "incarnation", "address"]),
        ),
        ("`synod_lease::holder::Options`", fields(&synod::lease::holder::Options::default())),
        ("`synod_clock::hybrid::Options`", fields(&synod::clock::hybrid::Options::default())),
        ("`synod_transport::ceiling::KeeperOptions`", fields(&KeeperOptions::default())),
        ("Field in `synod_idgen`", id_options()),
    ]);
    for table in PAGE.split("\n\n").filter(|it| it.starts_with('|')) {
        let rows =
            Vec::from_iter(table.lines().map(|row| Vec::from_iter(row.split('|').skip(1).map(str::trim))));
        let title = rows[0][0];
        if title.contains('`') {
            let expected = types.remove(title).unwrap_or_else(|| panic!("add {title} to this test"));
            let listed = rows[2..].iter().map(|row| (row[0].replace('`', ""), as_debug(row[1])));
            assert_eq!(listed.collect::<Fields>(), expected, "the table of {title} differs from the code");
        }
    }
    assert!(types.is_empty(), "these have no table: {:?}", types.keys());
}

/// `Debug` of `NodeOptions` hides most fields, so their names come from the source.
fn node_options(options: &NodeOptions) -> Fields {
    macro_rules! values {
        ($($field:ident)*) => { Fields::from([$((stringify!($field).to_owned(), format!("{:?}", options.$field))),*]) };
    }
    let all = values!(
        address advertise protocol consensus driver plaintext tls limits max_snapshot_bytes votes join_only cluster_name max_lock_ttl autopilot compare_every format trace disk groups
        leader_priority leader_nodes leader_zones
    );
    let source = include_str!("../src/base/options.rs").split_once("pub struct NodeOptions {").unwrap().1;
    let lines = source.lines().take_while(|line| *line != "}");
    for (name, _) in lines.filter_map(|line| line.trim().strip_prefix("pub ")?.split_once(':')) {
        assert!(all.contains_key(name), "add `NodeOptions::{name}` to this test");
    }
    assert_eq!((options.disk, &options.groups), (DiskOptions::default(), &GroupOptions::default()));
    // `docs/configuration.md` has the limits, and the other structs have tables of their own.
    without(all, &["address", "consensus", "driver", "disk", "groups", "limits"])
}

/// The defaults of `GroupSpec` and of `Locks`, which have no public fields.
async fn of_a_running_node() -> (Fields, Fields) {
    let builder = Node::builder(MemoryStorage::new(), LockTable::default()).listen("127.0.0.1:0");
    let node = builder.group_kind("kind", LockTable::default).start(Start::Bootstrap).await.unwrap();
    let groups = node.groups().with_timeout(Duration::from_secs(60));
    let group = groups.create("group", "kind").await.unwrap();
    let mut spec = without(fields(&GroupSpec::new("kind")), &["kind"]);
    spec.insert("replicas".to_owned(), group.wanted_replicas.to_string());
    spec.insert("protocol".to_owned(), format!("{:?}", group.protocol.parse::<synod::Protocol>().unwrap()));
    let request = fields(&node.locks());
    let locks = [
        ("with_ttl", "wanted.ttl"),
        ("with_lock_delay", "wanted.lock_delay"),
        ("with_minimum_hold", "minimum_hold"),
    ];
    node.stop().await;
    (spec, locks.map(|(method, field)| (method.to_owned(), request[field].clone())).into())
}

fn id_options() -> Fields {
    let mut grant = fields(&idgen::machine::GrantOptions::default());
    grant.retain(|name, _| !name.starts_with("generator."));
    assert_eq!(idgen::machine::GrantOptions::default().generator, idgen::generator::Options::default());
    let types = [
        ("generator::Options", fields(&idgen::generator::Options::default())),
        ("GrantOptions", grant),
        ("SequenceOptions", fields(&idgen::sequence::SequenceOptions::default())),
        ("CounterOptions", fields(&idgen::sequence::CounterOptions::default())),
        ("V7Options", fields(&idgen::uuid::V7Options::default())),
        ("UlidOptions", fields(&idgen::ulid::UlidOptions::default())),
        ("TimeOptions", fields(&idgen::uuid::TimeOptions::default())),
    ];
    let qualified = |(name, fields): (&'static str, Fields)| {
        fields.into_iter().map(move |(field, value)| (format!("{name}::{field}"), value))
    };
    types.into_iter().flat_map(qualified).collect()
}

fn fields(options: &impl Debug) -> Fields {
    let (text, mut found, mut path) = (format!("{options:#?}"), Fields::new(), Vec::new());
    let mut last = String::new();
    for line in text.lines().skip(1).map(|line| line.trim().trim_end_matches(',')) {
        match line.split_once(": ") {
            Some((name, value)) if value.ends_with('{') => path.push(name),
            Some((name, value)) => {
                last = [&path[..], &[name]].concat().join(".");
                found.insert(last.clone(), value.to_owned());
            }
            None if line == "}" => drop(path.pop()),
            None if line == ".." => {}
            // A value such as `Borrow(10s)` takes several lines.
            None => found.get_mut(&last).unwrap().push_str(line),
        }
    }
    found
}

fn without(mut fields: Fields, names: &[&str]) -> Fields {
    for name in names {
        fields.remove(*name).unwrap();
    }
    fields
}

/// Turns a default as the page writes it into its `Debug` form.
fn as_debug(cell: &str) -> String {
    let seconds = |count| format!("{:?}", Duration::from_secs(count));
    let text = cell.trim_matches('`');
    match (text, text.split_once(' ').and_then(|(count, unit)| Some((count.parse::<u64>().ok()?, unit)))) {
        (_, Some((count, "KiB"))) => (count << 10).to_string(),
        (_, Some((count, "MiB"))) => (count << 20).to_string(),
        (_, Some((count, "GiB"))) => (count << 30).to_string(),
        (_, Some((count, "ms"))) => format!("{:?}", Duration::from_millis(count)),
        (_, Some((count, "s"))) => seconds(count),
        (_, Some((count, "min"))) => seconds(count * 60),
        (_, Some((count, "h"))) => seconds(count * 3600),
        ("none", _) => "None".to_owned(),
        ("empty", _) => "\"\"".to_owned(),
        ("no bytes", _) => "b\"\"".to_owned(),
        ("empty list", _) => "[]".to_owned(),
        ("unlimited", _) => format!("{:?}", Duration::MAX),
        ("no limit", _) => u64::MAX.to_string(),
        ("2^63", _) => (1_u64 << 63).to_string(),
        ("the node's id" | "from the id and the incarnation", _) => ID.get().to_string(),
        ("cluster 0", _) => format!("{:?}", synod::transport::ids::ClusterId(0)),
        _ => text.replace(' ', ""),
    }
}
