//! The quickest check of a server and of the harness: one write during each kind of fault.

use anyhow::{Result, ensure};
use synod_etcd_check::cluster::{Cluster, FAULTS, Fault, Spec};
use synod_etcd_check::process::{eventually, step};
use synod_etcd_check::{Run, Scenario};
use synod_kit::output;

#[derive(clap::Args)]
pub(crate) struct Smoke {}

impl Scenario for Smoke {
    fn run(&self, run: &Run) -> Result<()> {
        let spec = Spec { namespaces: true, tls: true, ..Spec::new(run.server()?, 3) };
        let mut cluster = step("start three nodes", || Cluster::start(&run.directory.join("nodes"), spec))?;
        for Fault { name, inject, repair } in FAULTS {
            step(&format!("{name} the leader"), || {
                let leader = cluster.leader()?;
                inject(&mut cluster, leader)?;
                ensure!(cluster.leader()? != leader, "node {leader} still leads");
                eventually("a write", || {
                    output(cluster.etcdctl((leader + 1) % 3)?.args(["put", "key", name]))
                })?;
                repair(&mut cluster, leader)?;
                cluster.wait_until_ready()?;
                let value = output(cluster.etcdctl(leader)?.args(["get", "key", "--print-value-only"]))?;
                ensure!(value.trim() == name, "node {leader} has the value {value:?}");
                Ok(())
            })?;
        }
        Ok(())
    }
}
