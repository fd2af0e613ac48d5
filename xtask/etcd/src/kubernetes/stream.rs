//! A writer that knows the outcome of each of its writes, and a watcher that must report exactly those writes.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use synod_etcd_check::process::eventually;

use super::control_plane::{Api, is_refusal, items, text, version};
use super::events::Event;
use super::watcher::{LABEL, Resource, Watcher};

/// Before the writer goes on to a new object.
const WRITES_PER_OBJECT: usize = 5;
const WRITE_INTERVAL: Duration = Duration::from_millis(50);
/// How many writes [`Stream::write_until`] makes at least.
const MIN_WRITES: usize = 5;

pub(super) struct Stream<'a> {
    api: &'a Api,
    resource: Resource,
    watcher: Watcher<'a>,
    written: Vec<Event>,
    /// The name and the resource version of the newest object.
    object: (String, u64),
    /// The request that created that object may still be on its way, and would create it again after a deletion.
    was_retried: bool,
}

impl<'a> Stream<'a> {
    /// The watcher's initial list has one object, and all later changes are events.
    pub(super) fn start(api: &'a Api, resource: Resource) -> Result<Self> {
        let watcher = Watcher::new(api, resource)?;
        let mut stream = Self {
            api,
            resource,
            watcher,
            written: Vec::new(),
            object: Default::default(),
            was_retried: false,
        };
        stream.create()?;
        eventually("the initial list", || match stream.watcher.poll(&stream.written) {
            Ok(()) => (stream.watcher.checker.position == 1).then_some(Ok(())).context("it is empty"),
            Err(error) => Ok(Err(error)),
        })??;
        Ok(stream)
    }

    /// Writes until `is_done`, and then until the watcher has seen every write.
    pub(super) fn write_until(&mut self, is_done: impl Fn() -> bool) -> Result<()> {
        let least = self.written.len() + MIN_WRITES;
        while !is_done() || self.written.len() < least {
            self.write()?;
            self.watcher.poll(&self.written)?;
            std::thread::sleep(WRITE_INTERVAL);
        }
        eventually("the watcher", || match self.has_caught_up() {
            Ok(done) => done.then_some(Ok(())).with_context(|| format!("it lags: {}", self.summary())),
            Err(error) => Ok(Err(error)),
        })?
    }

    /// A second watch from an earlier resource version must report the last writes again.
    pub(super) fn replay(&self) -> Result<()> {
        let recent = self.written.last_chunk::<MIN_WRITES>().context("too few writes")?;
        let mut events = recent.iter().skip_while(|event| matches!(event, Event::Deleted(_)));
        let Some(Event::Added(from) | Event::Modified(from)) = events.next() else {
            anyhow::bail!("there are only deletions");
        };
        let expected = Vec::from_iter(events.cloned());
        let path = self.resource.watch_path(*from) + "&timeoutSeconds=1";
        eventually(&format!("the events since version {from}"), || {
            let body = self.api.text(&path, &[])?;
            let events = body.lines().map(|line| Ok(Event::parse(&serde_json::from_str(line)?)?.0));
            let events = events.collect::<Result<Vec<_>>>()?;
            ensure!(events == expected, "expected {expected:?}, but got {events:?}");
            Ok(())
        })
    }

    pub(super) fn summary(&self) -> String {
        let (Watcher { starts, gaps, checker, .. }, written) = (&self.watcher, self.written.len());
        let (name, position) = (self.resource.name, checker.position);
        format!(
            "{name}: watched up to write {position} of {written}, with {starts} watches and {gaps} new lists"
        )
    }

    fn has_caught_up(&mut self) -> Result<bool> {
        // After a new list, only a new event shows where the watcher is.
        if self.watcher.checker.has_gap {
            self.write()?;
        }
        self.watcher.poll(&self.written)?;
        Ok(self.watcher.checker.position == self.written.len())
    }

    fn write(&mut self) -> Result<()> {
        if !self.written.len().is_multiple_of(WRITES_PER_OBJECT) {
            return self.update();
        }
        self.check_list()?;
        if !self.was_retried {
            self.api.delete(&self.path())?;
            self.written.push(Event::Deleted(self.object.0.clone()));
        }
        self.create()
    }

    fn create(&mut self) -> Result<()> {
        let (name, mut attempts) = (format!("object-{}", self.written.len()), 0);
        let object = json!({ "metadata": { "name": name, "labels": { LABEL: "0" } } });
        self.object.0 = name;
        let created = eventually("a creation", || {
            attempts += 1;
            match self.api.send("POST", &self.resource.collection(), &object) {
                Err(error) if attempts > 1 && is_refusal(&error, "AlreadyExists") => {
                    self.api.get(&self.path())
                }
                result => result,
            }
        })?;
        self.was_retried = attempts > 1;
        self.record(Event::Added, &created)
    }

    /// The resource version is a precondition, so only one attempt can take effect.
    fn update(&mut self) -> Result<()> {
        let (step, before) = (self.written.len().to_string(), self.object.1.to_string());
        let patch = json!({ "metadata": { "resourceVersion": before, "labels": { LABEL: step } } });
        let updated = eventually("an update", || {
            let object = match self.api.send("PATCH", &self.path(), &patch) {
                Err(error) if is_refusal(&error, "Conflict") => self.api.get(&self.path()),
                result => result,
            }?;
            ensure!(text(&object, &format!("/metadata/labels/{LABEL}"))? == step, "a conflict with {object}");
            Ok(object)
        })?;
        self.record(Event::Modified, &updated)
    }

    /// A list must contain the last write. The watch cache relies on progress notifications for that.
    fn check_list(&self) -> Result<()> {
        let (name, expected) = &self.object;
        let list = eventually("a list", || self.api.get(&self.resource.collection()))?;
        let object = items(&list)?.iter().find(|it| it.pointer("/metadata/name") == Some(&json!(name)));
        let listed = object.map(version).transpose()?;
        ensure!(listed == Some(*expected), "{name} has version {expected}, but a list shows {listed:?}");
        Ok(())
    }

    fn record(&mut self, event: fn(u64) -> Event, object: &Value) -> Result<()> {
        let (before, now) = (self.object.1, version(object)?);
        ensure!(now > before, "a write got the resource version {now}, after {before}");
        self.object.1 = now;
        self.written.push(event(now));
        Ok(())
    }

    fn path(&self) -> String {
        format!("{}/{}", self.resource.collection(), self.object.0)
    }
}
