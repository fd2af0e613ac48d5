//! What several groups of tests share.

use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::{App, Node, Queries, Query, Replica};
use tokio::process::Command;
use tokio::time::timeout;

const ROLE: &str = "SYNOD_TEST_ROLE";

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

/// Fails instead of hanging.
pub(crate) async fn soon<F: Future>(future: F) -> F::Output {
    timeout(Duration::from_secs(90), future).await.unwrap()
}

/// Lets paused time pass.
pub(crate) async fn pass(time: Duration) {
    timeout(time, std::future::pending::<()>()).await.unwrap_err();
}

/// Waits until a node knows that this many members vote.
pub(crate) async fn voters<A: App>(node: &Node<Replica<A>>, count: usize) {
    let wait = node
        .wait_for_members(|it| !it.is_joint() && it.iter().filter(|(id, _)| it.votes(*id)).count() == count);
    soon(wait).await;
}

pub(crate) fn free_address() -> SocketAddr {
    synod_kit::ports::reserve().unwrap()
}

/// Runs the test with this full name in a process of its own, in which [`role`] returns `role`.
pub(crate) fn rerun(test: &str, role: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", test, "--nocapture"]).env(ROLE, role).kill_on_drop(true);
    command
}

/// What this process is for, if [`rerun`] has started it.
pub(crate) fn role() -> Option<String> {
    std::env::var(ROLE).ok()
}
