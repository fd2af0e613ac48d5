//! Three pods that reach each other at their public addresses, but not themselves.
//!
//! Each pod has a private address, to which its firewall forwards the public one. The firewall drops the pod's own connections to the public
//! address, as a NAT without hairpinning does.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use synod_kit::output;
use xtask::tools;

use super::pods::{Pods, host};
use crate::network::Family;
use crate::process::step;

const ALL: [u8; 3] = [0, 1, 2];
/// The same behind every NAT.
const PRIVATE: &str = "192.168.0.2";

pub(super) fn run(out: &Path) -> Result<()> {
    tools::installed("iptables", "iptables")?;
    let mut pods = Pods::new(out, 3)?;
    // Another process behind the NAT can't reach the public address either.
    pods.flags = &["--nodes", "127.0.0.1:7000"];
    ALL.into_iter().try_for_each(|pod| translate(&pods, pod))?;
    step("without `advertise`, the pods say why they wait", || {
        pods.unset = &["SYNOD_ADVERTISE"];
        ALL.into_iter().try_for_each(|pod| pods.start(pod))?;
        pods.await_reason(0, "behind a NAT")?;
        pods.unset = &[];
        ALL.into_iter().try_for_each(|pod| pods.stop(pod))
    })?;
    step("bootstrap", || ALL.into_iter().try_for_each(|pod| pods.start(pod)).and_then(|()| pods.settle(3)))?;
    step("replace a pod that has lost its volume", || replace(&mut pods, 1, ""))?;
    step("repair a pod that has lost its log", || replace(&mut pods, 2, "data/log"))?;
    step("restore a backup", || {
        let (backup, data) = (out.join("backup"), pods.volume(1).join("data"));
        let (backup, data) = backup.to_str().zip(data.to_str()).context("a path isn't UTF-8")?;
        pods.synodctl(0, &["backup", backup])?;
        for pod in ALL {
            pods.stop(pod)?;
            fs::remove_dir_all(pods.volume(pod))?;
        }
        pods.synodctl(1, &["restore", backup, data])?;
        [1, 0, 2].into_iter().try_for_each(|pod| pods.start(pod))?;
        pods.settle(3)
    })
}

fn translate(pods: &Pods, pod: u8) -> Result<()> {
    let public = Family::Ipv4.address(pod + 1);
    for (program, arguments) in [
        ("ip", format!("address add {PRIVATE}/32 dev net")),
        ("iptables", format!("-t nat -A PREROUTING -d {public} -j DNAT --to-destination {PRIVATE}")),
        ("iptables", format!("-A INPUT -i lo -d {public} -j DROP")),
    ] {
        output(pods.network.command(&host(pod), program).args(arguments.split(' ')))?;
    }
    Ok(())
}

/// Removes a part of the pod's volume. The pod must return with a new id.
fn replace(pods: &mut Pods, pod: u8, lost: &str) -> Result<()> {
    let before = pods.id(pod)?;
    pods.stop(pod)?;
    fs::remove_dir_all(pods.volume(pod).join(lost))?;
    pods.start(pod)?;
    pods.settle(3)?;
    ensure!(pods.members()?.iter().all(|it| it.id != before), "node {before} is still a member");
    Ok(())
}
