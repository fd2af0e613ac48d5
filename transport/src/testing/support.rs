//! What the suites for stores and services share.

use std::fmt::{Debug, Display};
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

/// The limit of every wait. Only a broken implementation reaches it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// A rule of the contract that a store or service violates.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{check}: {found}")]
pub struct Violation {
    /// The check that found it.
    pub check: &'static str,
    /// What the implementation did and what it should have done.
    pub found: String,
}

pub(crate) type Checked = Result<(), Violation>;

/// The result of a step that doesn't know to which check it belongs.
pub(crate) type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// Names the check to which an outcome belongs.
pub(crate) fn rule<T>(check: &'static str, outcome: Outcome<T>) -> Result<T, Violation> {
    outcome.map_err(|error| Violation { check, found: error.to_string() })
}

pub(crate) fn ensure(holds: bool, otherwise: impl Display) -> Outcome {
    if holds { Ok(()) } else { Err(otherwise.to_string().into()) }
}

pub(crate) fn same<T: PartialEq + Debug>(what: impl Display, got: &T, want: &T) -> Outcome {
    ensure(got == want, format_args!("{what} is {got:?}, not {want:?}"))
}

/// A temporary directory.
pub(crate) struct Directory(pub(crate) PathBuf);

impl Directory {
    pub(crate) fn new() -> Outcome<Self> {
        let path = env::temp_dir().join(format!("synod-suite-{:016x}", RandomState::new().hash_one(())));
        fs::create_dir(&path).map_err(|error| format!("can't create {}: {error}", path.display()))?;
        Ok(Self(path))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Calls `open`. If the directory has files, an error is retried, because the thread of a dropped store may
/// still hold a lock.
pub(crate) fn open_in<S, E: Display>(directory: &Path, open: impl Fn(&Path) -> Result<S, E>) -> Outcome<S> {
    let was_used = fs::read_dir(directory)?.next().is_some();
    let start = Instant::now();
    loop {
        match open(directory) {
            Ok(opened) => return Ok(opened),
            Err(_) if was_used && start.elapsed() < TIMEOUT => thread::park_timeout(start.elapsed() / 4),
            Err(error) => return Err(format!("can't open {}: {error}", directory.display()).into()),
        }
    }
}
