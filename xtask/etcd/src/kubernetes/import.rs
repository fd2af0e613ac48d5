//! `synod-etcd import`, and a comparison of its copy with the original.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use synod_etcd_check::cluster::{Cluster, clean_environment};
use synod_kit::output;

/// Kubernetes' own leases may expire during the comparison. This one doesn't.
const LEASE: &str = "47";

/// Afterwards both clusters must have the same keys, with the same values, revisions and leases.
pub(super) fn run(program: &Path, from: &Cluster, to: &Cluster) -> Result<()> {
    from.post(0, "/v3/lease/grant", &json!({ "ID": LEASE, "TTL": 3600 }))?;
    from.post(0, "/v3/kv/put", &json!({ "key": "bGVhc2Vk", "lease": LEASE }))?;

    let mut import = Command::new(program);
    clean_environment(&mut import).args(["import", "--from", &from.url(0)?, "--to", &to.url(0)?]);
    // Kubernetes has ended, so there is no need to wait for its writes.
    import.arg("--quiet=100ms").args(from.certificates().context("the cluster has no TLS")?.client_flags());
    output(&mut import)?;

    let (original, copy) = (lasting_keys(from)?, lasting_keys(to)?);
    if let Some((original, copy)) = original.iter().zip(&copy).find(|(original, copy)| original != copy) {
        anyhow::bail!("{:.300} has become {:.300}", original.to_string(), copy.to_string());
    }
    ensure!(copy.len() == original.len(), "{} keys have become {}", original.len(), copy.len());
    Ok(())
}

fn lasting_keys(cluster: &Cluster) -> Result<Vec<Value>> {
    let response = cluster.post(0, "/v3/kv/range", &json!({ "key": "AA==", "range_end": "AA==" }))?;
    let keys = response.get("kvs").and_then(Value::as_array).context("there are no keys")?;
    Ok(keys.iter().filter(|key| key.get("lease").is_none_or(|lease| lease == LEASE)).cloned().collect())
}
