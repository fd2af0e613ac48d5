//! Every role against every kind of request.

use synod::{ChangeError, Network as _, Remote, Role, Tcp, Tls};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::tls::Pki;
use super::wire::{DENIED, DONE, Raw, with_bytes};
use super::{Sum, SumNode, Total, assert_says, soon};

const ROLES: [Role; 4] = [Role::ReadOnly, Role::Client, Role::Admin, Role::Peer];

async fn connect(node: &SumNode, tls: &Tls) -> Box<dyn synod::Stream> {
    tls.connect(Tcp::default().connect(node.address()).await.unwrap()).await.unwrap()
}

/// Each variant of a request, and the lowest role that may send it.
fn requests() -> Vec<(&'static str, Vec<u8>, Role)> {
    // 127.0.0.1:0, to which nobody can connect.
    let address = [0, 127, 0, 0, 1, 0];
    vec![
        ("call", with_bytes(0, &[0]), Role::Client),
        ("query", with_bytes(1, b""), Role::ReadOnly),
        ("join", [&[2, 7][..], &address].concat(), Role::Peer),
        ("move", [&[3, 9, 8][..], &address].concat(), Role::Peer),
        ("promote", vec![4, 1], Role::Admin),
        ("replace", vec![5, 1, 1], Role::Admin),
        ("remove", vec![6, 9], Role::Admin),
        ("transfer", vec![7, 1, 1], Role::Admin),
        ("overview", vec![8], Role::ReadOnly),
        ("stale query", with_bytes(9, b""), Role::ReadOnly),
        ("status", vec![10], Role::ReadOnly),
        ("lock operations", with_bytes(11, &[0, 0]), Role::Client),
        ("wait for locks", with_bytes(11, &[1, 0]), Role::Client),
        ("await holders", with_bytes(11, &[4, 0, 0]), Role::ReadOnly),
        ("save a value with a lock", with_bytes(11, &[2]), Role::Client),
        ("list locks", with_bytes(11, &[5, 0, 1]), Role::ReadOnly),
        ("check a migration", vec![12], Role::Admin),
        ("migrate", vec![13], Role::Admin),
        ("watch", vec![14, 0], Role::ReadOnly),
        ("read a register", with_bytes(15, &[0, 0]), Role::ReadOnly),
        ("write a register", with_bytes(15, &[0, 1, 0]), Role::Client),
        ("call as somebody else", vec![16, 1, b'x', 1, 0], Role::Peer),
        ("describe", vec![17, 7, 0, 0], Role::Peer),
        ("begin a backup", vec![18, 0, 0], Role::Admin),
        ("read a backup", vec![18, 1, 7], Role::Admin),
        ("create a group", vec![19, 0, 1, b'a', 1, b'k', 0, 0], Role::Client),
        ("describe a group", vec![19, 1, 1, b'a'], Role::ReadOnly),
        ("list groups", vec![19, 2, 0], Role::ReadOnly),
        ("delete a group", vec![19, 3, 1], Role::Admin),
        ("list the nodes of groups", vec![19, 4], Role::ReadOnly),
        ("drain", vec![19, 5, 1, 1], Role::Admin),
        ("report to the catalog", vec![19, 6, 0], Role::Peer),
    ]
}

#[synod_slow::slow]
#[tokio::test]
async fn each_request_needs_its_role_and_a_refusal_changes_nothing() {
    let pki = Pki::new();
    let node = pki.node().await;
    for role in ROLES {
        let (mut raw, _) = Raw::greet(connect(&node, &pki.tls("alice", role)).await).await.unwrap();
        for (name, request, required) in requests() {
            let before = node.status().committed;
            let response = soon(raw.request(&request)).await;
            assert_eq!(response[0] == DENIED, role < required, "{role}, {name}: {response:?}");
            if role < required {
                let why = format!("\"alice\" has the role {role}, and this request needs {required}");
                assert_says(String::from_utf8_lossy(&response), &why);
                assert_eq!(node.status().committed, before);
            }
        }
    }
}

