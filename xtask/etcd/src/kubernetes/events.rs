//! What a watch reports, and whether that is what was written.

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use super::control_plane::{text, version};

/// A change of an object, in a form that both its writer and a watcher know.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Event {
    /// With the resource version.
    Added(u64),
    /// With the resource version.
    Modified(u64),
    /// With the name. The response to a deletion has no resource version.
    Deleted(String),
}

impl Event {
    /// The event in a line of a watch, and its resource version.
    pub(super) fn parse(line: &Value) -> Result<(Self, u64)> {
        let object = line.get("object").context("an event has no object")?;
        let event = match text(line, "/type")? {
            "ADDED" => Self::Added(version(object)?),
            "MODIFIED" => Self::Modified(version(object)?),
            "DELETED" => Self::Deleted(text(object, "/metadata/name")?.to_owned()),
            _ => bail!("a watch has reported {line}"),
        };
        Ok((event, version(object)?))
    }
}

/// Checks the events of one watcher, in the order of their arrival.
#[derive(Default)]
pub(super) struct Checker {
    /// How many of the written events are behind the watcher.
    pub(super) position: usize,
    /// Of the last event.
    pub(super) version: u64,
    /// The watcher has listed again, so its next event may be any later one.
    pub(super) has_gap: bool,
}

impl Checker {
    /// `written` must be complete up to this event.
    pub(super) fn check(&mut self, written: &[Event], event: &Event, version: u64) -> Result<()> {
        ensure!(version > self.version, "{event:?} has version {version}, after version {}", self.version);
        let unseen = written.get(self.position..).unwrap_or_default();
        let skipped = unseen.iter().position(|it| it == event);
        let skipped = skipped.with_context(|| format!("{event:?} is repeated, or was never written"))?;
        ensure!(
            skipped == 0 || self.has_gap,
            "the watch has missed {:?}",
            unseen.get(..skipped).unwrap_or_default()
        );
        *self = Self { position: self.position + skipped + 1, version, has_gap: false };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Shows a watcher the events with these versions. At 0 it lists again.
    fn check(versions: &[u64]) -> Result<usize, String> {
        let event = |version| match version {
            1 => Event::Added(1),
            4 => Event::Deleted("a".to_owned()),
            _ => Event::Modified(version),
        };
        let (written, mut checker) = ([1, 2, 3, 4].map(event), Checker::default());
        for &version in versions {
            match version {
                0 => checker.has_gap = true,
                _ => checker.check(&written, &event(version), version).map_err(|error| error.to_string())?,
            }
        }
        Ok(checker.position)
    }

    #[test]
    fn a_watch_may_skip_events_only_when_it_lists_again() {
        assert_eq!(check(&[1, 2, 3, 4]), Ok(4));
        assert_eq!(check(&[1, 0, 3, 4]), Ok(4));
        assert_eq!(check(&[1, 3]).unwrap_err(), "the watch has missed [Modified(2)]");
        assert_eq!(check(&[1, 0, 2, 4]).unwrap_err(), "the watch has missed [Modified(3)]");
    }

    #[test]
    fn repeated_reordered_and_invented_events_are_found() {
        assert_eq!(check(&[1, 2, 2]).unwrap_err(), "Modified(2) has version 2, after version 2");
        assert_eq!(check(&[1, 0, 3, 2]).unwrap_err(), "Modified(2) has version 2, after version 3");
        assert_eq!(check(&[1, 5]).unwrap_err(), "Modified(5) is repeated, or was never written");
    }
}
