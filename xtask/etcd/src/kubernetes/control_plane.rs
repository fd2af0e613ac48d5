//! kube-apiserver and kube-controller-manager, without any kubelet.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use synod_etcd_check::cluster::{Certificates, Cluster};
use synod_etcd_check::process::{eventually, fetch};
use synod_etcd_check::tools;
use synod_kit::{Process, output};
use synod_rig::servers::{API_CERTIFICATE, API_SERVER_FLAGS, write_credentials};

/// Nobody outside the sandbox can reach this address, so the token needs no secrecy.
const URL: &str = "https://127.0.0.1:6443";
const TOKEN: &str = "admin";

/// Dropping it kills both programs.
pub(super) struct ControlPlane([Process; 2]);

impl ControlPlane {
    /// `flags` are further arguments of the API server.
    pub(super) fn start(api: &Api, etcd: &Cluster, flags: &[String]) -> Result<Self> {
        let tls = etcd.certificates().context("the cluster has no TLS")?;
        let server = start_api_server(api, &etcd.urls(), tls, flags)?;
        let mut manager = api.command("kube-controller-manager")?;
        manager.args(["--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false"]);
        manager.args(["--service-account-private-key-file=signer.key", "--kube-api-qps=200"]);
        Ok(Self([server, Process::start(&mut manager, &api.directory.join("controller-manager.log"))?]))
    }

    /// Fails if one of the programs has ended.
    pub(super) fn ensure_running(&mut self) -> Result<()> {
        self.0.iter_mut().try_for_each(Process::ensure_running)
    }
}

/// Waits until it is ready.
pub(crate) fn start_api_server(
    api: &Api,
    etcd: &[String],
    tls: &Certificates,
    flags: &[String],
) -> Result<Process> {
    let mut server = api.command("kube-apiserver")?;
    server.arg(format!("--etcd-servers={}", etcd.join(",")));
    for (flag, path) in [("cafile", &tls.ca), ("certfile", &tls.cert), ("keyfile", &tls.key)] {
        server.arg(format!("--etcd-{flag}={}", path.display()));
    }
    server.args(API_SERVER_FLAGS);
    server.args(["--advertise-address=10.0.0.1", "--service-account-key-file=signer.key"]);
    let mut server = Process::start(server.args(flags), &api.directory.join("apiserver.log"))?;
    eventually("the API server", || match server.ensure_running() {
        Ok(()) => api.text("/readyz", &[]).map(|_| Ok(())),
        Err(error) => Ok(Err(error)),
    })??;
    Ok(server)
}

/// An administrator's access to the API server. It stays valid when the control plane restarts.
pub(crate) struct Api {
    /// For credentials and logs.
    pub(super) directory: PathBuf,
}

impl Api {
    /// Writes the credentials.
    pub(crate) fn create(directory: &Path) -> Result<Self> {
        fs::create_dir_all(directory)?;
        output(Command::new("openssl").current_dir(directory).args(["genrsa", "-out", "signer.key"]))?;
        write_credentials(directory, URL, TOKEN)?;
        Ok(Self { directory: directory.to_owned() })
    }

    pub(super) fn kubectl(&self) -> Result<Command> {
        let mut kubectl = self.command("kubectl")?;
        kubectl.args(["--kubeconfig=kubeconfig", "--cache-dir=cache"]);
        Ok(kubectl)
    }

    pub(crate) fn get(&self, path: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.text(path, &[])?)?)
    }

    /// The body of a `PATCH` is a JSON merge patch.
    pub(super) fn send(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        // A large object doesn't fit into an argument.
        let file = self.directory.join(format!("request-{:?}.json", std::thread::current().id()));
        fs::write(&file, body.to_string())?;
        let format = if method == "PATCH" { "merge-patch+json" } else { "json" };
        let (header, data) = (format!("Content-Type: application/{format}"), format!("@{}", file.display()));
        Ok(serde_json::from_str(&self.text(path, &["-X", method, "-H", &header, "--data-binary", &data])?)?)
    }

    /// Repeats a `POST` until the object exists, and returns the object.
    pub(crate) fn create_object(&self, collection: &str, object: &Value) -> Result<Value> {
        let path = format!("{collection}/{}", text(object, "/metadata/name")?);
        eventually(&path, || match self.send("POST", collection, object) {
            Err(error) if is_refusal(&error, "AlreadyExists") => self.get(&path),
            result => result,
        })
    }

    /// Repeats a `DELETE` until it is accepted, or the object is gone.
    pub(super) fn delete(&self, path: &str) -> Result<()> {
        eventually("a deletion", || match self.send("DELETE", path, &json!({})) {
            Err(error) if is_refusal(&error, "NotFound") => Ok(()),
            result => result.map(drop),
        })
    }

    /// Whether the object exists.
    pub(super) fn exists(&self, path: &str) -> Result<bool> {
        match self.get(path) {
            Err(error) if is_refusal(&error, "NotFound") => Ok(false),
            result => result.map(|_| true),
        }
    }

    /// The body of a successful response. `arguments` are for curl. Requests end early, because a partitioned node leaves them hanging.
    pub(super) fn text(&self, path: &str, arguments: &[&str]) -> Result<String> {
        let mut curl = Command::new("curl");
        curl.current_dir(&self.directory);
        let common = ["--cacert", API_CERTIFICATE, "--oauth2-bearer", TOKEN, "--max-time", "3"];
        fetch(curl, &format!("{URL}{path}"), &[&common, arguments].concat())
    }

    fn command(&self, program: &str) -> Result<Command> {
        let mut command = Command::new(tools::kubernetes(program)?);
        command.current_dir(&self.directory);
        Ok(command)
    }
}

/// Whether the API server has answered with a `Status` that has this reason.
pub(super) fn is_refusal(error: &anyhow::Error, reason: &str) -> bool {
    error.to_string().replace(' ', "").contains(&format!(r#""reason":"{reason}""#))
}

/// The string at a JSON pointer.
pub(crate) fn text<'a>(value: &'a Value, pointer: &str) -> Result<&'a str> {
    value
        .pointer(pointer)
        .and_then(Value::as_str)
        .with_context(|| format!("{:.200} has no {pointer}", value.to_string()))
}

/// The resource version of an object or a list, which is a revision of etcd.
pub(super) fn version(object: &Value) -> Result<u64> {
    Ok(text(object, "/metadata/resourceVersion")?.parse()?)
}

/// The objects of a list.
pub(crate) fn items(list: &Value) -> Result<&Vec<Value>> {
    list.get("items").and_then(Value::as_array).context("this is no list")
}
