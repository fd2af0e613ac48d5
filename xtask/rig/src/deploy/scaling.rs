//! The StatefulSet starts, grows and shrinks, by the manual and against it.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use super::pods::{Pods, name};
use crate::process::{eventually, step};

pub(super) fn run(out: &Path) -> Result<()> {
    let mut pods = Pods::new(out, 5)?;
    step("a pod that waits for its bootstrap answers probes and scrapes", || {
        pods.start(0)?;
        pods.await_reason(0, &name(2))?;
        let (metrics, page) = (pods.request(0, "/metrics", &[])?.body, pods.request(0, "/", &[])?.body);
        for gauge in ["synod_starting 1", "synod_has_leader 0"] {
            ensure!(metrics.lines().any(|line| line == gauge), "no `{gauge}` in {metrics}");
        }
        ensure!(page.contains("the node is starting"), "{page}");
        Ok(())
    })?;
    step("three replicas", || {
        [1, 2].into_iter().try_for_each(|pod| pods.start(pod)).and_then(|()| pods.settle(3))
    })?;
    step("a fourth pod without `advertise` says so", || {
        pods.unset = &["SYNOD_ADVERTISE"];
        pods.start(3)?;
        pods.await_reason(3, "isn't in the list for `bootstrap`, so it needs `advertise`")?;
        pods.unset = &[];
        pods.stop(3)
    })?;
    for pod in [3, 4] {
        step(&format!("scale up to {}", pod + 1), || {
            pods.start(pod)?;
            pods.settle(usize::from(pod) + 1)?;
            ensure!(!pods.log(pod)?.contains("no leader"), "the log says that there is no leader");
            Ok(())
        })?;
    }
    step("the first pod loses its volume, and joins the cluster that has outgrown its list", || {
        pods.stop(0)?;
        fs::remove_dir_all(pods.volume(0))?;
        pods.start(0)?;
        pods.settle(5)
    })?;
    step("scale down to 4 by the manual", || {
        pods.synodctl(0, &["members", "remove", &pods.id(4)?.to_string()])?;
        expect_removed(&mut pods, 4)?;
        pods.settle(4)
    })?;
    step("the removed pod returns with its old volume, and then with a new one", || {
        pods.start(4)?;
        expect_removed(&mut pods, 4)?;
        pods.settle(4)?;
        fs::remove_dir_all(pods.volume(4))?;
        pods.start(4)?;
        pods.settle(5)
    })?;
    step("scale down from 5 to 3, and remove the members only afterwards", || shrink_first(&mut pods))?;
    step("scale down from 3 to 1, restart without a quorum, and scale up again", || lose_quorum(&mut pods))
}

fn expect_removed(pods: &mut Pods, pod: u8) -> Result<()> {
    let why = pods.failure(pod)?;
    ensure!(why.contains("was removed from the cluster"), "{why}");
    Ok(())
}

fn shrink_first(pods: &mut Pods) -> Result<()> {
    let (ids, third) = ([pods.id(3)?, pods.id(4)?], format!("{}:7000", name(2)));
    [3, 4].into_iter().try_for_each(|pod| pods.stop(pod))?;
    pods.settle(5)?;
    ensure!(pods.synodctl(0, &["can-stop", &third]).is_err(), "three of five voters can spare one");
    for id in ids {
        pods.synodctl(0, &["members", "remove", &id.to_string()])?;
    }
    pods.settle(3)?;
    eventually("can-stop", || pods.synodctl(0, &["can-stop", &third]))?;
    // This pod has never heard of its removal.
    pods.start(3)?;
    expect_removed(pods, 3)?;
    pods.settle(3)
}

fn lose_quorum(pods: &mut Pods) -> Result<()> {
    let [second, third] = [1, 2].map(|pod| format!("{}:7000", name(pod)));
    ensure!(pods.synodctl(0, &["can-stop", &second, &third]).is_err(), "three voters can spare two");
    [2, 1, 0].into_iter().try_for_each(|pod| pods.stop(pod))?;
    pods.start(0)?;
    pods.await_reason(0, "there is no leader")?;
    let refused = pods.request(0, "/kv/other", &["--request", "PUT", "--data", "v"])?;
    ensure!(refused.status != 200, "a write has succeeded without a quorum");
    [1, 2].into_iter().try_for_each(|pod| pods.start(pod))?;
    pods.settle(3)
}
