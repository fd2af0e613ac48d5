//! The load generator that records histories. A [`Workload`] chooses the operations of one client, and sends them.

use anyhow::{Context as _, Result};
use synod_sim::linear::{Answer, Kind, Operation};

use crate::stage::Stage;

/// One operation of one client. Times are nanoseconds since the start.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// The operation as the linearizability checker needs it.
    pub(crate) operation: Operation,
    /// When the client got an answer or gave up.
    pub(crate) ended: u64,
    /// The request certainly had no effect, so it is not part of the history.
    pub(crate) refused: bool,
}

pub(crate) trait Workload {
    /// Waits until the next operation is due, and returns it with its key.
    async fn next(&mut self) -> Result<(String, Kind)>;

    /// `None` if the request certainly had no effect. An error ends the run.
    async fn send(&mut self, key: &str, kind: &Kind) -> Result<Option<Answer>>;

    /// Keeps a finished call.
    async fn note(&mut self, call: Call);
}

/// Sends one operation at a time until the stage is called off.
pub(crate) async fn run(client: u64, stage: &Stage, workload: &mut impl Workload) -> Result<()> {
    while !stage.is_over() {
        let (key, kind) = workload.next().await?;
        let invoke = stage.nanos();
        let answer = workload.send(&key, &kind).await.with_context(|| format!("{kind:?} of {key}"))?;
        let (ended, refused) = (stage.nanos(), answer.is_none());
        let result = answer.unwrap_or(Answer::Unknown);
        let complete = (result != Answer::Unknown).then_some(ended);
        let operation = Operation { client, key, kind, invoke, complete, result };
        workload.note(Call { operation, ended, refused }).await;
    }
    Ok(())
}
