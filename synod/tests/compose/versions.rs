//! Members that run different programs.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::groups::GroupSpec;
use synod::service::Format;
use synod::testing::MemoryNetwork;
use synod::{App, CallError, Client, Node, NodeOptions, Protocol, Remote, Replica};

use super::PROTOCOLS;
use crate::support::{Hosts, pass, soon, voters};

#[derive(Serialize, Deserialize)]
enum OldCommand {
    Add(u64),
}

#[derive(Serialize, Deserialize)]
enum NewCommand {
    Add(u64),
    Double,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Old(u64);

#[derive(Clone, Default, Serialize, Deserialize)]
struct New(u64);

impl App for Old {
    type Command = OldCommand;
    type Reply = u64;

    fn apply(&mut self, OldCommand::Add(number): OldCommand, _index: u64) -> u64 {
        self.0 += number;
        self.0
    }
}

impl App for New {
    type Command = NewCommand;
    type Reply = u64;

    const VERSION: u32 = 2;

    fn upgrade(_version: u32, snapshot: &[u8]) -> Option<Self> {
        synod::service::from_snapshot(snapshot)
    }

    fn apply(&mut self, command: NewCommand, _index: u64) -> u64 {
        self.0 += if let NewCommand::Add(number) = command { number } else { self.0 };
        self.0
    }
}

/// Hosts whose nodes have groups, if their format allows that.
struct Site {
    hosts: Hosts,
    format: Format,
}

impl Site {
    fn new(protocol: Protocol, format: Format) -> Self {
        let options = move |it: &mut NodeOptions| (it.protocol, it.format) = (protocol, format);
        Self { hosts: Hosts::in_memory(&MemoryNetwork::seeded(0), options), format }
    }

    async fn start<A: App + Default>(&self, at: usize) -> Node<Replica<A>> {
        let node = self.hosts.builder(at, A::default());
        let node = if self.format == Format::Cbor { node.group_kind("sum", A::default) } else { node };
        soon(node.start(self.hosts.entry(at))).await.unwrap()
    }

    fn crash<A>(&mut self, at: usize, node: Node<A>) {
        self.hosts.crash(at);
        drop(node);
    }
}

async fn all_refuse(clients: &[Client<New>]) {
    for client in clients {
        let error = client.call(&NewCommand::Double).await.unwrap_err();
        let names_both = |why: &str| why.contains("node 3") && why.contains("`Double`");
        assert!(matches!(&error, CallError::Refused(why) if names_both(why)), "{error:?}");
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_variant_is_refused_until_the_last_member_is_upgraded() {
    let setups = PROTOCOLS.iter().map(|it| (*it, Format::Cbor)).chain([(Protocol::Raft, Format::Postcard)]);
    for (protocol, format) in setups {
        let mut site = Site::new(protocol, format);
        let (first, second) = (site.start::<New>(0).await, site.start::<New>(1).await);
        let third = site.start::<Old>(2).await;
        voters(&first, 3).await;
        let remote = site.hosts.remote(1);
        let mut clients = vec![remote.client::<New>()];
        if format == Format::Cbor {
            remote.groups().create("a", GroupSpec::new("sum").protocol(protocol)).await.unwrap();
            clients.push(remote.groups().open("a").await.unwrap());
        }
        pass(Duration::from_secs(1)).await;
        all_refuse(&clients[..1]).await;
        // The others restart while the old node is down, and remember what it runs.
        site.crash(2, third);
        site.crash(0, first);
        site.crash(1, second);
        let (first, _second) = tokio::join!(site.start::<New>(0), site.start::<New>(1));
        for client in &clients {
            assert_eq!(client.call(&NewCommand::Add(3)).await, Ok(3));
        }
        all_refuse(&clients).await;
        let versions = first.admin().details().await.unwrap().versions;
        assert_eq!(
            Vec::from_iter(versions.iter().map(|it| (it.id, it.app))),
            [(1, Some(2)), (2, Some(2)), (3, Some(0))]
        );
        assert_eq!(versions[2].kinds.get("sum"), (format == Format::Cbor).then_some(&0));

        let _third = site.start::<New>(2).await;
        for client in &clients {
            assert_eq!(client.call(&NewCommand::Double).await, Ok(6));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_is_noticed_at_once_and_only_the_members_of_a_group_count() {
    let mut site = Site::new(Protocol::Raft, Format::Cbor);
    let first = site.start::<New>(0).await;
    first.groups().create("alone", GroupSpec::new("sum").replicas(1)).await.unwrap();
    let (_second, third) = (site.start::<New>(1).await, site.start::<New>(2).await);
    voters(&first, 3).await;
    pass(Duration::from_secs(1)).await;
    site.crash(2, third);
    let third = site.start::<Old>(2).await;
    pass(Duration::from_millis(100)).await;
    all_refuse(&[first.client()]).await;
    let group = first.groups().open::<New>("alone").await.unwrap();
    assert_eq!(group.call(&NewCommand::Double).await, Ok(0));

    site.crash(2, third);
    first.admin().remove(3).await.unwrap();
    assert_eq!(first.call(&NewCommand::Double).await, Ok(0));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_refused_retry_stays_in_doubt() {
    let mut site = Site::new(Protocol::Raft, Format::Cbor);
    let (first, _second) = (site.start::<New>(0).await, site.start::<New>(1).await);
    let outside = site.hosts.networks[0].host();
    let client = Remote::connect_on(outside.clone(), &site.hosts.addresses[..1])
        .client::<New>()
        .with_timeout(Duration::from_secs(30));
    assert_eq!(client.call(&NewCommand::Add(1)).await, Ok(1));
    site.hosts.memories[0].set_sync_time(Duration::from_millis(200));
    let lose_the_reply = async {
        pass(Duration::from_millis(100)).await;
        outside.isolate();
        pass(Duration::from_secs(1)).await;
        site.hosts.memories[0].set_sync_time(Duration::ZERO);
        // The old program gets a snapshot that includes the command.
        let third = site.start::<New>(2).await;
        third.handle().snapshot().await.unwrap();
        site.crash(2, third);
        let third = site.start::<Old>(2).await;
        pass(Duration::from_secs(5)).await;
        outside.heal();
        third
    };
    let (outcome, _third) = tokio::join!(client.call(&NewCommand::Double), lose_the_reply);
    assert!(matches!(&outcome, Err(CallError::Unknown(why)) if why.contains("`Double`")), "{outcome:?}");
    assert_eq!(first.call(&NewCommand::Add(0)).await, Ok(2));
}
