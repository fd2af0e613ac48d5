//! Members that run different programs.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod::groups::GroupSpec;
use synod::service::Format;
use synod::testing::MemoryNetwork;
use synod::{App, CallError, Client, MemoryStorage, Node, Protocol, Remote, Replica, Start};

use super::PROTOCOLS;
use crate::support::{pass, soon, voters};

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

struct Host {
    address: String,
    network: MemoryNetwork,
    storage: MemoryStorage,
    setup: (Protocol, Format),
}

const FIRST: &str = "127.0.0.1:7001";

impl Host {
    fn three(setup: (Protocol, Format)) -> [Self; 3] {
        let network = MemoryNetwork::seeded(0);
        [7001, 7002, 7003].map(|port| {
            let address = format!("127.0.0.1:{port}");
            Self { address, network: network.host(), storage: MemoryStorage::new(), setup }
        })
    }

    async fn start<A: App + Default + DeserializeOwned>(&self) -> Node<Replica<A>> {
        let builder = Node::builder(self.storage.clone(), A::default())
            .options(|it| (it.protocol, it.format) = self.setup)
            .network(self.network.clone())
            .listen(&self.address);
        let builder =
            if self.setup.1 == Format::Cbor { builder.group_kind("sum", A::default) } else { builder };
        soon(builder.start(if self.address == FIRST { Start::Bootstrap } else { Start::join([FIRST]) }))
            .await
            .unwrap()
    }

    fn crash<A>(&mut self, node: Node<A>) {
        self.network.crash();
        self.storage.crash();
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

#[tokio::test(start_paused = true)]
async fn a_variant_is_refused_until_the_last_member_is_upgraded() {
    let setups = PROTOCOLS.iter().map(|it| (*it, Format::Cbor)).chain([(Protocol::Raft, Format::Postcard)]);
    for (protocol, format) in setups {
        let mut hosts = Host::three((protocol, format));
        let (first, second) = (hosts[0].start::<New>().await, hosts[1].start::<New>().await);
        let third = hosts[2].start::<Old>().await;
        voters(&first, 3).await;
        let remote = Remote::connect_on(hosts[0].network.host(), [FIRST]);
        let mut clients = vec![remote.client::<New>()];
        if format == Format::Cbor {
            remote.groups().create("a", GroupSpec::new("sum").protocol(protocol)).await.unwrap();
            clients.push(remote.groups().open("a").await.unwrap());
        }
        pass(Duration::from_secs(1)).await;
        all_refuse(&clients[..1]).await;
        // The others restart while the old node is down, and remember what it runs.
        hosts[2].crash(third);
        hosts[0].crash(first);
        hosts[1].crash(second);
        let (first, _second) = tokio::join!(hosts[0].start::<New>(), hosts[1].start::<New>());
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

        let _third = hosts[2].start::<New>().await;
        for client in &clients {
            assert_eq!(client.call(&NewCommand::Double).await, Ok(6));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_is_noticed_at_once_and_only_the_members_of_a_group_count() {
    let mut hosts = Host::three((Protocol::Raft, Format::Cbor));
    let first = hosts[0].start::<New>().await;
    first.groups().create("alone", GroupSpec::new("sum").replicas(1)).await.unwrap();
    let (_second, third) = (hosts[1].start::<New>().await, hosts[2].start::<New>().await);
    voters(&first, 3).await;
    pass(Duration::from_secs(1)).await;
    hosts[2].crash(third);
    let third = hosts[2].start::<Old>().await;
    pass(Duration::from_millis(100)).await;
    all_refuse(&[first.client()]).await;
    let group = first.groups().open::<New>("alone").await.unwrap();
    assert_eq!(group.call(&NewCommand::Double).await, Ok(0));

    hosts[2].crash(third);
    first.admin().remove(3).await.unwrap();
    assert_eq!(first.call(&NewCommand::Double).await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn a_refused_retry_stays_in_doubt() {
    let mut hosts = Host::three((Protocol::Raft, Format::Cbor));
    let (first, _second) = (hosts[0].start::<New>().await, hosts[1].start::<New>().await);
    let outside = hosts[0].network.host();
    let client =
        Remote::connect_on(outside.clone(), [FIRST]).client::<New>().with_timeout(Duration::from_secs(30));
    assert_eq!(client.call(&NewCommand::Add(1)).await, Ok(1));
    hosts[0].storage.set_sync_time(Duration::from_millis(200));
    let lose_the_reply = async {
        pass(Duration::from_millis(100)).await;
        outside.isolate();
        pass(Duration::from_secs(1)).await;
        hosts[0].storage.set_sync_time(Duration::ZERO);
        // The old program gets a snapshot that includes the command.
        let third = hosts[2].start::<New>().await;
        third.handle().snapshot().await.unwrap();
        hosts[2].crash(third);
        let third = hosts[2].start::<Old>().await;
        pass(Duration::from_secs(5)).await;
        outside.heal();
        third
    };
    let (outcome, _third) = tokio::join!(client.call(&NewCommand::Double), lose_the_reply);
    assert!(matches!(&outcome, Err(CallError::Unknown(why)) if why.contains("`Double`")), "{outcome:?}");
    assert_eq!(first.call(&NewCommand::Add(0)).await, Ok(2));
}
