//! A whole node: an application, its configuration, and no operations code.

use std::path::Path;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use synod::process::{Signals, init_logging};
use synod::{App, Config, Queries, Query};

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn node(config: &Path) -> Result<()> {
    let (_logging, signals) = (init_logging()?, Signals::catch()?);
    let config = Config::load(config)?;
    let Some(node) = signals.until_stop(config.serve(Ledger::default())).await else { return Ok(()) };
    Ok(signals.run(&node?).await?)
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
