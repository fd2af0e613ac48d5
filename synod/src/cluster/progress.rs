//! What a node that starts is doing or waiting for. The health checks and the status page show it.

use tokio::sync::watch;

/// The current step of a start, as a phrase for an operator. The start has ended once all clones are dropped.
#[derive(Clone)]
pub(crate) struct Progress(watch::Sender<String>);

impl Progress {
    pub(super) fn new() -> Self {
        Self(watch::Sender::new("opening its data directory".to_owned()))
    }

    #[cfg(feature = "http")]
    pub(crate) fn subscribe(&self) -> watch::Receiver<String> {
        self.0.subscribe()
    }

    pub(super) fn report(&self, step: &str) {
        self.0.send_replace(step.to_owned());
    }
}
