//! Tells the protocol and the operator how the disk is doing.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use synod_membership::configuration::{Configuration, History};
use synod_paxos::registers::{Command, Message, News, Registers};
use synod_redb::DiskStatus;
use synod_transport::ids::NodeId;
use synod_transport::machine::{Effects, Fatal, Input, Machine};
use synod_transport::time::Instant;

/// A sync that takes this long is worth a warning.
const SLOW_SYNC: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How often a warning is repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The protocol, connected to its disk.
pub(super) struct OnDisk {
    pub(super) protocol: Registers<History>,
    pub(super) disk: DiskStatus,
}

impl Machine for OnDisk {
    type Message = Message;
    type Command = Command<Configuration>;
    type News = News<Configuration>;
    const CELLS: bool = true;

    fn id(&self) -> NodeId {
        self.protocol.id()
    }

    fn step(
        &mut self,
        now: Instant,
        input: Input<'_, Message, Self::Command>,
        effects: &mut Effects<Message, Self::News>,
    ) -> Result<(), Fatal> {
        self.protocol.set_disk_full(self.disk.is_full());
        self.protocol.step(now, input, effects)
    }
}

/// Logs when the disk of this file is slow or full.
pub(super) async fn warn(file: PathBuf, disk: DiskStatus) -> Infallible {
    let mut warnings = Warnings::new(file);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if let Some(warning) = warnings.next(disk.is_full(), disk.sync_time()) {
            tracing::warn!("{warning}");
        }
    }
}

/// What the operator has been told.
struct Warnings {
    file: PathBuf,
    /// Whether the disk was full at the last warning, and when that was.
    last: Option<(bool, tokio::time::Instant)>,
}

impl Warnings {
    fn new(file: PathBuf) -> Self {
        Self { file, last: None }
    }

    /// The message to log now, if there is one.
    fn next(&mut self, is_full: bool, sync_time: Duration) -> Option<String> {
        let file = self.file.display();
        if self.last.take_if(|(was_full, _)| *was_full && !is_full).is_some() {
            return Some(format!("the disk of {file} has space again, and this node accepts changes"));
        }
        let is_known =
            self.last.is_some_and(|(was_full, at)| was_full == is_full && at.elapsed() < WARNING_INTERVAL);
        if is_known || (!is_full && sync_time < SLOW_SYNC) {
            return None;
        }
        self.last = Some((is_full, tokio::time::Instant::now()));
        Some(match is_full {
            true => format!("the disk of {file} is full; this node only reads until there is space again"),
            false => format!(
                "the disk of {file} is slow: a sync takes {sync_time:.1?}, and a change needs up to six"
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn warnings_name_the_file_and_repeat_once_a_minute() {
        let (mut warnings, slow) =
            (Warnings::new("/data/registers.redb".into()), Duration::from_millis(1200));
        assert_eq!(warnings.next(false, Duration::from_millis(20)), None);
        for _ in 0..2 {
            let warning = warnings.next(false, slow).unwrap();
            assert!(warning.contains("/data/registers.redb is slow: a sync takes 1.2s"), "{warning}");
            assert_eq!(warnings.next(false, slow), None);
            tokio::time::advance(WARNING_INTERVAL).await;
        }
        assert!(warnings.next(true, slow).unwrap().contains("/data/registers.redb is full"));
        assert_eq!(warnings.next(true, slow), None);
        assert!(warnings.next(false, Duration::ZERO).unwrap().contains("has space again"));
        assert_eq!(warnings.next(false, Duration::ZERO), None);
    }
}
