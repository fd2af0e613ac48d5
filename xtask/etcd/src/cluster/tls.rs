//! Certificates from OpenSSL, as the operator of an etcd cluster has them: without any of Synod's roles.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use synod_kit::output;

/// The PEM files of a cluster.
#[derive(Clone, Debug)]
pub struct Certificates {
    /// The CA of nodes and clients.
    pub ca: PathBuf,
    /// A client's certificate.
    pub cert: PathBuf,
    /// That client's key.
    pub key: PathBuf,
}

impl Certificates {
    /// Clusters whose directories are siblings share their CA, so one client can reach both.
    pub fn issue(cluster: &Path, nodes: &[IpAddr]) -> Result<Self> {
        let (directory, authority) = (&cluster.join("tls"), cluster.with_file_name("ca"));
        if !authority.exists() {
            fs::create_dir_all(&authority)?;
            output(&mut request(&authority, "ca"))?;
        }
        fs::create_dir_all(directory)?;
        for name in ["ca.crt", "ca.key"] {
            fs::copy(authority.join(name), directory.join(name))?;
        }
        let addresses = Vec::from_iter(nodes.iter().map(|ip| format!("IP:{ip}"))).join(",");
        for (name, alternatives) in [("server", &*addresses), ("peer", &addresses), ("client", "DNS:client")]
        {
            let mut openssl = request(directory, name);
            openssl.args(["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]);
            openssl.args(["-addext", "extendedKeyUsage=serverAuth,clientAuth"]);
            output(openssl.args(["-addext", &format!("subjectAltName={alternatives}")]))?;
        }
        let [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map(|name| directory.join(name));
        Ok(Self { ca, cert, key })
    }

    /// The arguments that both curl and etcdctl take.
    pub fn client_flags(&self) -> Vec<String> {
        let flags = [("--cacert", &self.ca), ("--cert", &self.cert), ("--key", &self.key)];
        flags.into_iter().flat_map(|(flag, path)| [flag.to_owned(), path.display().to_string()]).collect()
    }

    pub(super) fn server_flags(&self) -> Vec<String> {
        let files = [
            ("cert-file", "server.crt"),
            ("key-file", "server.key"),
            ("trusted-ca-file", "ca.crt"),
            ("peer-cert-file", "peer.crt"),
            ("peer-key-file", "peer.key"),
            ("peer-trusted-ca-file", "ca.crt"),
        ];
        let files = files.map(|(flag, name)| format!("--{flag}={}", self.ca.with_file_name(name).display()));
        files.into_iter().chain(["--client-cert-auth".to_owned()]).collect()
    }
}

fn request(directory: &Path, name: &str) -> Command {
    let mut openssl = Command::new("openssl");
    openssl.current_dir(directory).args(["req", "-x509", "-noenc", "-days", "2"]);
    openssl.args(["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-subj", &format!("/CN={name}")]);
    openssl.args(["-keyout", &format!("{name}.key"), "-out", &format!("{name}.crt")]);
    openssl
}
