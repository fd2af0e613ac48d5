//! The simulated application: a list that only grows. Its final content is the one order in which a history can be linearizable.

use serde::{Deserialize, Serialize};
use synod_service::{App, Queries, Query};

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Ledger(pub(crate) Vec<u64>);

impl App for Ledger {
    /// A number that no other command has.
    type Command = u64;
    /// The new length.
    type Reply = usize;

    fn apply(&mut self, write: u64, _index: u64) -> usize {
        self.0.push(write);
        self.0.len()
    }

    fn queries(queries: &mut Queries<Self>) {
        queries.add::<Length>().add::<Content>();
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Length;

impl Query<Ledger> for Length {
    const NAME: &str = "length";
    type Reply = usize;

    fn run(self, ledger: &Ledger) -> usize {
        ledger.0.len()
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Content;

impl Query<Ledger> for Content {
    const NAME: &str = "content";
    type Reply = Vec<u64>;

    fn run(self, ledger: &Ledger) -> Vec<u64> {
        ledger.0.clone()
    }
}

/// Another program, which can read neither the commands nor the state of a ledger.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Stranger(String);

impl App for Stranger {
    type Command = String;
    type Reply = ();

    fn apply(&mut self, text: String, _index: u64) {
        self.0 = text;
    }
}
