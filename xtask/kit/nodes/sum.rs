//! The application for tests that need just any. Each further type of `App` compiles the codec again.

use serde::{Deserialize, Serialize};
use synod::{App, Node, Queries, Query, Replica};

/// Adds numbers, and replies with the sum.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Sum(pub(crate) u64);

pub(crate) type SumNode = Node<Replica<Sum>>;

impl App for Sum {
    type Command = u64;
    type Reply = u64;

    fn apply(&mut self, number: u64, _index: u64) -> u64 {
        self.0 += number;
        self.0
    }

    fn query(&self, _question: u64) -> Option<u64> {
        Some(self.0)
    }

    fn queries(queries: &mut Queries<Self>) {
        queries.add::<Total>().add::<Padding>();
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Total;

impl Query<Sum> for Total {
    const NAME: &str = "total";
    type Reply = u64;

    fn run(self, sum: &Sum) -> u64 {
        sum.0
    }
}

/// Replies with this many bytes.
#[derive(Serialize, Deserialize)]
pub(crate) struct Padding(pub(crate) usize);

impl Query<Sum> for Padding {
    const NAME: &str = "padding";
    type Reply = String;

    fn run(self, _: &Sum) -> String {
        " ".repeat(self.0)
    }
}
