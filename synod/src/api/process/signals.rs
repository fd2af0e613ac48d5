//! Stops a node, or reloads its credentials, when the operating system asks for it.

use std::fmt;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use tokio_util::sync::CancellationToken;

use crate::api::node::Node;
use crate::net::security::Security;

/// The signals of this process. Clones share them.
///
/// | Signal | Effect |
/// |---|---|
/// | SIGTERM and SIGINT; on Windows, Ctrl-C and Ctrl-Break | a request to stop |
/// | SIGHUP | reads the TLS files again at once, and logs the result |
#[derive(Clone)]
pub struct Signals {
    stop: CancellationToken,
    credentials: Arc<Mutex<Vec<Security>>>,
}

/// Why a node has stopped without being asked to.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the node has stopped: {0}")]
pub struct NodeFailed(String);

impl Signals {
    /// Catches the signals for the rest of the process's life. Call it inside a tokio runtime.
    ///
    /// # Errors
    /// If there is no runtime, or the operating system refuses.
    ///
    /// # Panics
    /// On Unix, tokio panics if the runtime was built without `enable_io`, which a node needs too.
    pub fn catch() -> io::Result<Self> {
        let runtime = tokio::runtime::Handle::try_current().map_err(io::Error::other)?;
        let signals = Self { stop: CancellationToken::new(), credentials: Arc::default() };
        runtime.spawn(signals.clone().listen()?);
        Ok(signals)
    }

    /// Returns the output of `work`, or drops it and returns `None` once a stop is requested. Wrap the start of a node in this, because a start may
    /// wait for its peers indefinitely.
    pub async fn until_stop<F: Future>(&self, work: F) -> Option<F::Output> {
        self.stop.run_until_cancelled(work).await
    }

    /// Waits for a request to stop, and then [stops](Node::stop) the node. Until then, SIGHUP reloads its credentials.
    ///
    /// # Errors
    /// If the node stops by itself first, for example because its disk has failed.
    pub async fn run<V>(&self, node: &Node<V>) -> Result<(), NodeFailed> {
        let running = &node.running;
        self.add(running.group.security.clone());
        if self.until_stop(running.lifecycle.stopped()).await.is_none() {
            running.stop().await;
        }
        running.group.failure().map(NodeFailed).map_or(Ok(()), Err)
    }

    /// Lets SIGHUP reload these credentials too, such as those of a client or an HTTPS server.
    #[cfg(feature = "tls")]
    pub fn reload_on_hangup(&self, tls: synod_tcp::Tls) {
        self.add(Security { tls: Some(tls), ..Security::default() });
    }

    fn add(&self, security: Security) {
        self.credentials.lock().unwrap_or_else(PoisonError::into_inner).push(security);
    }

    #[cfg(unix)]
    fn listen(self) -> io::Result<impl Future<Output = ()>> {
        use tokio::signal::unix::{SignalKind, signal};

        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut hangup = signal(SignalKind::hangup())?;
        Ok(async move {
            // Reload concurrently with waiting for the stop signals, so that a disk that hangs can't delay a stop.
            let reload = async {
                while hangup.recv().await.is_some() {
                    self.reload().await;
                }
                std::future::pending().await
            };
            let name = tokio::select! {
                Some(()) = terminate.recv() => "SIGTERM",
                Some(()) = interrupt.recv() => "SIGINT",
                name = reload => name,
            };
            tracing::info!("{name}: stopping");
            self.stop.cancel();
        })
    }

    #[cfg(windows)]
    fn listen(self) -> io::Result<impl Future<Output = ()>> {
        use tokio::signal::windows::{ctrl_break, ctrl_c};

        let (mut ctrl_c, mut ctrl_break) = (ctrl_c()?, ctrl_break()?);
        Ok(async move {
            let name = tokio::select! {
                Some(()) = ctrl_c.recv() => "Ctrl-C",
                Some(()) = ctrl_break.recv() => "Ctrl-Break",
                else => return,
            };
            tracing::info!("{name}: stopping");
            self.stop.cancel();
        })
    }

    #[cfg(unix)]
    #[cfg_attr(not(feature = "tls"), allow(clippy::unused_async, reason = "only TLS has files"))]
    async fn reload(&self) {
        tracing::info!("SIGHUP: only TLS files are reloaded; other settings need a restart");
        #[cfg(feature = "tls")]
        for security in self.all().into_iter().filter(|it| it.tls.is_some()) {
            match security.reload().await {
                Ok(_) => tracing::info!("SIGHUP: the TLS credentials are those of the files"),
                Err(error) => tracing::warn!("SIGHUP: keeping the previous TLS credentials: {error}"),
            }
        }
    }

    #[cfg(all(unix, feature = "tls"))]
    fn all(&self) -> Vec<Security> {
        self.credentials.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl fmt::Debug for Signals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signals").field("is_stopping", &self.stop.is_cancelled()).finish_non_exhaustive()
    }
}
