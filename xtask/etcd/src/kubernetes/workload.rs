//! What users and controllers do with Kubernetes, and what each of those things needs from etcd.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use synod_etcd_check::process::eventually;
use synod_kit::output;

use super::control_plane::{Api, is_refusal, items, text, version};

/// The API server's `--event-ttl`.
pub(super) const EVENT_TTL: Duration = Duration::from_secs(10);
/// etcd takes requests of up to 1.5 MiB.
const LARGE_BYTES: usize = 1_500_000;

const EVENTS: &str = "/api/v1/namespaces/default/events";
/// Unlike ConfigMaps, these objects have no size limit of their own.
const REVISIONS: &str = "/apis/apps/v1/namespaces/default/controllerrevisions";

/// Creates a namespace with a Deployment, which has no Pods yet.
pub(super) fn deploy(api: &Api, namespace: &str) -> Result<()> {
    api.create_object("/api/v1/namespaces", &json!({ "metadata": { "name": namespace } }))?;
    let (labels, containers) = (json!({ "app": "web" }), json!([{ "name": "web", "image": "web" }]));
    let template = json!({ "metadata": { "labels": labels }, "spec": { "containers": containers } });
    let spec = json!({ "replicas": 0, "selector": { "matchLabels": labels }, "template": template });
    api.create_object(&deployments(namespace), &json!({ "metadata": { "name": "web" }, "spec": spec }))
        .map(drop)
}

/// Scales the Deployment, and waits until the controllers have created exactly that many Pods.
pub(super) fn scale(api: &Api, namespace: &str, replicas: usize) -> Result<()> {
    let patch = json!({ "spec": { "replicas": replicas } });
    eventually("scaling", || api.send("PATCH", &(deployments(namespace) + "/web"), &patch))?;
    eventually("the Pods", || {
        let pods = items(&api.get(&format!("/api/v1/namespaces/{namespace}/pods"))?)?.len();
        ensure!(pods == replicas, "there are {pods} Pods instead of {replicas}");
        Ok(())
    })
}

/// Waits until the controllers have emptied and removed the namespace.
pub(super) fn await_deletion(api: &Api, namespace: &str) -> Result<()> {
    await_absence(api, &format!("/api/v1/namespaces/{namespace}"))?;
    let pods = eventually("a list", || api.get(&format!("/api/v1/namespaces/{namespace}/pods")))?;
    ensure!(items(&pods)?.is_empty(), "Pods have survived their namespace");
    Ok(())
}

/// Returns the resource version of the new object.
pub(super) fn store_large_object(api: &Api) -> Result<u64> {
    let object = json!({ "metadata": { "name": "large" }, "revision": 1, "data": large_data() });
    version(&api.create_object(REVISIONS, &object)?)
}

/// Reads the object from etcd, and from the watch cache.
pub(super) fn check_large_object(api: &Api, stored_at: u64) -> Result<()> {
    for query in ["", "?resourceVersion=0"] {
        let object = eventually("the large object", || api.get(&format!("{REVISIONS}/large{query}")))?;
        ensure!(object.get("data") == Some(&large_data()), "the large object has changed");
        ensure!(version(&object)? == stored_at, "the large object has another resource version");
    }
    Ok(())
}

/// Creates an Event, to which the API server attaches a lease.
pub(super) fn create_event(api: &Api, name: &str) -> Result<Value> {
    let subject = json!({ "kind": "Pod", "namespace": "default", "name": "web" });
    api.create_object(EVENTS, &json!({ "metadata": { "name": name }, "involvedObject": subject }))
}

/// Waits until the lease of an Event has expired.
pub(super) fn await_expiry(api: &Api, name: &str) -> Result<()> {
    await_absence(api, &format!("{EVENTS}/{name}"))
}

/// A watch must report the end of a new Event, and not before its time.
pub(super) fn watch_expiry(api: &Api) -> Result<()> {
    let begun = Instant::now();
    create_event(api, "watched")?;
    output(api.kubectl()?.args(["wait", "--for=delete", "event/watched", "--timeout=60s"]))?;
    ensure!(begun.elapsed() >= EVENT_TTL, "an Event has expired after {:?}", begun.elapsed());
    Ok(())
}

/// Waits until the API server has compacted this revision. ConfigMaps are read from etcd.
pub(super) fn await_compaction(api: &Api, revision: u64) -> Result<()> {
    let path = format!("/api/v1/configmaps?resourceVersion={revision}&resourceVersionMatch=Exact");
    eventually("a compaction", || match api.get(&path) {
        Ok(_) => anyhow::bail!("revision {revision} can still be read"),
        Err(error) if is_refusal(&error, "Expired") => Ok(()),
        Err(error) => Err(error),
    })
}

/// The watch cache must answer a consistent list of a resource that hasn't changed. If no progress notification arrives, it falls back to etcd.
pub(super) fn check_progress(api: &Api) -> Result<()> {
    let from_cache = || {
        let metrics = api.text("/metrics", &[])?;
        let parts = [
            "apiserver_watch_cache_consistent_read_total{",
            r#""podtemplates""#,
            r#"fallback="false""#,
            r#"success="true""#,
        ];
        let line = metrics.lines().find(|line| parts.iter().all(|part| line.contains(part)));
        anyhow::Ok(line.map(str::to_owned))
    };
    eventually("a list from the watch cache", || {
        let before = from_cache()?;
        let written = api.send(
            "POST",
            "/api/v1/namespaces/default/configmaps",
            &json!({ "metadata": { "generateName": "a" } }),
        )?;
        let list = api.get("/api/v1/podtemplates")?;
        ensure!(
            version(&list)? >= version(&written)?,
            "the list is older than {}",
            text(&written, "/metadata/name")?
        );
        (from_cache()? != before).then_some(()).context("the API server has read it from etcd")
    })
}

fn await_absence(api: &Api, path: &str) -> Result<()> {
    eventually(&format!("the end of {path}"), || {
        (!api.exists(path)?).then_some(()).context("it still exists")
    })
}

fn deployments(namespace: &str) -> String {
    format!("/apis/apps/v1/namespaces/{namespace}/deployments")
}

fn large_data() -> Value {
    json!({ "text": String::from_iter((0..LARGE_BYTES / 6).map(|number| format!("{number:06}"))) })
}
