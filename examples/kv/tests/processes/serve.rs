//! `synod-kv serve`, with `synod-kv-client`, `curl` and `openssl` as its clients.

use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, SystemTime};

use anyhow::ensure;
use synod::{Authority, Role};
use synod_kit::{Cluster, Piped, TIMEOUT, Wait};

/// A directory with credentials, and the nodes that run in it.
pub(super) struct Site {
    pub(super) nodes: Cluster,
}

impl Site {
    /// Writes `secret`, `ca.pem`, and a certificate with its key for each role and for some callers that must be refused.
    pub(super) fn new() -> Self {
        let site = Self { nodes: Cluster::new(0).unwrap() };
        site.write("secret", &Authority::new_secret().unwrap());
        let own = Authority::from_secret_file(site.nodes.directory().join("secret")).unwrap();
        site.write("ca.pem", own.certificate_pem());
        let (now, hour) = (SystemTime::now(), Duration::from_secs(3600));
        let issue = |authority: &Authority, name: &str, role, end| {
            let issued = authority.issue(name, role, &["localhost".to_owned()], now - 9 * hour..end).unwrap();
            site.write(&format!("{name}.pem"), &format!("{}{}", issued.certificate_pem(), issued.key_pem()));
        };
        for role in [Role::ReadOnly, Role::Client, Role::Admin, Role::Peer] {
            issue(&own, &role.to_string(), role, now + hour);
        }
        issue(&own, "expired", Role::Peer, now - hour);
        issue(&Authority::generate().unwrap(), "foreign", Role::Peer, now + hour);
        site
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.nodes.directory().join(name), text).unwrap();
    }

    pub(super) fn server(&self, arguments: &str) -> Command {
        self.nodes.command(env!("CARGO_BIN_EXE_synod-kv"), &format!("{arguments} --exit-with-parent"))
    }

    pub(super) fn spawn(&mut self, arguments: &str, variables: &[(&str, &str)]) {
        let (node, mut command) = (self.nodes.running().count(), self.server(arguments));
        command.envs(variables.iter().copied());
        self.nodes.start(node, command).unwrap();
    }

    /// Starts a cluster of one node with these further settings, and returns its two ports.
    fn single(&mut self, settings: &str) -> (u16, u16) {
        let [port, http] = free_ports();
        let addresses =
            format!("listen = '127.0.0.1:{port}'\nbootstrap = 'localhost:{port}'\nhttp = '127.0.0.1:{http}'");
        self.write("synod.toml", &format!("data = '{port}'\n{addresses}\n{settings}"));
        self.spawn("serve --config synod.toml --http-host kv.test", &[]);
        self.wait_for(200, &format!("--cert peer.pem https://localhost:{http}/status"));
        (port, http)
    }

    pub(super) fn client(&self, arguments: &str) -> Output {
        self.nodes.command(env!("CARGO_BIN_EXE_synod-kv-client"), arguments).output().unwrap()
    }

    /// The status, which is 0 without a response, and the body.
    pub(super) fn curl(&self, arguments: &str) -> (u16, String) {
        let common =
            "-q --silent --globoff --noproxy * --max-time 20 --cacert ca.pem --write-out %{http_code}";
        let output = self.nodes.command("curl", &format!("{common} {arguments}")).output().unwrap();
        let output = String::from_utf8(output.stdout).unwrap();
        let (body, status) = output.split_at(output.len() - 3);
        (status.parse().unwrap(), body.to_owned())
    }

    pub(super) fn wait_for(&self, status: u16, arguments: &str) {
        let attempt = || {
            let response = self.curl(arguments);
            ensure!(response.0 == status, "{response:?}");
            Ok(())
        };
        Wait::within(Duration::from_secs(30)).eventually(arguments, attempt).unwrap();
    }
}

pub(super) fn free_ports<const N: usize>() -> [u16; N] {
    synod_kit::ports::reserve_many().unwrap().map(|it| it.port())
}

