//! A whole node: an application, its configuration, and no operations code.

use std::path::Path;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};
use synod::{App, Config, Queries, Query};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn node(config: &Path) -> Result<()> {
    let node = Config::load(config)?.serve(Ledger::default()).await?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = terminate.recv() => node.stop().await,
        why = node.stopped() => bail!("the node has stopped: {}", why.unwrap_or_default()),
    }
    Ok(())
}

/// Appends numbers, so that both lost and repeated writes show.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Ledger(Vec<u64>);

impl App for Ledger {
    type Command = u64;
    type Reply = ();

    fn apply(&mut self, number: u64, _index: u64) {
        self.0.push(number);
    }

    fn queries(queries: &mut Queries<Self>) {
        queries.add::<All>();
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct All;

impl Query<Ledger> for All {
    const NAME: &str = "all";
    type Reply = Vec<u64>;

    fn run(self, ledger: &Ledger) -> Vec<u64> {
        ledger.0.clone()
    }
}
