//! `kubectl get --watch`, continued as an informer would continue it.
//!
//! The API server ends a watch if its node of etcd has no leader, and kubectl then exits. The next kubectl watches from the last resource version.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use synod_kit::Process;
use synod_kit::process::append;

use super::control_plane::Api;
use super::events::{Checker, Event};

/// The namespace of the watched objects.
pub(super) const NAMESPACE: &str = "default";
/// Only the writer's objects have this label.
pub(super) const LABEL: &str = "step";

/// A kind of object.
#[derive(Clone, Copy)]
pub(super) struct Resource {
    pub(super) name: &'static str,
    /// Whether the API server's watch cache serves it. That cache forgets its events whenever it lists again.
    pub(super) is_cached: bool,
}

impl Resource {
    pub(super) fn collection(self) -> String {
        format!("/api/v1/namespaces/{NAMESPACE}/{}", self.name)
    }

    pub(super) fn watch_path(self, version: u64) -> String {
        format!("{}?labelSelector={LABEL}&watch=true&resourceVersion={version}", self.collection())
    }
}

pub(super) struct Watcher<'a> {
    api: &'a Api,
    resource: Resource,
    kubectl: Option<Process>,
    /// The output of all its kubectl processes.
    output: BufReader<File>,
    /// The part of a line that has arrived.
    line: Vec<u8>,
    pub(super) checker: Checker,
    pub(super) starts: usize,
    pub(super) gaps: usize,
}

impl<'a> Watcher<'a> {
    pub(super) fn new(api: &'a Api, resource: Resource) -> Result<Self> {
        let path = api.directory.join(resource.name).with_extension("jsonl");
        fs::write(&path, "")?;
        let (output, checker) = (BufReader::new(File::open(path)?), Checker::default());
        Ok(Self { api, resource, kubectl: None, output, line: Vec::new(), checker, starts: 0, gaps: 0 })
    }

    /// Checks the events that have arrived, and starts kubectl unless it runs. No write may be in doubt.
    pub(super) fn poll(&mut self, written: &[Event]) -> Result<()> {
        let has_ended = self.kubectl.as_mut().map_or(Ok(true), |it| it.ended().map(|it| it.is_some()))?;
        while self.output.read_until(b'\n', &mut self.line)? > 0 && self.line.ends_with(b"\n") {
            let line: Value = serde_json::from_slice(&std::mem::take(&mut self.line))?;
            if line.get("type") != Some(&json!("ERROR")) {
                let (event, version) = Event::parse(&line)?;
                self.checker.check(written, &event, version)?;
            } else if line.pointer("/object/code") == Some(&json!(410)) {
                ensure!(
                    self.resource.is_cached,
                    "the watch can't continue at {}: {line}",
                    self.checker.version
                );
                self.checker.has_gap = true;
                self.gaps += 1;
            }
        }
        if has_ended {
            // The end of a connection may have cut off an event.
            self.line.clear();
            self.start()?;
        }
        Ok(())
    }

    fn start(&mut self) -> Result<()> {
        let (mut kubectl, Checker { version, has_gap, .. }) = (self.api.kubectl()?, &self.checker);
        if *version == 0 || *has_gap {
            kubectl.args(["get", self.resource.name, if *has_gap { "--watch-only" } else { "--watch" }]);
            kubectl.args(["--selector", LABEL, "--output-watch-events", "--output=json"]);
        } else {
            kubectl.args(["get", "--raw", &self.resource.watch_path(*version)]);
        }
        let file = self.api.directory.join(self.resource.name);
        kubectl.stdout(append(&file.with_extension("jsonl"))?).stderr(append(&file.with_extension("log"))?);
        self.kubectl = Some(Process::spawn(&mut kubectl)?);
        self.starts += 1;
        Ok(())
    }
}
