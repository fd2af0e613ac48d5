//! Clients that follow all commands.

use std::time::{Duration, Instant};

use anyhow::Result;
use synod::{Client, WatchError};
use tokio::time::{sleep, timeout};

use super::args::Plant;
use super::journal::{Recorder, Seen};
use crate::app::{Sequence, Store};

pub(super) const COUNT: usize = 2;
const PAUSE: Duration = Duration::from_millis(200);
/// How long a watcher gets at the end to see the last acknowledged write.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::main(flavor = "current_thread")]
pub(super) async fn run(
    client: Client<Store>,
    group: Option<&str>,
    plant: Option<Plant>,
    recorder: &Recorder,
) -> Result<()> {
    let client = client.with_timeout(Duration::from_secs(3));
    let (mut watch, mut seen, mut last, mut end) = (None, Vec::new(), 0, None);
    loop {
        if recorder.stage.is_over() {
            let newest =
                || recorder.journal().log(group).numbered.iter().map(|(sequence, _)| *sequence).max();
            let (goal, deadline) =
                *end.get_or_insert_with(|| (newest().unwrap_or(0), Instant::now() + DRAIN_TIMEOUT));
            if last >= goal || Instant::now() > deadline {
                let stuck = || Seen::Failure(format!("it is stuck at command {last} of {goal}"));
                seen.extend((last < goal).then(stuck));
                recorder.journal().log(group).watches.push(seen);
                return Ok(());
            }
        }
        let Some(current) = &mut watch else {
            match client.ask_and_watch(&Sequence).await {
                Ok((sequence, new)) => {
                    (last, watch) = (sequence, Some(new));
                    seen.push(Seen::State(sequence));
                }
                Err(_) => sleep(PAUSE).await,
            }
            continue;
        };
        match timeout(PAUSE, current.next()).await {
            Ok(Ok(change)) => {
                last = change.reply.sequence;
                let value = change.command.value().map(Into::into);
                seen.push(Seen::Change { index: change.index, sequence: last, value });
                if plant == Some(Plant::WatchGap) && seen.len() % 20 == 0 {
                    sleep(PAUSE * 2).await;
                    watch = client.watch_from_now().await.ok();
                }
            }
            Err(_) | Ok(Err(WatchError::NoQuorum)) => {}
            Ok(Err(WatchError::Missed(_))) => watch = None,
            Ok(Err(error)) => {
                seen.push(Seen::Failure(error.to_string()));
                watch = None;
                sleep(PAUSE).await;
            }
        }
    }
}
