//! From files to rustls's configurations.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::authority::Authority;
use super::credentials::Credentials;
use super::error::TlsError;
use super::files::File;
use super::pem::{self, Identity};

/// Where credentials come from.
#[derive(Debug)]
pub(super) enum Source {
    Pem { cert: PathBuf, key: PathBuf, ca: PathBuf },
    Secret { path: PathBuf, hosts: Vec<String> },
}

/// What a [`Source`] held at one time.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Contents {
    Pem { cert: File, key: File, ca: File },
    Secret { file: File, hosts: Vec<String> },
}

impl Source {
    pub(super) fn read(&self) -> Result<Contents, TlsError> {
        Ok(match self {
            Self::Pem { cert, key, ca } => {
                Contents::Pem { cert: File::read(cert)?, key: File::read(key)?, ca: File::read(ca)? }
            }
            Self::Secret { path, hosts } => {
                Contents::Secret { file: File::read(path)?, hosts: hosts.clone() }
            }
        })
    }
}

/// Everything that handshakes need.
pub(super) struct Config {
    pub(super) server: Arc<ServerConfig>,
    pub(super) client: Arc<ClientConfig>,
    pub(super) credentials: Credentials,
    pub(super) expires_at: Option<SystemTime>,
    pub(super) contents: Contents,
}

impl Config {
    pub(super) fn new(contents: Contents) -> Result<Self, TlsError> {
        let (identity, roots, expires_at, origin) = match &contents {
            Contents::Pem { cert, key, ca } => {
                let identity = Identity::parse(cert, key)?;
                let expires_at = identity.chain().iter().filter_map(|der| expiry(der)).min();
                (identity, roots(pem::authorities(ca)?, &ca.path)?, expires_at, cert)
            }
            Contents::Secret { file, hosts } => {
                let authority = Authority::from_secrets(file)?;
                (authority.issue_to_self(hosts)?, roots(authority.trusted, &file.path)?, None, file)
            }
        };
        let credentials = Credentials::from_der(&identity.leaf).map_err(|reason| origin.invalid(reason))?;
        let (server, client) =
            configure(identity, roots).map_err(|error| origin.invalid(error.to_string()))?;
        Ok(Self { server: Arc::new(server), client: Arc::new(client), credentials, expires_at, contents })
    }
}

/// Sessions are never resumed, because that would skip the check against the current CAs.
fn configure(
    identity: Identity,
    roots: Arc<RootCertStore>,
) -> Result<(ServerConfig, ClientConfig), Box<dyn std::error::Error>> {
    #[allow(deprecated, reason = "only because ring has no post-quantum key exchange")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let own = Arc::new(SingleCertAndKey::from(CertifiedKey::new(identity.chain(), identity.signer)));
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider)).build()?;
    let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::clone(&own) as _);
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    let mut client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(roots)
        .with_client_cert_resolver(own);
    client.resumption = Resumption::disabled();
    Ok((server, client))
}

fn roots(authorities: Vec<CertificateDer<'static>>, path: &Path) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for der in authorities {
        roots
            .add(der)
            .map_err(|error| TlsError::invalid(path, format!("a CA certificate is unusable: {error}")))?;
    }
    Ok(Arc::new(roots))
}

fn expiry(der: &[u8]) -> Option<SystemTime> {
    let seconds = pem::parse(der)?.validity().not_after.timestamp();
    UNIX_EPOCH.checked_add(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}
