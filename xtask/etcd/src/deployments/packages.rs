//! Servers that are configured by variables or by a file.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::net::UnixDatagram;

use anyhow::{Context as _, Result, ensure};
use synod_etcd_check::{Run, tools};
use synod_kit::output;

use super::host::{Host, members, serve_all, while_running};
use crate::etcdctl::commands::refused;

/// In the sandbox's own `/run`.
const NOTIFY_SOCKET: &str = "/run/notify";

/// What Bitnami's image and chart set on every replica, without the prefix `ETCD_`. Many are only for the image's scripts.
const BITNAMI: &str = "BASE_DIR=/opt/bitnami/etcd VOLUME_DIR=/bitnami/etcd BIN_DIR=/opt/bitnami/etcd/bin
    CONF_DIR=/opt/bitnami/etcd/conf DEFAULT_CONF_DIR=/opt/bitnami/etcd/conf.default TMP_DIR=/opt/bitnami/etcd/tmp
    CONF_FILE=/opt/bitnami/etcd/conf/etcd.yaml SNAPSHOTS_DIR=/snapshots SNAPSHOT_HISTORY_LIMIT=1
    INIT_SNAPSHOTS_DIR=/init-snapshot INIT_SNAPSHOT_FILENAME= NEW_MEMBERS_ENV_FILE=data/new_member_envs
    DAEMON_USER=etcd DAEMON_GROUP=etcd ROOT_PASSWORD=unlogged CLUSTER_DOMAIN=etcd-headless ON_K8S=yes
    START_FROM_SNAPSHOT=no DISASTER_RECOVERY=no SERVICE_HOST=10.96.0.9 SERVICE_PORT=2379 PORT=tcp://10.96.0.9:2379
    DATA_DIR=data LOG_LEVEL=info LISTEN_CLIENT_URLS=http://0.0.0.0:2379 LISTEN_PEER_URLS=http://0.0.0.0:2380
    AUTO_TLS=false PEER_AUTO_TLS=false CLIENT_CERT_AUTH=false CERT_FILE= KEY_FILE= TRUSTED_CA_FILE=
    INITIAL_CLUSTER_TOKEN=etcd-cluster-k8s INITIAL_CLUSTER_STATE=new
    AUTH_TOKEN=jwt,priv-key=jwt-token.pem,sign-method=RS256,ttl=10m";

const CONFIG_FILE: &str = "name: 'from-file'
data-dir: stored # a comment
wal-dir:
listen-client-urls: http://localhost:4001
advertise-client-urls: http://localhost:4001
quota-backend-bytes: 0
max-request-bytes: 2000
enable-v2: true
proxy: 'off'
auto-compaction-retention: \"1\"
experimental-watch-progress-notify-interval: 5000000000
log-outputs: [stderr]
client-transport-security:
  cert-file:
  auto-tls: false
";

/// Does what systemd would do with the files of the package, but keeps the data in the host's directory.
pub(super) fn debian(run: &Run) -> Result<()> {
    let ([host], etcd) = (Host::several(run, "debian")?, tools::etcd()?);
    let package = etcd.ancestors().nth(3).context("there is no package")?;
    let unit = fs::read_to_string(package.join("usr/lib/systemd/system/etcd.service"))?;
    let unit = unit.replace("%H", &host.name).replace("=/var/", "=var/");
    let defaults = fs::read_to_string(package.join("etc/default/etcd"))?;
    let settings = |key| unit.lines().filter_map(move |line| line.strip_prefix(key));
    let lines = settings("Environment=").chain(defaults.lines().filter(|it| !it.starts_with('#')));
    let variables = BTreeMap::from_iter(lines.filter_map(|it| it.split_once('=')));
    let arguments = settings("ExecStart=/usr/bin/etcd").next().context("the unit starts no etcd")?;
    let arguments = arguments.replace("$DAEMON_ARGS", variables.get("DAEMON_ARGS").unwrap_or(&""));

    let systemd = UnixDatagram::bind(NOTIFY_SOCKET)?;
    systemd.set_nonblocking(true)?;
    let mut server =
        host.start(host.program(&arguments)?.envs(variables).env("NOTIFY_SOCKET", NOTIFY_SOCKET))?;
    while_running(&mut server, || {
        let mut message = [0; 256];
        systemd.recv(&mut message)?;
        ensure!(message.starts_with(b"READY=1"), "the server has sent another notification");
        Ok(())
    })?;
    // Unlike etcdctl, curl doesn't wait for the port.
    host.curl("http://localhost:2379/v3/kv/put", r#"--data {"key":"a2V5"}"#)?;
    expect_settings(&host, &host.name, "var/lib/etcd/default")
}

/// The image enables Auth in a first run, and then starts the server again.
pub(super) fn bitnami(run: &Run) -> Result<()> {
    let mut hosts = Host::several::<3>(run, "bitnami")?;
    for host in &mut hosts {
        output(&mut host.command("openssl", "genrsa -out jwt-token.pem")?)?;
        host.client_flags = "--user=root:secret".to_owned();
    }
    let command = |host: &Host| {
        let (Host { name, ip, .. }, members) = (host, members(&hosts, 2380));
        let variables = format!(
            "{BITNAMI} NAME={name} INITIAL_CLUSTER={members}, INITIAL_ADVERTISE_PEER_URLS=http://{ip}:2380
            ADVERTISE_CLIENT_URLS=http://{ip}:2379,http://etcd:2379 ALLOW_ANONYMOUS=true"
        );
        let variables = variables.split_whitespace().filter_map(|it| it.split_once('='));
        let mut command = host.program("")?;
        command.envs(variables.map(|(name, value)| (format!("ETCD_{name}"), value)));
        Ok(command)
    };
    let ([first, _, last], servers) = (&hosts, serve_all(&hosts, command)?);
    first.enable_auth("app")?;
    first.etcdctl("put key value")?;
    drop(servers);
    let _servers = serve_all(&hosts, command)?;
    last.expect_value("key", "value")?;
    refused(last.etcdctl("--user= get key"), "user name is empty")?;
    first.curl(&format!("http://{}:2379/livez", last.ip), "")?;
    let log = fs::read_to_string(first.directory.join("log"))?;
    ensure!(
        run.options.real_etcd || !log.contains("unlogged"),
        "the log has the value of ETCD_ROOT_PASSWORD"
    );
    Ok(())
}

pub(super) fn config_file(run: &Run) -> Result<()> {
    let [mut host] = Host::several(run, "yaml")?;
    host.client_flags = "--endpoints=localhost:4001".to_owned();
    fs::write(host.directory.join("etcd.yaml"), CONFIG_FILE)?;
    let _server = host.serve("--config-file etcd.yaml --name ignored")?;
    refused(host.etcdctl(&format!("put key {}", "x".repeat(2000))), "request is too large")?;
    expect_settings(&host, "from-file", "stored")
}

fn expect_settings(host: &Host, name: &str, data: &str) -> Result<()> {
    let list = host.etcdctl("member list")?;
    ensure!(list.contains(&format!(", {name}, ")), "the members are {list}");
    ensure!(host.directory.join(data).is_dir(), "the data isn't in {data}");
    Ok(())
}
