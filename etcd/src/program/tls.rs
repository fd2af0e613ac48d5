//! The flags for TLS.

use std::path::PathBuf;

use anyhow::bail;
use clap::Args;
use synod::Tls;

#[derive(Args)]
pub(crate) struct ServerFlags {
    /// The certificate for clients.
    #[arg(long, env = "ETCD_CERT_FILE", value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// Its private key.
    #[arg(long, env = "ETCD_KEY_FILE", value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
    /// Clients need a certificate from one of these CAs.
    #[arg(long, env = "ETCD_TRUSTED_CA_FILE", value_name = "FILE", requires = "cert_file")]
    trusted_ca_file: Option<PathBuf>,
    /// Implied by --trusted-ca-file.
    #[arg(long, env = "ETCD_CLIENT_CERT_AUTH", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    client_cert_auth: Option<bool>,
    /// The certificate for other members.
    #[arg(long, env = "ETCD_PEER_CERT_FILE", value_name = "FILE", requires_all = ["peer_key_file", "peer_trusted_ca_file"])]
    peer_cert_file: Option<PathBuf>,
    /// Its private key.
    #[arg(long, env = "ETCD_PEER_KEY_FILE", value_name = "FILE", requires = "peer_cert_file")]
    peer_key_file: Option<PathBuf>,
    /// Other members need a certificate from one of these CAs.
    #[arg(long, env = "ETCD_PEER_TRUSTED_CA_FILE", value_name = "FILE", requires = "peer_cert_file")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Implied by --peer-trusted-ca-file.
    #[arg(long, env = "ETCD_PEER_CLIENT_CERT_AUTH", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    peer_client_cert_auth: Option<bool>,
}

#[derive(Args)]
pub(crate) struct ImportFlags {
    /// The CAs of the servers whose URL is https://.
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Our certificate.
    #[arg(long, value_name = "FILE", requires_all = ["key", "cacert"])]
    cert: Option<PathBuf>,
    /// Its private key.
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
}

impl ServerFlags {
    pub(crate) fn for_clients(&self) -> anyhow::Result<Option<Tls>> {
        if self.client_cert_auth == Some(true) && self.trusted_ca_file.is_none() {
            bail!("--client-cert-auth needs --trusted-ca-file");
        }
        load(self.cert_file.as_ref(), self.key_file.as_ref(), self.trusted_ca_file.as_ref())
    }

    pub(crate) fn for_peers(&self) -> anyhow::Result<Option<Tls>> {
        if self.peer_client_cert_auth == Some(true) && self.peer_trusted_ca_file.is_none() {
            bail!("--peer-client-cert-auth needs --peer-trusted-ca-file");
        }
        load(self.peer_cert_file.as_ref(), self.peer_key_file.as_ref(), self.peer_trusted_ca_file.as_ref())
    }
}

impl ImportFlags {
    pub(crate) fn source(&self, url: &str) -> anyhow::Result<Option<Tls>> {
        if url.starts_with("https:") {
            load(self.cert.as_ref(), self.key.as_ref(), self.cacert.as_ref())
        } else {
            Ok(None)
        }
    }

    pub(crate) fn target(&self, url: &str) -> anyhow::Result<Option<Tls>> {
        self.source(url)
    }
}

fn load(cert: Option<&PathBuf>, key: Option<&PathBuf>, ca: Option<&PathBuf>) -> anyhow::Result<Option<Tls>> {
    match (cert, key, ca) {
        (Some(cert), Some(key), Some(ca)) => Ok(Some(Tls::from_pem_files(cert, key, ca)?)),
        (None, None, None) => Ok(None),
        _ => bail!("TLS needs a certificate, a key and a CA"),
    }
}
