//! What alerts, dashboards and probes read.

use anyhow::{Result, ensure};
use serde_json::json;
use synod_etcd_check::Run;
use synod_etcd_check::cluster::{Cluster, Spec};
use synod_etcd_check::process::eventually;
use synod_kit::output;

use crate::etcdctl::commands::refused;

/// Each must have a sample above zero on a leader that has served a put. Labels follow the name, after commas.
const POSITIVE: &str = r#"etcd_server_has_leader etcd_server_is_leader etcd_server_leader_changes_seen_total
    etcd_server_proposals_committed_total etcd_server_proposals_applied_total etcd_server_quota_backend_bytes
    etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes
    etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total
    etcd_network_peer_received_bytes_total etcd_network_peer_sent_bytes_total
    etcd_network_peer_round_trip_time_seconds_bucket,le=
    etcd_disk_wal_fsync_duration_seconds_bucket,le= etcd_disk_backend_commit_duration_seconds_bucket,le=
    grpc_server_started_total,grpc_type="unary",grpc_service="etcdserverpb.KV",grpc_method="Put"
    grpc_server_handled_total,grpc_method="Put",grpc_code="OK"
    grpc_server_handled_total,grpc_method="Range",grpc_code="OutOfRange"
    grpc_server_handling_seconds_bucket,grpc_method="Put",le=
    process_resident_memory_bytes process_open_fds process_max_fds process_cpu_seconds_total process_start_time_seconds"#;
const PRESENT: &str = "etcd_server_proposals_pending etcd_server_proposals_failed_total";

pub(super) fn metrics(run: &Run) -> Result<()> {
    let spec = Spec { flags: vec!["--metrics=extensive".to_owned()], ..Spec::new(run.server()?, 3) };
    let cluster = Cluster::start(&run.directory.join("metrics"), spec)?;
    eventually("all metrics", || {
        let leader = cluster.leader()?;
        output(cluster.etcdctl(leader)?.args(["put", "key", "value"]))?;
        refused(output(cluster.etcdctl(leader)?.args(["get", "key", "--rev=1000000"])), "future revision")?;
        let scrape = cluster.curl(leader, "/metrics", &[])?;
        let zero = POSITIVE.split_whitespace().filter(|it| !samples(&scrape, it).any(|value| value > 0.0));
        let missing =
            Vec::from_iter(zero.chain(PRESENT.split(' ').filter(|it| samples(&scrape, it).count() == 0)));
        ensure!(missing.is_empty(), "these are missing or zero: {missing:?}");
        Ok(())
    })
}

pub(super) fn health(run: &Run) -> Result<()> {
    let mut cluster = Cluster::start(&run.directory.join("health"), Spec::new(run.server()?, 2))?;
    let healthy = r#"{"health":"true","reason":""}"#;
    expect(&cluster, "/health", 200, healthy)?;
    expect(&cluster, "/livez?verbose", 200, "[+]serializable_read ok")?;
    expect(&cluster, "/readyz?verbose", 200, "[+]linearizable_read ok")?;
    expect(&cluster, "/readyz/data_corruption", 200, "ok")?;
    expect(&cluster, "/readyz/unknown", 404, "")?;

    let status = cluster.post(0, "/v3/maintenance/status", &json!({}))?;
    let alarm = json!({ "action": "ACTIVATE", "alarm": "NOSPACE", "memberID": status.get("leader") });
    cluster.post(0, "/v3/maintenance/alarm", &alarm)?;
    expect(&cluster, "/health", 503, "ALARM NOSPACE")?;
    expect(&cluster, "/health?exclude=NOSPACE", 200, healthy)?;
    expect(&cluster, "/readyz", 200, "ok")?;

    cluster.kill(1)?;
    eventually("the loss of the leader", || {
        expect(&cluster, "/health?exclude=NOSPACE", 503, "RAFT NO LEADER")
    })?;
    expect(&cluster, "/health?exclude=NOSPACE&serializable=true", 200, healthy)?;
    expect(&cluster, "/livez", 200, "ok")?;
    expect(&cluster, "/readyz?exclude=linearizable_read", 200, "ok")?;
    expect(&cluster, "/readyz", 503, "[-]linearizable_read failed")
}

fn expect(cluster: &Cluster, path: &str, status: u16, text: &str) -> Result<()> {
    let answer = cluster.curl(0, path, &["--no-fail-with-body", "--write-out", " %{http_code}"])?;
    ensure!(
        answer.contains(text) && answer.ends_with(&format!(" {status}")),
        "{path} has answered {answer:?}"
    );
    Ok(())
}

fn samples(scrape: &str, selector: &str) -> impl Iterator<Item = f64> {
    let is_selected = move |line: &&str| {
        let mut parts = selector.split(',');
        line.split(['{', ' ']).next() == parts.next() && parts.all(|label| line.contains(label))
    };
    scrape.lines().filter(is_selected).filter_map(|line| line.rsplit(' ').next()?.parse().ok())
}
