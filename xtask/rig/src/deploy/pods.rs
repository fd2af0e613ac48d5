//! The pods of `docs/deploy/kubernetes.yaml` as processes of `synod-kv` in network namespaces, with its arguments, variables and configuration.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use synod::Authority;
use synod_kit::http::Response;
use synod_kit::{Process, TIMEOUT, output};
use xtask::tools;

use super::pod_spec::{NAMESPACE, PodSpec};
use crate::network::{Family, Network};
use crate::process::{eventually, sibling};

/// The host of the kubelet and of the clients.
const CLIENT: &str = "client";
const SECRET: &str = "/etc/synod/tls/cluster.secret";

#[derive(Deserialize, Debug)]
pub(super) struct Member {
    pub(super) id: u64,
    pub(super) voter: bool,
}

pub(super) struct Pods {
    /// Before `network`, so that they end first.
    running: BTreeMap<u8, Process>,
    pub(super) network: Network,
    manifest: PodSpec,
    /// Variables of the manifest that the pods don't get.
    pub(super) unset: &'static [&'static str],
    /// What `synodctl` gets besides the pod's variables.
    pub(super) flags: &'static [&'static str],
    /// How many keys were written.
    written: usize,
}

impl Pods {
    /// Prepares this many pods, and starts none. Pod N has the address 10.0.0.N+1.
    pub(super) fn new(out: &Path, count: u8) -> Result<Self> {
        tools::installed("curl", "curl")?;
        let (mut network, manifest) = (Network::create(out.to_owned(), Family::Ipv4)?, PodSpec::read()?);
        let hosts: Vec<_> = (0..count).map(host).chain([CLIENT.to_owned()]).collect();
        hosts.iter().try_for_each(|host| network.add_host(host))?;
        network.assign(hosts.iter().map(String::as_str).zip(1..))?;
        let records: String =
            (0..count).map(|pod| format!("{} {}\n", Family::Ipv4.address(pod + 1), name(pod))).collect();
        let secret = Authority::new_secret()?;
        for host in &hosts {
            let root = network.directory(host);
            fs::write(root.join("hosts"), &records)?;
            for (path, text) in [(SECRET, &secret), ("/etc/synod/config/synod.toml", &manifest.config()?)] {
                let file = PathBuf::from(mounted(&root, path));
                file.parent().map_or(Ok(()), fs::create_dir_all)?;
                fs::write(file, mounted(&root, text))?;
            }
        }
        let pods = Self { running: BTreeMap::new(), network, manifest, unset: &[], flags: &[], written: 0 };
        pods.issue_certificate().map(|()| pods)
    }

    /// Starts a pod with the volume that it had before.
    pub(super) fn start(&mut self, pod: u8) -> Result<()> {
        let (mut command, root) = (self.command(pod, "synod-kv")?, self.network.directory(&host(pod)));
        command.args(self.manifest.arguments()?.iter().map(|it| mounted(&root, it)));
        self.running.insert(pod, Process::start(&mut command, &root.join("node.log"))?);
        Ok(())
    }

    /// Sends SIGTERM, and expects a clean exit.
    pub(super) fn stop(&mut self, pod: u8) -> Result<()> {
        self.running.remove(&pod).context("the pod doesn't run")?.terminate()
    }

    /// Waits until the pod has failed, and returns the last line of its log.
    pub(super) fn failure(&mut self, pod: u8) -> Result<String> {
        let status = self.running.remove(&pod).context("the pod doesn't run")?.wait(TIMEOUT)?;
        ensure!(!status.success(), "the pod has ended without an error");
        Ok(self.log(pod)?.lines().last().unwrap_or_default().to_owned())
    }

    pub(super) fn log(&self, pod: u8) -> Result<String> {
        Ok(fs::read_to_string(self.network.directory(&host(pod)).join("node.log"))?)
    }

    pub(super) fn volume(&self, pod: u8) -> PathBuf {
        mounted(&self.network.directory(&host(pod)), "/var/lib/synod").into()
    }

    /// Like `kubectl exec POD -- synodctl`.
    pub(super) fn synodctl(&self, pod: u8, arguments: &[&str]) -> Result<String> {
        output(self.command(pod, "synodctl")?.args(self.flags).args(arguments))
    }

    pub(super) fn members(&self) -> Result<Vec<Member>> {
        Ok(serde_json::from_str(&self.synodctl(0, &["members", "list", "--json"])?)?)
    }

    /// The id that a running pod has.
    pub(super) fn id(&self, pod: u8) -> Result<u64> {
        Ok(label(&self.request(pod, "/metrics", &[])?.body, "node")?.parse()?)
    }

    /// Probes as a kubelet does: by IP address, without a certificate, and without verifying that of the pod.
    pub(super) fn probe(&self, pod: u8, kind: &str, scheme: &str) -> Result<Response> {
        let (address, path) = (Family::Ipv4.address(pod + 1), self.manifest.probe(kind)?);
        self.curl(
            &format!("{scheme}://{address}:7080{path}"),
            &["--insecure", "--user-agent", "kube-probe/1.34"],
        )
    }

