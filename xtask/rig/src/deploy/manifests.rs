//! Checks each file in `docs/deploy` with the program that would read it. That program must also refuse a copy with a planted mistake.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use synod::{Authority, Config};
use synod_kit::{Process, output};
use xtask::{tools, workspace_root};

use crate::process::{eventually, step};
use crate::servers::{API_SERVER_FLAGS, etcd_flags, write_credentials};

pub(crate) fn run(out: &Path) -> Result<()> {
    let files = Files { source: workspace_root()?.join("docs/deploy"), out };
    step("synod.toml", || {
        files.check("synod.toml", ("listen", "lisen"), |it| Ok(Config::load(it).map(drop)?))
    })?;
    step("systemd-analyze verify", || files.check("synod.service", ("Restart=", "Restrat="), verify_unit))?;
    let promtool = tools::prometheus("promtool")?;
    step("promtool check rules", || {
        files.check("alerts.yaml", ("max by", "max bye"), |file| {
            output(Command::new(&promtool).args(["check", "rules", "--lint-fatal"]).arg(file)).map(drop)
        })
    })?;
    step("promtool test rules", || {
        let tests = fs::read_to_string(files.source.join("alerts.test.yaml"))?;
        fs::write(out.join("alerts.test.yaml"), &tests)?;
        for alert in fs::read_to_string(files.source.join("alerts.yaml"))?.lines() {
            let name = alert.trim().strip_prefix("- alert: ");
            ensure!(
                name.is_none_or(|name| tests.contains(&format!("alertname: {name}"))),
                "no test for {alert}"
            );
        }
        files.check("alerts.yaml", (r#"!=""}) == 0"#, r#"!=""}) == 1"#), |_| {
            output(Command::new(&promtool).args(["test", "rules", "alerts.test.yaml"]).current_dir(out))
                .map(drop)
        })
    })?;
    let server = step("start etcd and kube-apiserver", || ApiServer::start(out))?;
    step("server-side dry run", || {
        files
            .check("kubernetes.yaml", ("Policy: Parallel", "Policy: Paralel"), |file| server.dry_run(file))?;
        files.check("kubernetes.yaml", ("runAsNonRoot: true", "runAsNonRoot: false"), |file| {
            server.dry_run(file)
        })
    })
}

struct Files<'a> {
    source: PathBuf,
    out: &'a Path,
}

impl Files<'_> {
    fn check(
        &self,
        name: &str,
        (right, wrong): (&str, &str),
        check: impl Fn(&Path) -> Result<()>,
    ) -> Result<()> {
        let (text, copy) = (fs::read_to_string(self.source.join(name))?, self.out.join(name));
        fs::write(&copy, &text)?;
        check(&copy)?;
        fs::write(&copy, text.replace(right, wrong))?;
        ensure!(check(&copy).is_err(), "`{wrong}` in {name} wasn't noticed");
        Ok(())
    }
}

fn verify_unit(unit: &Path) -> Result<()> {
    // The program must exist.
    let text = fs::read_to_string(unit)?.replace("/usr/local/bin/my-app", "/bin/true");
    fs::write(unit, text)?;
    let verified =
        Command::new(tools::installed("systemd-analyze", "systemd")?).arg("verify").arg(unit).output()?;
    // An unknown key is only a warning. Those about the machine's own units don't count.
    let messages = String::from_utf8_lossy(&verified.stderr);
    ensure!(verified.status.success() && !messages.contains("synod.service"), "{messages}");
    Ok(())
}

/// A control plane on loopback, without nodes.
struct ApiServer {
    kubectl: PathBuf,
    out: PathBuf,
    _processes: [Process; 2],
}

impl ApiServer {
    fn start(out: &Path) -> Result<Self> {
        let [clients, peers, api] = synod_kit::ports::reserve_many()?;
        let mut etcd = Command::new(tools::kubernetes("etcd")?);
        let [clients, peers] = [clients, peers].map(|address| format!("http://{address}"));
        etcd.current_dir(out).arg("--data-dir=etcd");
        etcd.args(etcd_flags("default", &clients, &peers, &format!("default={peers}")));

        let (signer, token) = (Authority::generate()?, Authority::new_secret()?);
        fs::write(out.join("signer.pem"), signer.certificate_pem())?;
        fs::write(out.join("signer.key"), signer.key_pem())?;
        write_credentials(out, &format!("https://{api}"), &token)?;
        let mut server = Command::new(tools::kubernetes("kube-apiserver")?);
        server.current_dir(out).args(API_SERVER_FLAGS).arg("--service-account-key-file=signer.pem");
        server.args([format!("--etcd-servers={clients}"), format!("--secure-port={}", api.port())]);
        server.args(["--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"]);

        let kubectl = tools::kubernetes("kubectl")?;
        let processes = [
            Process::start(&mut server, &out.join("apiserver.log"))?,
            Process::start(&mut etcd, &out.join("etcd.log"))?,
        ];
        let server = Self { kubectl, out: out.to_owned(), _processes: processes };
        eventually("the API server", || output(server.kubectl().args(["get", "--raw=/readyz"])))?;
        let restricted = ["label", "namespace", "default", "pod-security.kubernetes.io/warn=restricted"];
        eventually("the namespace", || output(server.kubectl().args(restricted)))?;
        Ok(server)
    }

    /// The pods must meet the restricted Pod Security Standard, and their configuration must load.
    fn dry_run(&self, manifest: &Path) -> Result<()> {
        let mut apply = self.kubectl();
        apply.args(["apply", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "--filename"]);
        apply.arg(manifest).arg(r"--output=jsonpath={.items[*].data.synod\.toml}");
        let config = self.out.join("pod.toml");
        fs::write(&config, output(&mut apply)?)?;
        ensure!(Config::load(config)?.data.is_some(), "the pods have no data directory");
        Ok(())
    }

    fn kubectl(&self) -> Command {
        let mut command = Command::new(&self.kubectl);
        command.current_dir(&self.out).args([
            "--kubeconfig=kubeconfig",
            "--cache-dir=cache",
            "--request-timeout=30s",
        ]);
        command
    }
}
