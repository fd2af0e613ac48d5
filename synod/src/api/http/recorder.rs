//! The Prometheus recorder for a process that has none.

use std::sync::OnceLock;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};

use crate::base::metrics::describe;

/// In seconds: from a sync of a fast SSD to the transfer of a large snapshot.
const BUCKETS: [f64; 19] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
    30.0, 60.0, 300.0,
];

/// The recorder keeps every sample of a histogram until the next scrape or upkeep.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// The recorder that this module has installed, or why it couldn't. This is a static because the `metrics` facade has one recorder per process.
static INSTALLED: OnceLock<Result<Installed, NotInstalled>> = OnceLock::new();

#[derive(Debug, thiserror::Error)]
pub(super) enum NotInstalled {
    #[error(transparent)]
    Build(#[from] metrics_exporter_prometheus::BuildError),
    #[error("cannot start the thread of the metrics recorder: {0}")]
    Thread(std::io::Error),
    #[error("this process has its own metrics recorder, which gets the metrics of Synod")]
    Taken,
}

struct Installed {
    handle: PrometheusHandle,
    /// Dropping it ends the upkeep.
    _upkeep: Sender<()>,
}

/// Does nothing if the process has a recorder.
pub(super) fn install() {
    installed();
    describe();
}

/// Whether metrics don't reach [`render`], usually because the process has installed its own recorder.
pub(super) fn is_foreign() -> bool {
    installed().is_err()
}

/// The error says why there is nothing to render.
pub(super) fn render() -> Result<String, &'static NotInstalled> {
    installed().as_ref().map(|installed| installed.handle.render())
}

fn installed() -> &'static Result<Installed, NotInstalled> {
    INSTALLED.get_or_init(|| try_install().inspect_err(|why| tracing::info!("not serving /metrics: {why}")))
}

fn try_install() -> Result<Installed, NotInstalled> {
    let recorder = PrometheusBuilder::new().set_buckets(&BUCKETS)?.build_recorder();
    let (handle, kept, (upkeep, ended)) = (recorder.handle(), recorder.handle(), mpsc::channel());
    // Run the upkeep on a thread. A task would end with its runtime, while the recorder would go on collecting samples.
    let keep_up = move || {
        while ended.recv_timeout(UPKEEP_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            kept.run_upkeep();
        }
    };
    let thread = std::thread::Builder::new().name("synod-metrics".to_owned()).spawn(keep_up);
    thread.map_err(NotInstalled::Thread)?;
    metrics::set_global_recorder(recorder).map_err(|_| NotInstalled::Taken)?;
    Ok(Installed { handle, _upkeep: upkeep })
}