    /// A request with a client certificate.
    pub(super) fn request(&self, pod: u8, path: &str, flags: &[&str]) -> Result<Response> {
        // A pod without `advertise` may lack its own name in its certificate, but every node has this one.
        let target = format!("peer.synod:7080:{}", Family::Ipv4.address(pod + 1));
        let flags = [&["--cacert", "ca.pem", "--cert", "client.pem", "--resolve", &target], flags].concat();
        self.curl(&format!("https://peer.synod:7080{path}"), &flags)
    }

    /// Waits until a pod isn't ready for this reason. It must be live then.
    pub(super) fn await_reason(&self, pod: u8, expected: &str) -> Result<()> {
        let why = eventually(expected, || {
            let answer = self.request(pod, "/readyz", &[])?;
            ensure!(answer.status == 503 && answer.body.contains(expected), "{answer:?}");
            Ok(answer.body)
        })?;
        print!("          {why}");
        for scheme in ["http", "https"] {
            for (kind, status) in [("startupProbe", 200), ("livenessProbe", 200), ("readinessProbe", 503)] {
                let answer = self.probe(pod, kind, scheme)?;
                ensure!(answer.status == status && !answer.body.contains(expected), "{kind}: {answer:?}");
            }
        }
        Ok(())
    }

    /// Waits until all running pods are ready, and the cluster has this many members, which all vote. Then each pod must take a write, and have
    /// all earlier ones.
    pub(super) fn settle(&mut self, voters: usize) -> Result<()> {
        let pods: Vec<_> = self.running.keys().copied().collect();
        eventually("ready pods", || {
            match self.running.values_mut().try_for_each(Process::ensure_running) {
                Ok(()) => self.check_ready(&pods, voters).map(Ok),
                Err(error) => Ok(Err(error)),
            }
        })??;
        for pod in pods {
            let path = format!("/kv/{}", self.written);
            self.written += 1;
            eventually("a write", || self.request(pod, &path, &["--request", "PUT", "--data", "v"])?.ok())?;
            let all = format!("/kv/[0-{}]", self.written - 1);
            let values = eventually("the reads", || self.request(pod, &all, &["--no-globoff"])?.ok())?;
            ensure!(values.replace("200", "") == "v".repeat(self.written), "writes are lost: {values}");
        }
        Ok(())
    }

    fn check_ready(&self, pods: &[u8], voters: usize) -> Result<()> {
        pods.iter().try_for_each(|pod| self.probe(*pod, "readinessProbe", "http")?.ok().map(drop))?;
        let members = self.members()?;
        ensure!(members.len() == voters && members.iter().all(|it| it.voter), "the members are {members:?}");
        Ok(())
    }

    /// A program of the image, in the pod's network and with its variables.
    fn command(&self, pod: u8, program: &str) -> Result<Command> {
        let mut command = self.network.command(&host(pod), sibling(program)?);
        let (root, mut variables) =
            (self.network.directory(&host(pod)), self.manifest.variables(&host(pod))?);
        variables.retain(|name, _| !self.unset.contains(&name.as_str()));
        command
            .envs(variables.iter().map(|(name, value)| (name, mounted(&root, value))))
            .env("NO_COLOR", "1");
        Ok(command)
    }

    /// The status is 0 if there is no response.
    fn curl(&self, url: &str, flags: &[&str]) -> Result<Response> {
        let mut curl = self.network.command(CLIENT, "curl");
        curl.args(["--disable", "--silent", "--globoff", "--noproxy", "*", "--max-time", "10"]);
        curl.args(["--write-out", "%{http_code}"]).args(flags).arg(url);
        let mut body = String::from_utf8(curl.current_dir(self.network.directory(CLIENT)).output()?.stdout)?;
        let status =
            body.split_off(body.len().checked_sub(3).context("curl has printed no status")?).parse()?;
        Ok(Response { status, head: String::new(), bytes: body.clone().into(), body })
    }

    fn issue_certificate(&self) -> Result<()> {
        let (root, now, hour) =
            (self.network.directory(CLIENT), SystemTime::now(), Duration::from_secs(3600));
        let authority = Authority::from_secret_file(mounted(&root, SECRET))?;
        let issued = authority.issue(CLIENT, synod::Role::Client, &[], now - hour..now + hour)?;
        fs::write(root.join("ca.pem"), authority.certificate_pem())?;
        Ok(fs::write(root.join("client.pem"), format!("{}{}", issued.certificate_pem(), issued.key_pem()))?)
    }
}

/// The value of a label by which a node identifies itself in its metrics.
pub(super) fn label<'a>(metrics: &'a str, name: &str) -> Result<&'a str> {
    let series = metrics.lines().find(|line| line.starts_with("synod_term{")).context("no term yet")?;
    series.split_once(&format!("{name}=\"")).and_then(|(_, rest)| rest.split('"').next()).context("no label")
}

/// The name of a pod, and of its host in the network.
pub(super) fn host(pod: u8) -> String {
    format!("synod-{pod}")
}

/// Its name in the headless service.
pub(super) fn name(pod: u8) -> String {
    format!("{}.synod.{NAMESPACE}.svc", host(pod))
}

/// Moves the paths of the pod's volumes into its directory.
fn mounted(root: &Path, text: &str) -> String {
    let within = |text: String, path: &str| text.replace(path, &format!("{}{path}", root.display()));
    ["/etc/synod", "/var/lib/synod"].into_iter().fold(text.to_owned(), within)
}