#[test]
fn three_nodes_with_one_file_become_one_cluster() {
    let (mut site, [a, b, c, http @ ..]) = (Site::new(), free_ports::<6>());
    let peers = format!("localhost:{a},localhost:{b},localhost:{c}");
    site.write("synod.toml", &format!("bootstrap = '{peers}'\n[tls]\nsecret_file = 'secret'"));
    for (port, http) in [c, a, b].into_iter().zip(http) {
        let (data, listen, any) = (port.to_string(), format!("0.0.0.0:{port}"), format!("0.0.0.0:{http}"));
        site.spawn(
            "serve --config synod.toml",
            &[("SYNOD_DATA", &data), ("SYNOD_LISTEN", &listen), ("SYNOD_HTTP", &any)],
        );
        if port == c {
            site.wait_for(200, &format!("--cert read-only.pem https://localhost:{http}/livez"));
            let get = |path| site.curl(&format!("--cert read-only.pem https://localhost:{http}/{path}"));
            for (path, status) in [("readyz", 503), ("", 200)] {
                assert!(
                    matches!(get(path), (found, body) if found == status && body.contains("is starting")),
                    "{path}"
                );
            }
            assert_eq!(get("kv/k").0, 503);
            let metrics = get("metrics").1;
            assert!(
                metrics.contains("\nsynod_starting 1\n") && metrics.contains("\nsynod_has_leader 0\n"),
                "{metrics}"
            );
            for scheme in ["http", "https"] {
                let hidden = "unavailable; a client with a certificate sees why\n".to_owned();
                assert_eq!(site.curl(&format!("{scheme}://localhost:{http}/readyz")), (503, hidden));
            }
        }
    }
    let stored = site.client("--config synod.toml --timeout 30 put k v");
    assert!(stored.status.success(), "{stored:?}");
    for http in http {
        site.wait_for(200, &format!("--cert read-only.pem https://localhost:{http}/readyz"));
        site.wait_for(200, &format!("--cert client.pem https://127.0.0.1:{http}/kv/k"));
    }
    assert_eq!(site.client(&format!("get k --node {peers} --tls-secret-file secret")).stdout, b"v\n");
    let reader = format!("--node {peers} --tls-cert read-only.pem --tls-key read-only.pem --tls-ca ca.pem");
    assert_eq!(site.client(&format!("{reader} put k other")).status.code(), Some(2));
    assert_eq!(site.client(&format!("--node {peers} --timeout 1 put k other")).status.code(), Some(2));
    assert_eq!(site.client(&format!("{reader} get k")).stdout, b"v\n");
}

#[synod_slow::slow]
#[test]
fn each_role_may_send_only_its_requests() {
    let mut site = Site::new();
    let url = format!("https://localhost:{}", site.single("tls.secret_file = 'secret'").1);
    let session = site.curl(&format!("--cert peer.pem -X POST {url}/session")).1;
    let session: String = session.chars().filter(char::is_ascii_digit).collect();
    let in_session = format!("-X PUT -d new -H X-Client-Id:{session} -H X-Request-Id:1");
    let requests = [
        ("", "kv/k", Role::ReadOnly),
        ("--head", "kv/k", Role::ReadOnly),
        ("", "status", Role::ReadOnly),
        ("", "metrics", Role::ReadOnly),
        ("", "livez", Role::ReadOnly),
        ("", "readyz", Role::ReadOnly),
        ("", "", Role::ReadOnly),
        ("-X PUT -d new", "kv/k", Role::Client),
        ("-X DELETE", "kv/k", Role::Client),
        ("-X POST", "session", Role::Peer),
        (&in_session, "kv/k", Role::Peer),
    ];
    for (flags, path, required) in requests {
        assert_eq!(site.curl(&format!("--cert peer.pem -X PUT -d old {url}/kv/k")).0, 200);
        for stranger in ["--cert expired.pem", "--cert foreign.pem"] {
            assert_eq!(site.curl(&format!("{stranger} {flags} {url}/{path}")).0, 0, "{stranger}");
        }
        for url in [url.clone(), url.replace("https", "http")] {
            let expected = if path.ends_with('z') { 200 } else { 403 };
            assert_eq!(site.curl(&format!("{flags} {url}/{path}")).0, expected, "{flags} {url}/{path}");
        }
        let from_page = format!("--cert peer.pem -H Sec-Fetch-Site:cross-site {flags} {url}/{path}");
        assert_eq!(site.curl(&from_page).0, 403);
        for role in [Role::ReadOnly, Role::Client, Role::Admin, Role::Peer] {
            if role == required {
                assert_eq!(site.curl(&format!("--cert peer.pem {url}/kv/k")).1, "old", "{flags}");
            }
            let (status, body) = site.curl(&format!("--cert {role}.pem {flags} {url}/{path}"));
            assert_eq!(status, if role < required { 403 } else { 200 }, "{role} {flags}: {body}");
        }
    }
    let metrics = site.curl(&format!("--cert read-only.pem {url}/metrics")).1;
    for reason in ["http_forbidden", "http_tls"] {
        assert!(metrics.contains(&format!("synod_refusals_total{{reason=\"{reason}\"}}")), "{metrics}");
    }
}

#[synod_slow::slow]
#[test]
fn openssl_and_curl_verify_the_names_of_a_node() {
    let mut site = Site::new();
    let (_, http) = site.single("tls.secret_file = 'secret'");
    let flags = "-quiet -verify_return_error -verify_hostname kv.test -CAfile ca.pem -cert read-only.pem";
    let mut openssl = site.nodes.command("openssl", &format!("s_client -connect 127.0.0.1:{http} {flags}"));
    let mut openssl = Piped::start(openssl.stderr(Stdio::null())).unwrap();
    openssl.send("GET /status HTTP/1.0\r\n\r").unwrap();
    assert_eq!(openssl.receive(TIMEOUT).unwrap(), "HTTP/1.0 200 OK");
    openssl.process.finish().unwrap();
    for (name, status) in [("kv.test", 200), ("other.test", 0)] {
        let target = format!("--resolve {name}:{http}:127.0.0.1 https://{name}:{http}/status");
        assert_eq!(site.curl(&format!("--cert client.pem {target}")).0, status, "{name}");
    }
}

