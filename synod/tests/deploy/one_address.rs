//! One address is enough for a client or a new node, however it is spelled.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use synod::testing::MemoryNetwork;
use synod::{Listener, MemoryStorage, Network, Remote, Role, Start, Stream, Tcp};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::hosts::{Host, PEERS, assert_formed, assert_waiting, hosts, hosts_with, ip, members, running};
use super::tls::Pki;
use super::{PROTOCOLS, Sum, SumNode, Total, assert_says, builder, pass, soon};

/// A network on which each connection goes where a function says, or is refused.
#[derive(Clone)]
struct Routed<N>(N, Arc<dyn Fn(SocketAddr) -> Option<SocketAddr> + Send + Sync>);

#[async_trait::async_trait]
impl<N: Network> Network for Routed<N> {
    async fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        self.0.listen(address).await
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        self.0.connect(self.1(address).ok_or(io::ErrorKind::ConnectionRefused)?).await
    }

    async fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        self.0.resolve(name).await
    }
}

fn address(number: u8) -> SocketAddr {
    (ip(number), 7000).into()
}

/// Three nodes with groups, of which the first leads.
async fn led_by_first(hosts: &[Host]) -> Vec<SumNode> {
    let start = |it: &Host| tokio::spawn(it.builder().group_kind("sum", Sum::default).bootstrap(PEERS));
    let nodes = running(hosts.iter().map(start)).await;
    nodes[0].admin().transfer(Some(1)).await.unwrap();
    nodes
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_client_that_reaches_only_a_follower_can_do_everything() {
    for protocol in PROTOCOLS {
        let (hosts, directory) = (hosts_with(protocol, 3), tempfile::tempdir().unwrap());
        let (_nodes, outside) = (led_by_first(&hosts).await, hosts[0].network.host());
        outside.cut(&hosts[0].network);
        outside.reject(&hosts[1].network);
        let remote = Remote::connect_on(outside, ["db-2:7000"]);
        assert_eq!(remote.client::<Sum>().call(&5).await, Ok(5));
        let _lock = remote.locks().try_lock("job").await.unwrap();
        for name in ["a", "b", "c"] {
            remote.groups().create(name, "sum").await.unwrap();
            assert_eq!(remote.groups().open::<Sum>(name).await.unwrap().call(&1).await, Ok(1));
        }
        let admin = remote.admin();
        assert_eq!(admin.backup(directory.path().join("backup")).await.unwrap().groups, 3);
        for member in admin.overview().await.unwrap().members {
            assert_eq!(admin.at(&member).status().await.unwrap().id, member.id);
            assert_eq!(admin.snapshot(member.id).await.unwrap().groups, 3);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_behind_a_load_balancer_follows_a_failover() {
    let (mut hosts, turn) = (hosts(3), AtomicUsize::new(1));
    let _nodes = led_by_first(&hosts).await;
    let balance = move |to| (to == address(99)).then(|| address([0, 1, 2][turn.fetch_add(1, Relaxed) % 3]));
    let outside = Routed(hosts[0].network.host(), Arc::new(balance));
    let client = Remote::connect_on(outside, [address(99).to_string()]).client::<Sum>();
    assert_eq!(client.call(&1).await, Ok(1));
    hosts[0].crash();
    assert_eq!(client.call(&1).await, Ok(2));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_forwarded_port_may_have_the_address_of_the_leader() {
    let hosts = hosts(3);
    let _nodes = led_by_first(&hosts).await;
    let outside = Routed(hosts[0].network.host(), Arc::new(|to| (to == address(0)).then(|| address(2))));
    assert_eq!(Remote::connect_on(outside, [address(0).to_string()]).client::<Sum>().call(&1).await, Ok(1));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn requests_for_one_member_reach_it_although_all_names_lead_to_one_forwarded_port() {
    let mut hosts = hosts(3);
    let _nodes = led_by_first(&hosts).await;
    let outside = Routed(hosts[0].network.host(), Arc::new(|_| Some(address(2))));
    let admin = Remote::connect_on(outside, ["db-2:7000"]).admin();
    let members = admin.overview().await.unwrap().members;
    for member in &members {
        let one = admin.at(member);
        let (status, details) = tokio::try_join!(one.status(), one.details()).unwrap();
        assert_eq!((status.id, details.id), (member.id, member.id));
        admin.snapshot(member.id).await.unwrap();
    }
    admin.migrate().await.unwrap();
    hosts[1].crash();
    assert_says(admin.migrate().await.unwrap_err(), "node 2");
    admin.at(&members[1]).with_timeout(Duration::from_secs(5)).status().await.unwrap_err();
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_busy_client_returns_to_a_direct_connection() {
    let hosts = hosts(3);
    let (_nodes, outside) = (led_by_first(&hosts).await, hosts[0].network.host());
    outside.reject(&hosts[0].network);
    let client = Remote::connect_on(outside.clone(), ["db-2:7000"]).client::<Sum>();
    client.call(&1).await.unwrap();
    outside.heal();
    let mut times = Vec::new();
    for _ in 0..15 {
        let begun = tokio::time::Instant::now();
        client.call(&1).await.unwrap();
        times.push(begun.elapsed());
        pass(Duration::from_secs(1)).await;
    }
    assert!(times[14] + Duration::from_millis(4) <= times[0], "{times:?}");
}

/// Dials with TLS.
struct Encrypted(synod::Tls);

#[async_trait::async_trait]
impl Network for Encrypted {
    async fn listen(&self, _: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        self.0.connect(Tcp::default().connect(address).await?).await
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_relayed_client_keeps_its_name_and_its_role_and_reaches_only_members() {
    let pki = Pki::new();
    let leader = pki.node().await;
    let learner =
        builder(&MemoryStorage::new()).tls(pki.tls("node", Role::Peer).with_mode(synod::TlsMode::Prefer));
    let join = Start::join([leader.address().to_string()]);
    let learner = learner.options(|it| it.votes = false).start(join).await.unwrap();
    let entry = learner.address();
    let connect = |role| {
        let outside =
            Routed(Encrypted(pki.tls("alice", role)), Arc::new(move |to| (to == entry).then_some(to)));
        Remote::connect_on(outside, [entry.to_string()])
    };
    let remote = connect(Role::Client);
    assert_eq!(remote.client::<Sum>().call(&1).await, Ok(1));
    // This request goes straight to the leader, so only the leader sees it.
    assert_says(remote.admin().snapshot(1).await.unwrap_err(), "\"alice\" has the role client");
    connect(Role::Admin).admin().snapshot(1).await.unwrap();
    let outside = Routed(Tcp::default(), Arc::new(move |to| (to == entry).then_some(to)));
    let plaintext = Remote::connect_on(outside, [entry.to_string()]).client::<Sum>();
    assert_eq!(plaintext.ask(&Total).await, Ok(1));
    plaintext.with_timeout(Duration::from_secs(2)).call(&1).await.unwrap_err();

    let outsider = pki.node().await.address().to_string();
    for (kind, text, expected) in [(b'f', "peer mallory", "only a peer"), (b't', &*outsider, "no member")] {
        let mut stream = Encrypted(pki.tls("mallory", Role::Admin)).connect(entry).await.unwrap();
        let head = [kind, u8::try_from(text.len()).unwrap(), 0];
        stream.write_all(&[&head, text.as_bytes(), b"guest of synod\x02\0"].concat()).await.unwrap();
        let mut greeting = vec![0; stream.read_u32_le().await.unwrap() as usize];
        stream.read_exact(&mut greeting).await.unwrap();
        assert_says(String::from_utf8_lossy(&greeting), expected);
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_follower_relays_if_the_address_of_the_leader_leads_to_another_cluster() {
    let (pki, other) = (Pki::new(), Pki::new());
    let (leader, stranger) = (pki.node().await, other.node().await);
    let follower = builder(&MemoryStorage::new()).tls(pki.tls("node", Role::Peer));
    let follower = follower.start(Start::join([leader.address().to_string()])).await.unwrap();
    let (tunnel, elsewhere) = (follower.address(), stranger.address());
    let connect = |tls| {
        let route = move |to| Some(if to == tunnel { to } else { elsewhere });
        Remote::connect_on(Routed(Encrypted(tls), Arc::new(route)), [tunnel.to_string()]).client::<Sum>()
    };
    assert_eq!(connect(pki.tls("alice", Role::Client)).call(&1).await, Ok(1));
    // A client that its own cluster refuses gets no relay, and never reaches the stranger.
    assert_says(connect(other.tls("bob", Role::Client)).call(&1).await.unwrap_err(), "CA");
    assert_eq!((leader.ask(&Total).await, stranger.ask(&Total).await), (Ok(1), Ok(0)));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn nodes_join_and_restart_with_one_name_that_leads_to_themselves_first() {
    for (has_list, has_name) in [(true, false), (true, true), (false, true)] {
        let mut hosts = hosts(3);
        let start = |host: &Host| {
            let others = (0..3).map(ip).filter(|it| *it != host.ip);
            host.network.set_records("db", [host.ip].into_iter().chain(others));
            let name = has_name.then(|| format!("{}:7000", host.name));
            let builder = name.into_iter().fold(host.builder(), synod::NodeBuilder::advertise);
            match has_list {
                true => tokio::spawn(builder.options(|it| it.join_only = true).bootstrap(["db:7000"])),
                false => tokio::spawn(builder.start(Start::join(["db:7000"]))),
            }
        };
        // This node is early, so the name leads to nobody else yet.
        let early = start(&hosts[1]);
        pass(Duration::from_secs(2)).await;
        let first = hosts[0].builder().start(Start::Create).await.unwrap();
        let _joined = [running([early]).await, running([start(&hosts[2])]).await];
        let before = members(&first).await;
        assert_eq!(
            before.iter().filter(|(name, votes)| *votes && name != "db:7000").count(),
            3,
            "{before:?}"
        );

        hosts.iter_mut().for_each(Host::crash);
        let alone = start(&hosts[1]);
        hosts[1].network.set_records("db", [hosts[1].ip]);
        let nodes = [running([alone]).await, running([start(&hosts[2])]).await].concat();
        assert_eq!(nodes[0].call(&1).await, Ok(1));
        assert_eq!(members(&nodes[0]).await, before);
    }
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn the_founder_that_boots_first_does_not_take_the_name_that_has_replaced_its_list() {
    let mut hosts = hosts(3);
    running(hosts.iter().map(Host::bootstrap)).await;
    pass(Duration::from_secs(2)).await;
    hosts.iter_mut().for_each(Host::crash);
    hosts[0].network.set_records("db", (0..3).map(ip));
    let start = |host: &Host| tokio::spawn(host.builder().bootstrap(["db:7000"]));
    let first = start(&hosts[0]);
    pass(Duration::from_secs(2)).await;
    let nodes = running([first, start(&hosts[1]), start(&hosts[2])]).await;
    assert_eq!(nodes[0].call(&1).await, Ok(1));
    pass(Duration::from_secs(2)).await;
    let members = members(&nodes[1]).await;
    assert!(members.iter().all(|(name, _)| name != "db:7000"), "{members:?}");
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_joins_through_a_load_balancer_that_also_leads_to_itself() {
    let (hosts, turn) = (hosts(2), AtomicUsize::new(1));
    let first = hosts[0].builder().start(Start::Create).await.unwrap();
    first.call(&5).await.unwrap();
    let balance =
        move |to| Some(if to == address(99) { address([0, 1][turn.fetch_add(1, Relaxed) % 2]) } else { to });
    let second = hosts[1].builder().network(Routed(hosts[1].network.clone(), Arc::new(balance)));
    // On this network, the node has real threads.
    tokio::time::resume();
    let second = soon(second.bootstrap([address(99).to_string()])).await.unwrap();
    assert_eq!((second.ask(&Total).await, second.address()), (Ok(5), address(1)));
}

#[synod_slow::slow]
#[tokio::test]
async fn an_advertised_node_joins_through_a_load_balancer_that_at_first_leads_only_to_itself() {
    for (advertise, votes) in [("db-1:7000", true), ("10.0.0.2:7000", false)] {
        let (hosts, is_updated) = (hosts(2), Arc::new(AtomicBool::new(false)));
        let first = hosts[0].builder().start(Start::Create).await.unwrap();
        first.call(&5).await.unwrap();
        let to_first = Arc::clone(&is_updated);
        let balance =
            move |to| Some(if to == address(99) { address((!to_first.load(Relaxed)).into()) } else { to });
        let second = hosts[1].builder().network(Routed(hosts[1].network.clone(), Arc::new(balance)));
        let second = second.advertise(advertise).options(|it| it.votes = votes);
        let mut joining = tokio::spawn(second.bootstrap([address(99).to_string()]));
        tokio::time::timeout(Duration::from_secs(3), &mut joining).await.unwrap_err();
        is_updated.store(true, Relaxed);
        assert_eq!(running([joining]).await[0].ask(&Total).await, Ok(5));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_name_joins_through_another_name_that_at_first_leads_only_to_itself() {
    let hosts = hosts(2);
    let first = hosts[0].builder().start(Start::Create).await.unwrap();
    first.call(&5).await.unwrap();
    hosts[1].network.set_records("db", [hosts[1].ip]);
    let mut joining = [tokio::spawn(hosts[1].builder().advertise("db-1:7000").bootstrap(["db:7000"]))];
    assert_waiting(&mut joining).await;
    hosts[1].network.set_records("db", [hosts[1].ip, hosts[0].ip]);
    assert_eq!(running(joining).await[0].ask(&Total).await, Ok(5));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn an_advertised_node_creates_a_cluster_if_it_lists_an_address_of_its_own() {
    for (listen, advertise, entry) in [
        ("10.0.0.1:7000", Some("db-0:7000"), "DB-0:7000"),
        ("10.0.0.1:7000", Some("db-0:7000"), "10.0.0.1:7000"),
        ("10.0.0.1:7000", Some("10.0.0.1:7000"), "db-0:7000"),
        ("10.0.0.1:7000", Some("192.0.2.1:9000"), "10.0.0.1:7000"),
        ("alias:7000", Some("db-0:7000"), "alias:7000"),
        ("alias:7000", None, "db-0:7000"),
    ] {
        let host = hosts(1).remove(0);
        host.network.set_records("alias", [host.ip]);
        let builder =
            advertise.into_iter().fold(host.builder().listen(listen), synod::NodeBuilder::advertise);
        assert_eq!(soon(builder.bootstrap([entry])).await.unwrap().call(&1).await, Ok(1), "{entry}");
    }
}

/// A host with this IP address, on which a node listens at 0.0.0.0. Its peers see the source of its connections.
struct Leased(MemoryNetwork, IpAddr);

struct Wildcard(Box<dyn Listener>);

#[async_trait::async_trait]
impl Network for Leased {
    async fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(Wildcard(self.0.listen((self.1, address.port()).into()).await?)))
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<Box<dyn Stream>> {
        let (mut stream, IpAddr::V4(source)) = (self.0.connect(address).await?, self.1) else { panic!() };
        stream.write_u32(source.into()).await.map(|()| stream)
    }
}

#[async_trait::async_trait]
impl Listener for Wildcard {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(([0; 4], 7000).into())
    }

    async fn accept(&mut self) -> io::Result<(Box<dyn Stream>, SocketAddr)> {
        let (mut stream, _) = self.0.accept().await?;
        let source = stream.read_u32().await?.to_be_bytes();
        Ok((stream, (source, 50_000).into()))
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_listed_host_that_gets_another_address_can_lead_and_names_the_stale_one() {
    let mut hosts = hosts(3);
    let start = |host: &Host, list: [u8; 3]| {
        let builder = host.builder().network(Leased(host.network.clone(), host.ip)).listen("0.0.0.0:7000");
        tokio::spawn(builder.bootstrap(list.map(|it| address(it).to_string())))
    };
    let mut nodes = running(hosts.iter().map(|it| start(it, [0, 1, 2]))).await;
    let problems = async |node: &SumNode| node.admin().details().await.unwrap().problems.concat();
    hosts[2].ip = ip(7);
    for (sum, list) in [(1, [0, 1, 2]), (3, [0, 1, 7])] {
        nodes[2].stop().await;
        nodes[2] = running([start(&hosts[2], list)]).await.remove(0);
        nodes[2].admin().transfer(Some(3)).await.unwrap();
        let remote = Remote::connect_on(Leased(hosts[0].network.host(), ip(50)), [address(0).to_string()]);
        assert_eq!(remote.client::<Sum>().call(&1).await, Ok(sum));
        assert_eq!(nodes[1].call(&1).await, Ok(sum + 1));
        let is_named = async || problems(&nodes[2]).await.contains("10.0.0.3:7000 is stale");
        synod_kit::until_async(async || is_named().await == (sum == 1)).await;
    }
    assert_eq!((nodes[2].address(), problems(&nodes[0]).await), (address(7), String::new()));
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_name_with_a_final_dot_is_the_same_name() {
    let mut hosts = hosts(3);
    hosts.iter().for_each(|it| it.network.set_records(&format!("{}.", it.name), [it.ip]));
    let dotted = tokio::spawn(hosts[2].builder().bootstrap(["db-0.:7000 DB-1.:07000 db-2.:7000"]));
    let mut nodes = running([hosts[0].bootstrap(), hosts[1].bootstrap(), dotted]).await;
    nodes[0].call(&5).await.unwrap();
    hosts[2].wipe();
    nodes[2] = running([hosts[2].bootstrap()]).await.remove(0);
    assert_formed(&nodes).await;
}