#[tokio::test]
async fn the_clients_of_each_role_do_what_it_allows_and_report_the_rest() {
    let pki = Pki::new();
    let node = pki.node().await;
    let mut sum = 0;
    for role in ROLES {
        let remote = Remote::connect_tls(pki.tls("alice", role), [node.address().to_string()]);
        let (client, may_write) = (remote.client::<Sum>(), role >= Role::Client);
        let (total, mut watch) = client.ask_and_watch(&Total).await.unwrap();
        assert_eq!((total, node.call(&1).await, watch.next().await.unwrap().command), (sum, Ok(sum + 1), 1));
        sum += 1 + u64::from(may_write);
        let denied = |result: Result<(), String>| {
            result.inspect_err(|error| assert_says(error, "has the role")).is_err()
        };
        assert_eq!(denied(client.call(&1).await.map(drop).map_err(|it| it.to_string())), !may_write);
        assert_eq!(
            denied(remote.locks().lock(&role.to_string()).await.map(drop).map_err(|it| it.to_string())),
            !may_write
        );
        assert_eq!(
            denied(remote.admin().transfer(Some(1)).await.map_err(|it| it.to_string())),
            role < Role::Admin
        );
        assert_eq!(remote.registers().set("a", "b").await.err(), (!may_write).then_some(ChangeError::Denied));
        assert_eq!(remote.locks().holders("free").await.unwrap(), []);
        assert_eq!(remote.admin().overview().await.unwrap().leader, 1);
    }
}

#[tokio::test]
async fn only_peers_reach_consensus_and_gossip() {
    let pki = Pki::new();
    let node = super::builder(&synod::MemoryStorage::new()).tls(pki.tls("node", Role::Peer)).gossip("");
    let node = node.start(synod::Start::Bootstrap).await.unwrap();
    // A transport refuses this hello as that of another cluster, with the code 3.
    let mut hello = [&b"SYNODTCP\x03\0"[..], &[0; 72]].concat();
    hello.extend(synod::transport::store::snapshot::crc32c(0, &hello).to_le_bytes());
    for prefix in [&b""[..], b"M"] {
        let mut codes = Vec::new();
        for role in ROLES.map(Some).into_iter().chain([None]) {
            let mut stream = match role {
                Some(role) => connect(&node, &pki.tls("alice", role)).await,
                None => Tcp::default().connect(node.address()).await.unwrap(),
            };
            stream.write_all(&[prefix, &hello].concat()).await.unwrap();
            stream.flush().await.unwrap();
            let mut answer = [0; 12];
            soon(stream.read_exact(&mut answer)).await.unwrap();
            codes.push(answer[10]);
        }
        let (role, plaintext) = (13, 12);
        assert_eq!(codes, [role, role, role, 3, plaintext]);
    }
}

#[tokio::test]
async fn only_its_owner_can_use_a_session() {
    let pki = Pki::new();
    let node = pki.node().await;
    let open = async |name, role| Raw::greet(connect(&node, &pki.tls(name, role)).await).await.unwrap().0;
    let mut alice = open("alice", Role::Client).await;
    assert_eq!(alice.request(&with_bytes(0, &[0])).await[0], DONE);
    // Adds 5, as the first command of the session that the last entry has opened.
    let session = node.handle().read(synod::Consistency::Linearizable, synod::Replica::last).await.unwrap();
    let call = with_bytes(0, &[&[4][..], &session.to_le_bytes(), &1u64.to_le_bytes(), &[5]].concat());
    let unknown = alice.request(&with_bytes(0, &[&[4][..], &[0xee; 16], &[5]].concat())).await;

    for (name, role) in [("bob", Role::Client), ("bob", Role::Admin), ("node", Role::Peer)] {
        assert_eq!(open(name, role).await.request(&call).await, unknown);
    }
    let forged = with_bytes(0, &[&b"\x0a\x05alice"[..], &call[2..]].concat());
    assert_ne!(open("bob", Role::Client).await.request(&forged).await[0], DONE);
    assert_eq!(node.ask(&Total).await, Ok(0));

    let reply = open("alice", Role::Client).await.request(&call).await;
    assert_eq!(node.ask(&Total).await, Ok(5));
    assert_eq!(
        (alice.request(&call).await, open("bob", Role::Client).await.request(&call).await),
        (reply, unknown)
    );
}
