//! From files to rustls's configurations.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, Error, ServerConfig};

use super::authority::Authority;
use super::credentials::{Credentials, NO_ROLE, role_name};
use super::error::TlsError;
use super::files::File;
use super::flaw::{Cause, Flaw};
use super::pem::{self, Identity};
use super::trust::{Chain, Diagnosis, Optional, Trust};
use crate::role::Role;

/// How many of a file's secrets certify the node. Each adds a certificate to the handshake.
const MAX_SIGNING_SECRETS: usize = 8;
/// How many clients of a secret that is being retired are named in the log.
const MAX_NAMED_CLIENTS: usize = 1024;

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
    /// Also accepts clients without a certificate.
    pub(super) open_server: Arc<ServerConfig>,
    pub(super) client: Arc<ClientConfig>,
    pub(super) credentials: Credentials,
    pub(super) contents: Contents,
    pub(super) trust: Arc<Trust>,
    identity: Identity,
    /// The CAs of the secrets that have certified us, beginning with the one that this process has known longest.
    signers: Vec<CertificateDer<'static>>,
    /// The subjects of the CAs of all secrets but the first.
    retiring: Vec<Vec<u8>>,
    /// The clients of those CAs that were logged.
    named: Mutex<BTreeSet<String>>,
}

impl Config {
    pub(super) fn new(contents: Contents, previous: Option<&Self>) -> Result<Self, Flaw> {
        let (mut signers, mut retiring) = (Vec::new(), Vec::new());
        let (identity, authorities, origin, ca) = match &contents {
            Contents::Pem { cert, key, ca } => (Identity::parse(cert, key)?, pem::authorities(ca)?, cert, ca),
            Contents::Secret { file, hosts } => {
                let certificates = |all: &[Authority]| all.iter().flat_map(|it| it.trusted.clone()).collect();
                let mut all = Authority::of_each_secret(file)?;
                let trusted: Vec<_> = certificates(&all);
                let others = trusted.iter().skip(1).filter(|der| Some(*der) != trusted.first());
                retiring.extend(others.filter_map(|der| Some(pem::parse(der)?.subject().as_raw().to_vec())));
                // OpenSSL tries only the first intermediate, and clients are likeliest to know the oldest CA.
                let known = previous.map_or(&[][..], |it| &it.signers);
                all.truncate(MAX_SIGNING_SECRETS);
                all.sort_by_key(|it| known.iter().take_while(|der| !it.trusted.contains(der)).count());
                signers = certificates(&all);
                (Authority::issue_to_self(&all, hosts)?, trusted, file, file)
            }
        };
        let credentials = Credentials::from_der(&identity.leaf).map_err(|reason| {
            if reason == NO_ROLE { Cause::Role } else { Cause::Invalid }.with(origin.invalid(reason))
        })?;
        #[allow(deprecated, reason = "only because ring has no post-quantum key exchange")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let known = previous.iter().flat_map(|it| &it.identity.issuers).chain(&identity.issuers).cloned();
        let trust = Trust::new(authorities, known.collect(), Arc::clone(&provider))
            .map(Arc::new)
            .map_err(|error| ca.invalid(format!("a CA certificate is unusable: {error}")))?;
        let ([server, open_server], client) =
            configure(&identity, &trust, provider).map_err(|error| origin.invalid(error.to_string()))?;
        let (client, named) = (Arc::new(client), Mutex::default());
        Ok(Self {
            server,
            open_server,
            client,
            credentials,
            contents,
            trust,
            identity,
            signers,
            retiring,
            named,
        })
    }

    /// When the first certificate of our chain expires, in Unix time. `None` with a secret.
    pub(super) fn expires_at(&self) -> Option<u64> {
        let Contents::Pem { .. } = self.contents else { return None };
        self.chain().parsed().map(|it| u64::try_from(it.validity().not_after.timestamp()).unwrap_or(0)).min()
    }

    /// When our own CA has expired, or else when the next CA will, in Unix time. `None` with a secret.
    pub(super) fn ca_expires_at(&self, now: UnixTime) -> Option<u64> {
        let Contents::Pem { .. } = self.contents else { return None };
        match self.verify_own(None, now) {
            Err(error @ CertificateError::ExpiredContext { not_after, .. })
                if self.trust.expired(&error).is_some() =>
            {
                Some(not_after.as_secs())
            }
            _ => self.trust.next_expiry(now).map(|time| time.as_secs()),
        }
    }

