//! A cluster, and an operator who follows a page of the manual.
//!
//! The nodes run in the test's process. They have the default options, their own data directories and loopback ports. They use no TLS, because so
//! many unoptimized handshakes would time out on a busy host. A page's commands and messages are changed only in these ways:
//!
//! - A word that the test has [set](Site::set), such as `ID` or `/var/lib/synod`, is replaced by its value.
//! - Each command gets a `--timeout`: a long one, for a busy host, unless the command is expected to fail.
//! - A number in a message matches any number.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use synod::groups::{GroupSpec, Groups, ReplicaState};
use synod::{Node, NodeBuilder, NodeOptions, Remote};
use synod_kit::Wait;
use synod_kit::http::{Response, request_async};
use tokio::task::JoinHandle;

use super::page::Page;
use crate::{Shell, Sum, SumNode};

/// No step takes nearly as long.
const DEADLINE: Duration = Duration::from_secs(120);

/// Hosts are numbered from 0. A node's id is unrelated to the number of its host.
pub(super) struct Site<'a> {
    page: &'a Page,
    section: &'static str,
    placeholders: BTreeMap<&'static str, String>,
    pub(super) shell: Shell,
    hosts: BTreeMap<usize, Host>,
    bootstrap: Vec<String>,
    /// The state that each group must have. The default group's name is empty.
    pub(super) sums: BTreeMap<String, u64>,
}

struct Host {
    name: String,
    http: String,
    starting: Option<JoinHandle<SumNode>>,
    node: Option<SumNode>,
}

/// The operator's part.
impl<'a> Site<'a> {
    /// Has no node yet.
    pub(super) fn new(page: &'a Page) -> Self {
        let shell = Shell::new();
        let (placeholders, hosts, sums) = (BTreeMap::new(), BTreeMap::new(), [(String::new(), 0)].into());
        Self { page, section: "", placeholders, shell, hosts, bootstrap: Vec::new(), sums }
    }

    /// Takes the next commands and messages from the section with this heading.
    pub(super) fn follow(&mut self, section: &'static str) {
        self.section = section;
    }

    pub(super) fn set(&mut self, placeholder: &'static str, value: &(impl ToString + ?Sized)) {
        self.placeholders.insert(placeholder, value.to_string());
    }

    /// Runs the section's command that begins with these words. It must succeed.
    pub(super) async fn run(&self, command: &str) -> String {
        let (has_succeeded, output) = self.attempt(command, DEADLINE).await;
        assert!(has_succeeded, "{}: {command}: {output}", self.section);
        output
    }

    /// Like [`run`](Self::run). The command must print the section's message that begins with these words.
    pub(super) async fn prints(&self, command: &str, message: &str) {
        let output = self.run(command).await;
        assert!(self.has_message(&output, message), "{}: `{message}` is missing: {output}", self.section);
    }

    /// Repeats a command until it succeeds, and `is_done` accepts its output.
    pub(super) async fn repeat(&self, command: &str, is_done: impl Fn(&str) -> bool) -> String {
        let attempt =
            async || Some(self.attempt(command, DEADLINE).await).filter(|it| it.0 && is_done(&it.1));
        until(&format!("{}: {command}", self.section), attempt).await.1
    }

    /// The command must fail with the section's message that begins with these words.
    pub(super) async fn refuses(&self, command: &str, message: &str) {
        self.fails(command, |output| self.has_message(output, message)).await;
    }

    /// The command must fail with an output that `is_expected` accepts. On a busy host, it may first time out for other reasons.
    pub(super) async fn fails(&self, command: &str, is_expected: impl Fn(&str) -> bool) -> String {
        until(&format!("{}: the failure of {command}", self.section), async || {
            let (has_succeeded, output) = self.attempt(command, Duration::from_secs(2)).await;
            assert!(!has_succeeded, "{}: {command}: {output}", self.section);
            is_expected(&output).then_some(output)
        })
        .await
    }

    /// Whether the output has the section's message that begins with these words. A `...` ends the message.
    pub(super) fn has_message(&self, output: &str, start: &str) -> bool {
        let message = self.substitute(self.page.message(self.section, start));
        without_numbers(output).contains(&without_numbers(message.split("...").next().unwrap()))
    }

