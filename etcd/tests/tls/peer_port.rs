//! The peer port gives no client more than its permissions.

use std::net::SocketAddr;
use std::time::Duration;

use synod::{PemFiles, Remote, Role, Tls};
use synod_kit::{Process, TIMEOUT};

use super::{MUTUAL, Pki, SERVER_ONLY};

const BOTH_USAGES: &str = "extendedKeyUsage=serverAuth,clientAuth";
const SERVING: &str = "serving etcd's API";

/// A member on a loopback address of its own, with a certificate for only that address.
struct Host<'a> {
    pki: &'a Pki,
    name: String,
    peer: SocketAddr,
    client: SocketAddr,
    scheme: &'static str,
}

impl<'a> Host<'a> {
    fn new(pki: &'a Pki, number: u8, scheme: &'static str) -> Self {
        let [mut peer, client] = synod_kit::ports::reserve_many().unwrap();
        peer.set_ip([127, 0, 0, number].into());
        let name = format!("host-{number}");
        pki.issue(&name, "ca", &format!("{BOTH_USAGES} subjectAltName=IP:{}", peer.ip()));
        Self { pki, name, peer, client, scheme }
    }

    fn url(&self) -> String {
        format!("{}://{}", self.scheme, self.peer)
    }

    /// Joins the others, if there are any.
    fn start(&self, others: &[&Self], flags: &str) -> Process {
        let Self { pki, name, client, .. } = self;
        let list = Vec::from_iter(others.iter().chain([&self]).map(|it| format!("{}={}", it.name, it.url())));
        let state = if others.is_empty() { "new" } else { "existing" };
        let mut arguments = format!(
            "--name {name} --listen-client-urls https://{client} --listen-peer-urls {} {flags} \
             --initial-cluster {} --initial-cluster-state {state}",
            self.url(),
            list.join(",")
        );
        if self.scheme == "https" {
            arguments += &format!(
                " --peer-cert-file {name}.crt --peer-key-file {name}.key --peer-trusted-ca-file ca.crt"
            );
        }
        let mut command = pki.0.command(env!("CARGO_BIN_EXE_synod-etcd"), &arguments);
        let log = pki.path(&format!("{name}-{}.log", synod_kit::ports::reserve().unwrap().port()));
        Process::start(command.env_clear(), &log).unwrap()
    }

    fn serve(&self, others: &[&Self], flags: &str) -> Process {
        let mut process = self.start(others, flags);
        process.wait_for_line(SERVING).unwrap();
        process
    }

    fn as_root(&self, path: &str, body: &str) -> String {
        self.pki.curl("root", &format!("https://{}/v3/{path} -d {body}", self.client)).unwrap()
    }