    /// Why somebody with the same CAs would refuse us as a client, and as a server if we are one.
    pub(super) fn flaws(&self, is_server: bool, now: UnixTime) -> [Option<Flaw>; 2] {
        let Contents::Pem { cert, ca, .. } = &self.contents else { return [None, None] };
        let as_client = self.verify_own(None, now).err().map(|error| self.explain(&error, "clientAuth", ca));
        let as_server = if !is_server {
            None
        } else if self.credentials.role() == Role::Peer {
            let name = ServerName::try_from(role_name(Role::Peer)).ok();
            self.verify_own(name.as_ref(), now).err().map(|error| self.explain(&error, "serverAuth", ca))
        } else {
            Some((Cause::Role, "the certificate lacks the role peer (the DNS name peer.synod)".to_owned()))
        };
        [as_client, as_server].map(|found| {
            let (cause, reason) = found?;
            Some(cause.with(if cause == Cause::CaExpired { ca } else { cert }.invalid(reason)))
        })
    }

    /// Verifies our own certificate, as a client's or as that of the server with this name.
    pub(super) fn verify_own(
        &self,
        server: Option<&ServerName<'_>>,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        self.trust.verify(Chain { server, ..self.chain() }, now).map_err(|error| match error {
            Error::InvalidCertificate(error) => error,
            other => CertificateError::Other(rustls::OtherError(Arc::new(other))),
        })
    }

    /// Tells the operator, once for each name, who would be locked out if only the first secret remained.
    pub(super) fn note_client(&self, leaf: &CertificateDer<'_>, name: &str) {
        let is_issuer =
            |subject: &Vec<u8>| pem::parse(leaf).is_some_and(|it| it.issuer().as_raw() == subject);
        if self.retiring.iter().any(is_issuer) {
            let mut named = self.named.lock().unwrap_or_else(PoisonError::into_inner);
            if named.len() < MAX_NAMED_CLIENTS && named.insert(name.to_owned()) {
                tracing::warn!(
                    "the certificate of {name:?} is not from the first secret; issue a new one before you remove its secret"
                );
            }
        }
    }

    fn chain(&self) -> Chain<'_> {
        Chain { leaf: &self.identity.leaf, intermediates: &self.identity.issuers, server: None }
    }

    fn explain(&self, error: &CertificateError, usage: &str, ca: &File) -> (Cause, String) {
        if let Some(anchor) = self.trust.expired(error) {
            return (Cause::CaExpired, anchor.to_string());
        }
        let issuer = self.chain().parsed().last().map(|it| it.issuer().to_string()).unwrap_or_default();
        let (ca, subject) = (ca.path.display(), "the certificate or one of its intermediates");
        match (error, Diagnosis::of(error)) {
            (_, Some(Diagnosis::Algorithm(text))) => (Cause::Algorithm(text), text.to_owned()),
            (_, Some(Diagnosis::MissingIntermediate)) => (
                Cause::MissingIntermediate,
                format!("the intermediate certificate {issuer:?} is missing; append it to this file"),
            ),
            (CertificateError::UnknownIssuer, _) => (
                Cause::UnknownCa,
                format!(
                    "the issuer {issuer:?} is not in {ca}; either its intermediate certificate is missing from this file, or \
                     the certificate is from another CA"
                ),
            ),
            (CertificateError::BadSignature, _) => (
                Cause::UnknownCa,
                format!(
                    "the certificate is from another CA than the {issuer:?} in {ca}, which has another key"
                ),
            ),
            (CertificateError::ExpiredContext { not_after, .. }, _) => {
                (Cause::Expired, format!("{subject} expired on {}", pem::date(*not_after)))
            }
            (CertificateError::Expired, _) => (Cause::Expired, format!("{subject} has expired")),
            (CertificateError::NotValidYetContext { not_before, .. }, _) => {
                (Cause::NotYetValid, format!("{subject} is not valid before {}", pem::date(*not_before)))
            }
            (CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. }, _) => {
                (Cause::Usage, format!("{subject} lacks the extended key usage {usage}"))
            }
            _ => (Cause::Invalid, format!("{subject} is invalid: {error}")),
        }
    }
}

/// Sessions are never resumed, because that would skip the check against the current CAs.
fn configure(
    identity: &Identity,
    trust: &Arc<Trust>,
    provider: Arc<CryptoProvider>,
) -> Result<([Arc<ServerConfig>; 2], ClientConfig), Error> {
    let own = CertifiedKey::new(identity.chain(), Arc::clone(&identity.signer));
    let own = Arc::new(SingleCertAndKey::from(own));
    let server = |verifier| {
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::clone(&own) as _);
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok::<_, Error>(Arc::new(server))
    };
    let servers = [server(Arc::clone(trust) as _)?, server(Arc::new(Optional(Arc::clone(trust))) as _)?];
    let mut client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        // rustls calls every verifier of ours dangerous. This one runs the stock verifier first.
        .dangerous()
        .with_custom_certificate_verifier(Arc::clone(trust) as _)
        .with_client_cert_resolver(own);
    client.resumption = Resumption::disabled();
    Ok((servers, client))
}