    /// Runs a command that isn't part of the procedure.
    pub(super) async fn prepare(&self, line: &str) {
        self.shell.run(&format!("{line} --timeout {DEADLINE:?}"), 0).await;
    }

    async fn attempt(&self, command: &str, timeout: Duration) -> (bool, String) {
        let line = self.substitute(self.page.command(self.section, command));
        let arguments = format!("{} --timeout {timeout:?}", line.strip_prefix("synodctl ").unwrap());
        let output = self.shell.command(&arguments).output().await.unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        println!("{}: $ {line}\n{text}", self.section);
        assert!(matches!(output.status.code(), Some(0 | 1)), "{line}: {text}");
        (output.status.success(), text)
    }

    fn substitute(&self, text: &str) -> String {
        let word = |word: &str| {
            let bare = word.trim_matches('"');
            self.placeholders.get(bare).map_or_else(|| word.to_owned(), |value| word.replace(bare, value))
        };
        Vec::from_iter(text.split_whitespace().map(word)).join(" ")
    }
}

/// The nodes.
impl<'a> Site<'a> {
    /// A cluster on the first hosts, with these groups and their numbers of replicas. Each group has data.
    pub(super) async fn running(page: &'a Page, size: usize, groups: &[(&str, u8)]) -> Self {
        let (mut site, hosts) = (Self::new(page), Vec::from_iter(0..size));
        site.set_bootstrap(&hosts);
        site.start_all(&hosts).await;
        site.create(groups).await;
        site
    }

    /// Changes `bootstrap` for later starts, and for `synodctl`.
    pub(super) fn set_bootstrap(&mut self, hosts: &[usize]) {
        self.bootstrap = hosts.iter().map(|at| self.name(*at)).collect();
        self.shell.variables = vec![("SYNOD_BOOTSTRAP", self.bootstrap.join(","))];
    }

    /// The `host:port` that the host's node advertises.
    pub(super) fn name(&mut self, at: usize) -> String {
        self.host(at).name.clone()
    }

    pub(super) fn id(&self, at: usize) -> u64 {
        self.hosts[&at].node.as_ref().unwrap().identity().id.get()
    }

    pub(super) fn directory(&self, at: usize) -> PathBuf {
        self.shell.path(&format!("db-{at}"))
    }

    pub(super) fn builder(&mut self, at: usize) -> NodeBuilder<Sum> {
        Node::builder(self.directory(at), Sum::default())
            .listen(self.name(at))
            .group_kind("sum", Sum::default)
    }

    /// Returns at once, because the node may wait for its peers.
    pub(super) fn start(&mut self, at: usize, change: impl FnOnce(&mut NodeOptions)) {
        let builder = self.builder(at).http(&self.host(at).http).options(change);
        let start = builder.bootstrap(self.bootstrap.clone());
        self.host(at).starting = Some(tokio::spawn(async { start.await.unwrap() }));
    }

    /// Starts the nodes in this order without waiting for each other, and waits until all are ready.
    pub(super) async fn start_all(&mut self, hosts: &[usize]) {
        for at in hosts {
            self.start(*at, |_| ());
        }
        for at in hosts {
            self.await_ready(*at).await;
        }
    }

    /// Waits until `/readyz` of a node that was just started answers 200.
    pub(super) async fn await_ready(&mut self, at: usize) {
        let starting = self.host(at).starting.take().unwrap();
        self.host(at).node = Some(tokio::time::timeout(DEADLINE, starting).await.unwrap().unwrap());
        self.await_readyz(at, |response| response.status == 200).await;
    }

    pub(super) async fn await_readyz(&self, at: usize, is_done: impl Fn(&Response) -> bool) {
        until(&format!("{}: /readyz of host {at}", self.section), async || {
            request_async(&self.hosts[&at].http, "GET /readyz", "").await.ok().filter(&is_done)
        })
        .await;
    }

    /// Does what SIGTERM does to a program with `synod::process`.
    pub(super) async fn stop(&mut self, at: usize) {
        self.host(at).node.take().unwrap().stop().await;
    }