#[synod_slow::slow]
#[test]
fn the_largest_value_and_a_watch_pass_through_tls() {
    let mut site = Site::new();
    let url = format!("https://localhost:{}", site.single("tls.secret_file = 'secret'").1);
    let value = "v".repeat(256 << 10);
    site.write("value", &value);
    assert_eq!(site.curl(&format!("--cert client.pem --upload-file value {url}/kv/k")).0, 200);
    assert!(site.curl(&format!("--cert read-only.pem {url}/kv/k")).1 == value);
    assert!(site.curl(&format!("--cert read-only.pem --max-time 3 {url}/watch?after=0")).1.contains(&value));
}

#[synod_slow::slow]
#[test]
fn during_a_migration_the_port_takes_both_plaintext_and_tls() {
    let mut site = Site::new();
    for mode in ["allow", "prefer"] {
        let (_, http) = site
            .single(&format!("[tls]\ncert = 'peer.pem'\nkey = 'peer.pem'\nca = 'ca.pem'\nmode = '{mode}'"));
        assert_eq!(site.curl(&format!("-X PUT -d v http://localhost:{http}/kv/k")).0, 200);
        assert_eq!(
            site.curl(&format!("--cert read-only.pem -X DELETE https://localhost:{http}/kv/k")).0,
            403
        );
    }
}

#[synod_slow::slow]
#[test]
fn the_environment_alone_configures_a_node_on_ipv6() {
    let (mut site, [port, http]) = (Site::new(), free_ports());
    // Containers often have no IPv6. Its notation for an IPv4 address takes the same path.
    let host = if TcpListener::bind("[::1]:0").is_ok() { "[::1]" } else { "[::ffff:127.0.0.1]" };
    let (own, http) = (format!("{host}:{port}"), format!("{host}:{http}"));
    let variables =
        [("SYNOD_DATA", "data"), ("SYNOD_LISTEN", &own), ("SYNOD_BOOTSTRAP", &own), ("SYNOD_HTTP", &http)];
    site.spawn("serve", &variables);
    site.wait_for(200, &format!("-X PUT -d v http://{http}/kv/k"));
    let mut client = site.nodes.command(env!("CARGO_BIN_EXE_synod-kv-client"), "get k");
    assert_eq!(client.envs(variables).output().unwrap().stdout, b"v\n");
}

#[test]
fn the_released_commands_take_further_host_names() {
    let (mut site, [port, http]) = (Site::new(), free_ports());
    let addresses = format!("--address 127.0.0.1:{port} --http 127.0.0.1:{http}");
    site.spawn(&format!("bootstrap --data data {addresses} --http-host a.test,b.test:80"), &[]);
    for (name, status) in [("a.test", 200), ("B.test.:8080", 200), ("c.test", 403)] {
        site.wait_for(
            status,
            &format!("-H Accept-Language:en -H Host:{name} http://127.0.0.1:{http}/status"),
        );
    }
}

#[test]
fn a_node_from_flags_answers_probes_while_it_joins_and_holds_other_requests() {
    let (mut site, [port, http, seed, seed_http]) = (Site::new(), free_ports());
    site.spawn(
        &format!("join 127.0.0.1:{seed} --data b --address 127.0.0.1:{port} --http 127.0.0.1:{http}"),
        &[],
    );
    site.wait_for(200, &format!("http://127.0.0.1:{http}/livez"));
    let mut early = TcpStream::connect(("127.0.0.1", http)).unwrap();
    early.write_all(b"GET /status HTTP/1.0\r\n\r\n").unwrap();
    assert_eq!(site.curl(&format!("http://127.0.0.1:{http}/readyz")).0, 503);
    site.spawn(&format!("create --data a --address 127.0.0.1:{seed} --http 127.0.0.1:{seed_http}"), &[]);
    let response = std::io::read_to_string(early).unwrap();
    assert!(response.starts_with("HTTP/1.0 200"), "{response}");
}

#[test]
fn a_node_that_cannot_serve_says_why() {
    let (site, [port]) = (Site::new(), free_ports());
    let cases = [
        ("http = '0.0.0.0:0'", "allow_plaintext = true"),
        ("http = '0.0.0.0:0'\ntls = { secret_file = 'secret', mode = 'prefer' }", "allow_plaintext = true"),
        ("http = '127.0.0.1:0'", "contains no node"),
        ("htp = '127.0.0.1:0'", "synod.toml:3: unknown key `htp`; did you mean `http`?"),
    ];
    for (settings, expected) in cases {
        site.write("synod.toml", &format!("data = 'data'\nlisten = '127.0.0.1:{port}'\n{settings}"));
        let output = site.server("serve --config synod.toml").output().unwrap();
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(expected),
            "{output:?}"
        );
    }
}