    /// Returns the new member's id.
    fn add(&self, new: &Self) -> String {
        let added = self.as_root("cluster/member/add", &format!(r#"{{"peerURLs":["{}"]}}"#, new.url()));
        let added: serde_json::Value = serde_json::from_str(&added).unwrap();
        added.pointer("/member/ID").unwrap().as_str().unwrap().to_owned()
    }

    fn enable_auth(&self) {
        for name in ["root", "client"] {
            self.as_root(
                "auth/user/add",
                &format!(r#"{{"name":"{name}","options":{{"no_password":true}}}}"#),
            );
        }
        self.as_root("auth/user/grant", r#"{"user":"root","role":"root"}"#);
        self.as_root("auth/enable", "{}");
    }

    /// As `synodctl backup` does it. Without a certificate's name, it uses plaintext.
    async fn backup(&self, certificate: Option<&str>) -> Result<(), String> {
        let nodes = [self.peer.to_string()];
        let remote = certificate.map_or_else(
            || Remote::connect(&nodes),
            |name| {
                let [cert, key] = ["crt", "key"].map(|it| self.pki.path(&format!("{name}.{it}")));
                let files = PemFiles::mutual(cert, key, self.pki.path("ca.crt")).default_role(Role::Peer);
                Remote::connect_tls(Tls::from_files(files).unwrap(), &nodes)
            },
        );
        let file = tempfile::tempdir().unwrap();
        remote.admin().backup(file.path().join("backup")).await.map(drop).map_err(|it| it.to_string())
    }
}

fn pki() -> Pki {
    let pki = Pki::new();
    pki.issue("root", "ca", super::CLIENT);
    pki
}

#[synod_slow::slow]
#[tokio::test]
async fn with_one_ca_only_the_certificate_of_a_member_opens_the_peer_port() {
    let pki = pki();
    let host = Host::new(&pki, 2, "https");
    let _server = host.serve(&[], MUTUAL);
    host.enable_auth();
    pki.issue("unnamed", "ca", BOTH_USAGES);
    pki.issue("elsewhere", "ca", &format!("{BOTH_USAGES} subjectAltName=DNS:app,DNS:localhost,IP:127.0.0.1"));
    pki.issue("neighbour", "ca", "extendedKeyUsage=clientAuth subjectAltName=IP:127.0.0.2");
    pki.issue("admin", "ca", "subjectAltName=DNS:admin.synod,IP:127.0.0.2");
    for name in ["client", "unnamed", "elsewhere", "neighbour", "admin"] {
        let error = host.backup(Some(name)).await.expect_err(name);
        assert!(error.contains("refused our certificate"), "{name}: {error}");
    }
    pki.issue("renewed", "ca", &format!("{BOTH_USAGES} subjectAltName=IP:127.0.0.2"));
    for name in [&host.name, "renewed"] {
        host.backup(Some(name)).await.unwrap();
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn the_clients_of_a_former_ca_stay_off_the_peer_port() {
    let pki = pki();
    let host = Host::new(&pki, 2, "https");
    let _server = host.serve(&[], &format!("{SERVER_ONLY} --trusted-ca-file other.crt"));
    assert!(host.backup(Some("client")).await.unwrap_err().contains("refused our certificate"));
    host.backup(Some(&host.name)).await.unwrap();
}

#[synod_slow::slow]
#[tokio::test]
async fn a_list_of_names_says_who_is_a_member() {
    let pki = pki();
    let host = Host::new(&pki, 2, "https");
    let _server = host.serve(&[], &format!("{MUTUAL} --peer-cert-allowed-cn client"));
    host.backup(Some("client")).await.unwrap();
}

#[synod_slow::slow]
#[test]
fn with_one_ca_a_node_joins_only_after_member_add() {
    let pki = pki();
    let [first, second] = [2, 3].map(|it| Host::new(&pki, it, "https"));
    let _first = first.serve(&[], MUTUAL);
    first.enable_auth();
    let mut uninvited = second.start(&[&first], MUTUAL);
    assert!(!uninvited.wait(TIMEOUT / 3).unwrap().success());
    assert!(uninvited.printed().unwrap().contains("refused our certificate"));
    first.add(&second);
    second.serve(&[&first], MUTUAL);
}

#[synod_slow::slow]
#[test]
fn a_member_follows_a_leader_that_was_added_while_it_was_down() {
    let pki = pki();
    let [first, second, third, late] = [2, 3, 4, 5].map(|it| Host::new(&pki, it, "https"));
    let mut servers = vec![first.serve(&[], MUTUAL)];
    let mut join = |host: &Host<'_>| {
        let id = first.add(host);
        servers.push(host.serve(&[&first], MUTUAL));
        let list = || first.as_root("cluster/member/list", r#"{"linearizable":true}"#);
        synod_kit::until(|| !list().contains("isLearner"));
        id
    };
    join(&second);
    join(&third);
    servers.pop().unwrap().terminate().unwrap();
    let id = first.add(&late);
    let _late = late.serve(&[&first], MUTUAL);
    let url =
        format!(r#"https://{}/v3/maintenance/transfer-leadership -d {{"targetID":"{id}"}}"#, first.client);
    synod_kit::until(|| pki.curl("root", &url).is_ok());
    third.serve(&[&first], MUTUAL);
}

#[synod_slow::slow]
#[tokio::test]
async fn after_auth_enable_a_port_without_tls_gives_no_backup_and_admits_only_added_nodes() {
    let pki = pki();
    let [first, second] = [2, 3].map(|it| Host::new(&pki, it, "http"));
    let _first = first.serve(&[], MUTUAL);
    first.backup(None).await.unwrap();
    first.enable_auth();
    let error = first.backup(None).await.unwrap_err();
    assert!(error.contains("etcdctl snapshot save"), "{error}");
    let mut uninvited = second.start(&[&first], MUTUAL);
    uninvited.wait_for_line("etcdctl member add").unwrap();
    assert!(!first.as_root("cluster/member/list", "{}").contains(&second.url()));
    first.add(&second);
    uninvited.wait_for_line(SERVING).unwrap();
}

#[synod_slow::slow]
#[tokio::test]
async fn a_port_without_tls_gives_no_backup_while_its_member_restarts() {
    let pki = pki();
    let host = Host::new(&pki, 2, "http");
    let mut server = host.serve(&[], MUTUAL);
    host.enable_auth();
    for _ in 0..3 {
        server.kill().unwrap();
        server = host.start(&[], MUTUAL);
        // A new caller in every few milliseconds, so that some arrive before the start has ended.
        let callers = (0..100).map(async |number| {
            crate::support::pass(Duration::from_millis(10) * number).await;
            host.backup(None).await.unwrap_err()
        });
        futures_util::future::join_all(callers).await;
        server.wait_for_line(SERVING).unwrap();
        let error = host.backup(None).await.unwrap_err();
        assert!(error.contains("etcdctl snapshot save"), "{error}");
    }
}