    pub(super) async fn stop_and_wipe(&mut self, at: usize) {
        self.stop(at).await;
        fs::remove_dir_all(self.directory(at)).unwrap();
    }

    fn host(&mut self, at: usize) -> &mut Host {
        self.hosts.entry(at).or_insert_with(|| {
            let [own, http] = synod_kit::ports::reserve_many().unwrap();
            Host {
                name: format!("localhost:{}", own.port()),
                http: http.to_string(),
                starting: None,
                node: None,
            }
        })
    }
}

/// The clients. Each method uses new ones, as a restore requires.
impl Site<'_> {
    pub(super) fn remote(&self) -> Remote {
        Remote::connect(&self.bootstrap)
    }

    pub(super) async fn create(&mut self, wanted: &[(&str, u8)]) {
        let groups = self.groups();
        let are_all_up = async || {
            let nodes = groups.nodes().await.unwrap();
            (nodes.iter().filter(|it| it.is_up).count() == self.bootstrap.len()).then_some(())
        };
        if !wanted.is_empty() {
            until("all nodes take replicas", are_all_up).await;
        }
        for (name, replicas) in wanted {
            groups.create(name, GroupSpec::new("sum").replicas(*replicas)).await.unwrap();
            self.sums.insert((*name).to_owned(), 0);
        }
        self.check_and_write().await;
    }

    /// Checks that no group has lost or repeated a write, and adds one to each.
    pub(super) async fn check_and_write(&mut self) {
        let (remote, groups) = (self.remote(), self.groups());
        for (name, sum) in &mut self.sums {
            let client =
                if name.is_empty() { remote.client::<Sum>() } else { groups.open(name).await.unwrap() };
            *sum += 1;
            assert_eq!(client.with_timeout(DEADLINE).call(&1).await, Ok(*sum), "{}: {name:?}", self.section);
        }
    }

    /// The running hosts that have the group's replicas, once none of these moves.
    pub(super) async fn hosts_of(&self, group: &str) -> Vec<usize> {
        let replicas = until("no replica moves", async || {
            let replicas = self.groups().get(group).await.unwrap().replicas;
            replicas.iter().all(|it| it.state == ReplicaState::Active).then_some(replicas)
        })
        .await;
        let running = self.hosts.iter().filter(|(_, host)| host.node.is_some()).map(|(at, _)| *at);
        running.filter(|at| replicas.iter().any(|it| it.node == Some(self.id(*at)))).collect()
    }

    fn groups(&self) -> Groups {
        self.remote().groups().with_timeout(DEADLINE)
    }
}

/// The cells of the first row of a table that begins with this cell.
pub(super) fn row<'a>(table: &'a str, first: &impl ToString) -> Vec<&'a str> {
    let first = first.to_string();
    rows(table).find(|row| row.first() == Some(&first.as_str())).unwrap_or_default()
}

pub(super) fn rows(table: &str) -> impl Iterator<Item = Vec<&str>> {
    table.lines().map(|line| line.split_whitespace().collect())
}

/// Whether `status` shows this many members, each a `voter` and `up`, and no group at risk.
pub(super) fn is_healthy(status: &str, size: usize) -> bool {
    let members =
        Vec::from_iter(rows(status).filter(|row| matches!(row[..], [_, _, "voter" | "learner", ..])));
    members.len() == size
        && members.iter().all(|row| matches!(row[..], [_, _, "voter", _, _, "up", ..]))
        && !status.contains("GROUP AT RISK")
        && !status.contains("groups: unknown")
}

pub(super) async fn until<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let wait = Wait::within(DEADLINE).every(Duration::from_millis(500));
    wait.eventually_async(what, async || attempt().await.context("not yet")).await.unwrap()
}

/// Also reduces the padding of tables to one space.
fn without_numbers(text: &str) -> String {
    let words = Vec::from_iter(text.split_whitespace()).join(" ");
    let mut letters = Vec::from_iter(words.chars().map(|it| if it.is_ascii_digit() { '0' } else { it }));
    letters.dedup_by(|next, last| (*next, *last) == ('0', '0'));
    letters.into_iter().collect()
}
