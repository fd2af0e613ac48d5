//! Keeps credentials up to date without a background task: whoever needs them checks the files, at most once a second.
//!
//! Contents are compared, because timestamps miss quick rewrites and files that were copied with theirs.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::config::{Config, Contents, Source};
use super::error::TlsError;
use super::secret::check_not_truncated;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// If the disk is slower than this, a handshake goes ahead with the previous credentials.
const CHECK_TIMEOUT: Duration = Duration::from_millis(250);

pub(super) struct Reloader {
    source: Source,
    current: Mutex<Arc<Config>>,
    /// Held during a check, so a disk that hangs blocks only one thread.
    last_check: Arc<tokio::sync::Mutex<Instant>>,
    /// The error that was logged last. Held during a reload, so older contents can't overtake newer ones.
    warning: Mutex<Option<String>>,
}

impl Reloader {
    pub(super) fn new(source: Source) -> Result<Self, TlsError> {
        let contents = source.read()?;
        Self::with_contents(source, contents)
    }

    fn with_contents(source: Source, contents: Contents) -> Result<Self, TlsError> {
        let current = Mutex::new(Arc::new(Config::new(contents)?));
        Ok(Self { source, current, last_check: Arc::new(Instant::now().into()), warning: Mutex::default() })
    }

    /// The same secret with one more host, or `None` for PEM files.
    pub(super) fn with_host(&self, host: &str) -> Result<Option<Self>, TlsError> {
        let Contents::Secret { file, mut hosts } = self.current().contents.clone() else { return Ok(None) };
        hosts.push(host.to_owned());
        let source = Source::Secret { path: file.path.clone(), hosts: hosts.clone() };
        Self::with_contents(source, Contents::Secret { file, hosts }).map(Some)
    }

    pub(super) fn source(&self) -> &Source {
        &self.source
    }

    pub(super) fn current(&self) -> Arc<Config> {
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) async fn refresh(self: &Arc<Self>) -> Arc<Config> {
        let check = async {
            let mut last = Arc::clone(&self.last_check).lock_owned().await;
            if last.elapsed() < CHECK_INTERVAL {
                return Ok(());
            }
            let this = Arc::clone(self);
            spawn_blocking(move || this.check(&mut last)).await
        };
        match timeout(CHECK_TIMEOUT, check).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%error, "the TLS files were not checked"),
            Err(_) => tracing::debug!("reading the TLS files is slow; using the previous credentials"),
        }
        self.current()
    }

    pub(super) fn refresh_blocking(&self) -> Arc<Config> {
        if let Some(mut last) =
            self.last_check.try_lock().ok().filter(|last| last.elapsed() >= CHECK_INTERVAL)
        {
            self.check(&mut last);
        }
        self.current()
    }

    fn check(&self, last: &mut Instant) {
        // `reload` has logged the error.
        drop(self.reload());
        *last = Instant::now();
    }

    /// Returns whether the credentials were replaced. An error is logged unless it is the same as the last time.
    pub(super) fn reload(&self) -> Result<bool, TlsError> {
        let mut logged = self.warning.lock().unwrap_or_else(PoisonError::into_inner);
        let result = self.replace();
        let warning = result.as_ref().err().map(ToString::to_string);
        if let Some(error) = warning.as_ref().filter(|_| warning != *logged) {
            tracing::warn!("keeping the previous TLS credentials: {error}");
        }
        *logged = warning;
        result
    }

    fn replace(&self) -> Result<bool, TlsError> {
        let (contents, previous) = (self.source.read()?, self.current());
        if contents == previous.contents {
            return Ok(false);
        }
        if let (Contents::Secret { file, .. }, Contents::Secret { file: old, .. }) =
            (&contents, &previous.contents)
        {
            check_not_truncated(file, old)?;
        }
        let config = Arc::new(Config::new(contents)?);
        tracing::info!(source = ?self.source, "reloaded the TLS credentials");
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = config;
        Ok(true)
    }
}
