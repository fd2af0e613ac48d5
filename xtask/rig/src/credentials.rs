//! The TLS files of a host, during the rotation from an old CA to a new one.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use synod::{Authority, Role};

const HOUR: Duration = Duration::from_secs(3600);

/// An old and a new CA.
pub(crate) enum Credentials {
    Pem { old: Box<Authority>, new: Box<Authority> },
    Secret { old: String, new: String },
}

/// In the order of a rotation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// Before it.
    OnlyOld,
    /// Both are trusted, and the old one signs.
    TrustNew,
    /// Both are trusted, and the new one signs.
    UseNew,
    /// After it.
    OnlyNew,
}

impl Credentials {
    /// Hosts get PEM files.
    pub(crate) fn pem() -> Result<Self> {
        Ok(Self::Pem { old: Authority::generate()?.into(), new: Authority::generate()?.into() })
    }

    /// Hosts share a secret.
    pub(crate) fn secret() -> Result<Self> {
        Ok(Self::Secret { old: Authority::new_secret()?, new: Authority::new_secret()? })
    }

    /// The same CAs, for a client that has a certificate instead of the secrets. It may use the directory for a moment.
    pub(crate) fn for_certificates(&self, directory: &Path) -> Result<Self> {
        let file = directory.join("authority");
        let load = |text: String, is_secret: bool| {
            fs::write(&file, text)?;
            let authority = match is_secret {
                true => Authority::from_secret_file(&file)?,
                false => Authority::from_pem_files(&file, &file)?,
            };
            fs::remove_file(&file)?;
            anyhow::Ok(Box::new(authority))
        };
        let [old, new] = match self {
            Self::Secret { old, new } => [old, new].map(|secret| load(secret.clone(), true)),
            Self::Pem { old, new } => {
                [old, new].map(|it| load([it.certificate_pem(), it.key_pem()].concat(), false))
            }
        };
        Ok(Self::Pem { old: old?, new: new? })
    }

    /// The table `[tls]`.
    pub(crate) fn settings(&self) -> &'static str {
        match self {
            Self::Pem { .. } => "[tls]\ncert = 'cert.pem'\nkey = 'key.pem'\nca = 'ca.pem'\n",
            Self::Secret { .. } => "[tls]\nsecret_file = 'cluster.secret'\n",
        }
    }

    /// Overwrites the files in place, one after the other, as `cp` would.
    pub(crate) fn write(&self, directory: &Path, name: &str, role: Role, phase: Phase) -> Result<()> {
        match self {
            Self::Secret { old, new } => {
                fs::write(directory.join("cluster.secret"), phase.trusted(old, new))?;
            }
            Self::Pem { old, new } => {
                let (signer, now) = (if phase < Phase::UseNew { old } else { new }, SystemTime::now());
                let issued = signer.issue(name, role, &[], now - HOUR..now + HOUR)?;
                fs::write(
                    directory.join("ca.pem"),
                    phase.trusted(old.certificate_pem(), new.certificate_pem()),
                )?;
                fs::write(directory.join("cert.pem"), issued.certificate_pem())?;
                fs::write(directory.join("key.pem"), issued.key_pem())?;
            }
        }
        Ok(())
    }
}

impl Phase {
    /// The one that signs comes first.
    fn trusted(self, old: &str, new: &str) -> String {
        match self {
            Self::OnlyOld => format!("{old}\n"),
            Self::TrustNew => format!("{old}\n{new}\n"),
            Self::UseNew => format!("{new}\n{old}\n"),
            Self::OnlyNew => format!("{new}\n"),
        }
    }
}
