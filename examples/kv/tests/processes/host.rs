//! What a host does to `synod-kv`: signals, a log that nobody reads, and commands that run as root.

use std::time::{Duration, SystemTime};

use synod::{Authority, Role};
use synod_kit::{Process, Signal};

use super::serve::{Site, free_ports};

/// Writes the settings for a cluster of one node, and returns its two ports.
fn configure(site: &Site, settings: &str) -> (u16, u16) {
    let [port, http] = free_ports();
    let addresses =
        format!("listen = '127.0.0.1:{port}'\nbootstrap = '127.0.0.1:{port}'\nhttp = '127.0.0.1:{http}'");
    site.write("synod.toml", &format!("data = 'data'\n{addresses}\n{settings}"));
    (port, http)
}

fn start(site: &mut Site, settings: &str, level: &str) -> (u16, u16, Process) {
    let (port, http) = configure(site, settings);
    site.spawn("serve --config synod.toml", &[("RUST_LOG", level)]);
    (port, http, site.nodes.take(0).unwrap())
}

#[synod_slow::slow]
#[test]
fn sighup_reloads_the_credentials_and_says_whether_they_were_taken() {
    let mut site = Site::new();
    let (_, http, mut node) =
        start(&mut site, "[tls]\ncert = 'peer.pem'\nkey = 'peer.pem'\nca = 'ca.pem'", "info");
    let ready = format!("--cert read-only.pem https://localhost:{http}/readyz");
    site.wait_for(200, &ready);

    site.write("peer.pem", "not a certificate");
    node.signal(Signal::HUP).unwrap();
    node.wait_for_line("SIGHUP: keeping the previous TLS credentials").unwrap();
    site.wait_for(200, &ready);

    let authority = Authority::from_secret_file(site.nodes.directory().join("secret")).unwrap();
    let (now, hour) = (SystemTime::now(), Duration::from_secs(3600));
    let hosts = ["localhost", "renewed.test"].map(String::from);
    let renewed = authority.issue("renewed", Role::Peer, &hosts, now - hour..now + hour).unwrap();
    site.write("peer.pem", &format!("{}{}", renewed.certificate_pem(), renewed.key_pem()));
    node.signal(Signal::HUP).unwrap();
    node.wait_for_line("SIGHUP: the TLS credentials are those of the files").unwrap();
    let by_new_name = format!("--resolve renewed.test:{http}:127.0.0.1 https://renewed.test:{http}/livez");
    assert_ne!(site.curl(&format!("--cert read-only.pem {by_new_name}")).0, 0);
    node.terminate().unwrap();
}

#[synod_slow::slow]
#[test]
fn a_log_that_nobody_reads_stops_neither_writes_nor_the_end_of_the_process() {
    let site = Site::new();
    let (_, http) = configure(&site, "");
    let (log, pipe) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC).unwrap();
    let mut command = site.server("serve --config synod.toml");
    let mut node = Process::spawn(command.env("RUST_LOG", "info").stderr(pipe)).unwrap();
    let capacity = rustix::pipe::fcntl_setpipe_size(&log, 1).unwrap();
    site.wait_for(200, &format!("http://localhost:{http}/readyz"));
    // Each signal adds a line of over 100 bytes, so these overflow the pipe.
    for key in 0..capacity / 100 + 4 {
        node.signal(Signal::HUP).unwrap();
        assert_eq!(site.curl(&format!("-X PUT -d v http://localhost:{http}/kv/{key}")).0, 200);
    }
    assert!(rustix::io::ioctl_fionread(&log).unwrap() + 500 > capacity as u64);
    assert!(
        site.curl(&format!("http://localhost:{http}/metrics")).1.contains("\nsynod_log_lines_dropped_total ")
    );
    node.terminate().unwrap();
}

#[test]
fn the_client_says_which_kind_of_address_it_expects() {
    for settings in ["", "tls.secret_file = 'secret'"] {
        let mut site = Site::new();
        let (port, _, mut node) = start(&mut site, settings, "info");
        node.wait_for_line("opened the log").unwrap();
        let begun = std::time::Instant::now();
        let output = site.client(&format!("--node http://127.0.0.1:{port} --timeout 60 get k"));
        assert!(begun.elapsed().as_secs() < 60, "it has retried until the timeout");
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2));
        assert!(error.contains("a node's own address, such as"), "{error}");
    }
}

#[synod_slow::slow]
#[test]
fn inspect_changes_nothing() {
    let mut site = Site::new();
    let (_, http, mut node) = start(&mut site, "", "error");
    site.wait_for(200, &format!("-X PUT -d v http://localhost:{http}/kv/k"));
    node.terminate().unwrap();
    std::fs::create_dir(site.nodes.directory().join("empty")).unwrap();
    let files = || site.nodes.command("find", r"data empty -printf %p:%i:%s:%C@\n").output().unwrap().stdout;
    let before = files();
    let inspect = |data: &str| site.server(&format!("inspect --data {data}")).output().unwrap().stdout;
    assert!(inspect("data").starts_with(b"term 1, index "));
    assert_eq!(inspect("empty"), b"term 0, index 0\n");
    assert_eq!(String::from_utf8(files()), String::from_utf8(before));

    // After a disaster, the survivors must be comparable even if some of their other files are damaged.
    let intact = inspect("data");
    std::fs::create_dir_all(site.nodes.directory().join("data/groups-snapshots")).unwrap();
    site.write(&format!("data/groups-snapshots/{:020}.snapshot", 1), "damaged");
    let output = site.server("inspect --data data").env("RUST_LOG", "warn").output().unwrap();
    assert!(output.status.success() && output.stdout == intact, "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("data is not intact"), "{output:?}");
}

#[test]
fn a_port_that_is_taken_is_reported_once() {
    let (site, taken) = (Site::new(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let taken = taken.local_addr().unwrap();
    for ports in
        [format!("--address {taken} --http 127.0.0.1:0"), format!("--address 127.0.0.1:0 --http {taken}")]
    {
        let output = site.server(&format!("bootstrap --data data {ports}")).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && error.contains(&taken.to_string()), "{error}");
        assert_eq!(error.matches("in use").count(), 1, "{error}");
    }
}

/// The tests of `synodctl` run the page's other commands.
#[synod_slow::slow]
#[test]
fn the_commands_in_the_page_on_backups_recover_a_stopped_node() {
    let mut site = Site::new();
    let (_, http, mut node) = start(&mut site, "", "error");
    site.wait_for(200, &format!("-X PUT -d v http://localhost:{http}/kv/k"));
    let running = site.server("recover --data data").output().unwrap();
    assert!(
        String::from_utf8_lossy(&running.stderr).contains("stop the program that uses it"),
        "{running:?}"
    );
    node.terminate().unwrap();

    let page = include_str!("../../../../docs/backups.md");
    let commands = Vec::from_iter(page.split('`').filter_map(|code| code.strip_prefix("synod-kv ")));
    assert!(commands.contains(&"recover --data /var/lib/synod"), "{commands:?}");
    for command in commands {
        // The page also names commands without their directory.
        let arguments = format!("{} --data data", command.trim_end_matches(" --data /var/lib/synod"));
        let output = site.server(&arguments).output().unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
    }
    let (_, http, _node) = start(&mut site, "", "error");
    site.wait_for(200, &format!("http://localhost:{http}/readyz"));
    assert_eq!(site.curl(&format!("http://localhost:{http}/kv/k")), (200, "v".to_owned()));
}
