//! What can be wrong with a configuration.

use std::io;
use std::path::PathBuf;

use crate::base::error::{StartError, debug_as_display};

/// Why a [`Config`](crate::Config) can't be loaded or used. Messages never quote a value, because it may be a misplaced secret.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The file can't be read, or is too large.
    #[error("cannot read {}: {error}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        error: io::Error,
    },
    /// The file isn't TOML, or has an unknown key or an invalid value.
    #[error("{}:{line}: {problem}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The first line is 1.
        line: usize,
        /// What is wrong.
        problem: String,
    },
    /// An environment variable is misspelt, or has an invalid value.
    #[error("{name}: {problem}")]
    Variable {
        /// The name of the variable.
        name: String,
        /// What is wrong.
        problem: String,
    },
    /// A setting is missing, names no file, or contradicts another one.
    #[error("invalid configuration: {0}")]
    Inconsistent(String),
    /// A certificate, a key or the secret can't be used.
    #[cfg(feature = "tls")]
    #[error(transparent)]
    Tls(#[from] synod_tcp::TlsError),
    /// The node can't start.
    #[error(transparent)]
    Start(#[from] StartError),
}

debug_as_display!(ConfigError);
