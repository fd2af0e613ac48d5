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

impl AsRef<[u64]> for Ledger {
    fn as_ref(&self) -> &[u64] {
        &self.0
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Length;

impl<A: App + AsRef<[u64]>> Query<A> for Length {
    const NAME: &str = "length";
    type Reply = usize;

    fn run(self, ledger: &A) -> usize {
        ledger.as_ref().len()
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Content;

impl<A: App + AsRef<[u64]>> Query<A> for Content {
    const NAME: &str = "content";
    type Reply = Vec<u64>;

    fn run(self, ledger: &A) -> Vec<u64> {
        ledger.as_ref().to_vec()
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
