//! The configurations and procedures of real deployments of etcd work with only another program.
//!
//! The scenario stands in for systemd, and the scripts of Bitnami's image don't run. `--real-etcd` skips the import and the flags of kubeadm 1.34.

mod host;
mod kubeadm;
mod packages;
mod procedures;
mod supervision;

use anyhow::{Result, ensure};
use synod_etcd_check::process::step;
use synod_etcd_check::{Run, Scenario, tools};

type Check = fn(&Run) -> Result<()>;

/// Each check with what it shows. Each has hosts of its own.
const CHECKS: &[(&str, Check)] = &[
    ("kubeadm's static pods pass their probes", kubeadm::static_pods),
    ("Debian's unit reports READY=1", packages::debian),
    ("Bitnami's variables start three members", packages::bitnami),
    ("a configuration file replaces the flags", packages::config_file),
    ("nodes with another token stay out", procedures::other_token),
    ("a snapshot is restored on three members", procedures::restore),
    ("an import keeps the users, and takes over etcd's ports", procedures::import),
    ("a certificate's name is a user", kubeadm::certificate_users),
    ("cipher suites and TLS versions can be limited", kubeadm::tls_limits),
    ("a scrape has the metrics of etcd's mixin", supervision::metrics),
    ("health checks take etcd's parameters", supervision::health),
    ("a cluster grows to three members under kube-apiserver", kubeadm::grow),
];

#[derive(clap::Args)]
pub(crate) struct Deployments {
    /// Run only the checks whose description contains this text.
    only: Option<String>,
}

impl Scenario for Deployments {
    fn prepare(&self, _run: &Run) -> Result<()> {
        tools::kubernetes("kube-apiserver").map(drop)
    }

    fn run(&self, run: &Run) -> Result<()> {
        let chosen = CHECKS.iter().filter(|(name, _)| self.only.as_ref().is_none_or(|it| name.contains(it)));
        ensure!(chosen.clone().count() > 0, "no check has such a description");
        let errors = chosen.filter_map(|(name, check)| step(name, || check(run)).err());
        let failed = errors.inspect(|error| println!("  FAILED  {error:#}")).count();
        ensure!(failed == 0, "{failed} checks have failed");
        Ok(())
    }
}
