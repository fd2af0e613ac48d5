//! Three processes of an application with JSON values, a tagged enum and a hash map. Under load, they take snapshots, are killed with
//! SIGKILL, and are upgraded one by one to a program with other types. Nothing is lost, and no node reports a difference.

use std::collections::HashMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod::service::from_snapshot;
use synod::{Admin, App, Node, Start, connect};
use synod_kit::Cluster;
use tokio::sync::watch;

use crate::support::{rerun, role};

const NAME: &str = "upgrade::nodes_are_killed_and_upgraded_under_load";
const PATIENCE: Duration = Duration::from_secs(60);
/// A node takes a snapshot after this many commands, and each phase of the test has twice as many.
const SNAPSHOT_EVERY: u64 = 25;

#[derive(Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case")]
enum Command {
    Put { key: String, value: Value },
    List,
}

type Documents = HashMap<String, Value>;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Old {
    documents: Documents,
}

impl App for Old {
    type Command = Command;
    type Reply = Documents;

    fn apply(&mut self, command: Command, _index: u64) -> Documents {
        let Command::Put { key, value } = command else { return self.documents.clone() };
        self.documents.insert(key.clone(), value).map(|before| (key, before)).into_iter().collect()
    }

    fn query(&self, _: Command) -> Option<Documents> {
        Some(self.documents.clone())
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct New {
    store: Old,
    count: usize,
}

impl App for New {
    type Command = Command;
    type Reply = Documents;

    const VERSION: u32 = 1;

    fn upgrade(_version: u32, snapshot: &[u8]) -> Option<Self> {
        from_snapshot::<Old>(snapshot).map(|store| Self { count: store.documents.len(), store })
    }

    fn apply(&mut self, command: Command, index: u64) -> Documents {
        let reply = self.store.apply(command, index);
        self.count = self.store.documents.len();
        reply
    }

    fn query(&self, question: Command) -> Option<Documents> {
        self.store.query(question)
    }
}

#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread")]
async fn nodes_are_killed_and_upgraded_under_load() {
    match role().unwrap_or_default().lines().collect::<Vec<_>>()[..] {
        ["old", data, address, first] => serve::<Old>(data, address, first).await,
        ["new", data, address, first] => serve::<New>(data, address, first).await,
        _ => tokio::time::timeout(5 * PATIENCE, run()).await.expect("it ends"),
    }
}

/// Exits if its state differs from the leader's.
async fn serve<A: App + Default>(data: &str, address: &str, first: &str) {
    let is_new = !std::path::Path::new(data).join("identity").exists();
    let opening = Node::builder(data, A::default()).listen(address).options(|options| {
        options.consensus.election_timeout = Duration::from_millis(300);
        options.consensus.heartbeat_interval = Duration::from_millis(50);
        options.driver.snapshot_after_commands = SNAPSHOT_EVERY;
        options.compare_every = Duration::from_millis(50);
    });
    let node = opening
        .start(if address == first && is_new { Start::Create } else { Start::join([first]) })
        .await
        .unwrap();
    let mut changes = node.handle().watch();
    while changes.changed().await.is_ok() {
        assert_eq!(node.diverged().await.unwrap(), None);
    }
}

fn start(nodes: &mut Cluster, version: &str, at: usize) {
    let role = [version, nodes.data(at).to_str().unwrap(), nodes.address(at), nodes.address(0)].join("\n");
    nodes.start(at, rerun(NAME, &role).into_std()).unwrap();
}

/// Stores documents as long as somebody counts them. Returns all that were acknowledged.
async fn load(addresses: Vec<String>, count: watch::Sender<u64>) -> Documents {
    let (client, mut stored) = (connect::<Old>(addresses).with_timeout(PATIENCE), Documents::new());
    while !count.is_closed() {
        let number = stored.len();
        let (key, value) =
            (format!("key {number}"), json!({"n": number, "tags": ["a", null, 0.5], "more": {}}));
        let before = client.call(&Command::Put { key: key.clone(), value: value.clone() }).await.unwrap();
        assert_eq!(before, Documents::new(), "a command has run twice");
        stored.insert(key, value);
        count.send_modify(|count| *count += 1);
    }
    stored
}

async fn run() {
    let mut nodes = Cluster::new(3).unwrap();
    let addresses = nodes.addresses().to_vec();
    (0..3).for_each(|at| start(&mut nodes, "old", at));
    let admin = Admin::connect(addresses.clone());
    for id in 1..=3 {
        admin.promote(id).await.unwrap();
    }
    let (sender, mut count) = watch::channel(0);
    let writer = tokio::spawn(load(addresses.clone(), sender));
    let mut some_snapshots = async || {
        let goal = *count.borrow() + 2 * SNAPSHOT_EVERY;
        count.wait_for(|count| *count >= goal).await.map(drop).expect("the writer runs");
    };

    // All at once, then one by one. The leader goes last, because an old program can't read the snapshots of a new one.
    some_snapshots().await;
    (0..3).for_each(|at| nodes.kill(at).unwrap());
    (0..3).for_each(|at| start(&mut nodes, "old", at));
    let members = admin.overview().await.unwrap().members;
    let id = |at: usize| members.iter().find(|it| it.address.to_string() == addresses[at]).unwrap().id;
    for (at, address) in addresses.iter().enumerate() {
        admin.transfer(Some(id(2))).await.unwrap();
        some_snapshots().await;
        nodes.kill(at).unwrap();
        some_snapshots().await;
        start(&mut nodes, "new", at);
        let (own, goal) = (Admin::connect([address]), admin.overview().await.unwrap().committed);
        while own.status().await.unwrap().applied < goal {}
    }
    some_snapshots().await;
    drop(count);
    let stored = writer.await.unwrap();

    for (at, address) in addresses.iter().enumerate() {
        admin.transfer(Some(id(at))).await.unwrap();
        let client = connect::<New>([address]).with_timeout(PATIENCE);
        assert!(client.query(&Command::List).await.unwrap() == stored, "node {} has other documents", id(at));
    }
    (0..3).for_each(|at| nodes.kill(at).unwrap());
    println!("upgrade: all {} documents are on all three nodes", stored.len());
}
