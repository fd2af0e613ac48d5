//! Records the operations of clients, for a history.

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

impl Call {
    /// Times one operation. `send` returns `None` if the request certainly had no effect.
    pub(crate) async fn record(
        stage: &Stage,
        client: u64,
        (key, kind): (&str, &Kind),
        send: impl Future<Output = Result<Option<Answer>>>,
    ) -> Result<Self> {
        let invoke = stage.nanos();
        let answer = send.await.with_context(|| format!("{kind:?} of {key}"))?;
        let (ended, refused) = (stage.nanos(), answer.is_none());
        let result = answer.unwrap_or(Answer::Unknown);
        let complete = (result != Answer::Unknown).then_some(ended);
        let operation =
            Operation { client, key: key.to_owned(), kind: kind.clone(), invoke, complete, result };
        Ok(Self { operation, ended, refused })
    }
}
