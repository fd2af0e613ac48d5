//! Runs each member in a network namespace, which is like a computer of its own. All of them are connected to one switch.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{ChildStdout, Command};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::Result;
use synod_kit::{Process, Signal};

/// How long a busy computer may delay what the test waits for.
const BUSY: Duration = Duration::from_secs(5);

/// Members and the network between them. Dropping it kills the members and removes the namespaces.
pub(crate) struct Lab {
    name: String,
    count: u64,
    period: Duration,
    running: BTreeMap<u64, (Process, JoinHandle<()>)>,
    sender: Sender<Seen>,
    events: Receiver<Seen>,
    /// What the running members have reported.
    seen: Vec<Seen>,
    began: Instant,
}

/// A member has reported a change of another one.
struct Seen {
    at: Instant,
    by: u64,
    /// Such as `Failed`.
    change: String,
    about: u64,
    address: String,
}

impl Lab {
    /// Creates the network for members with the ids 1 to `count`. Returns the reason if this system doesn't allow it.
    pub(crate) fn new(count: u64, period: Duration) -> Result<Self> {
        static LABS: AtomicU32 = AtomicU32::new(0);
        let name = format!("synod-{}-{}", std::process::id(), LABS.fetch_add(1, Ordering::Relaxed));
        let (sender, events) = channel();
        let (running, seen, began) = (BTreeMap::new(), Vec::new(), Instant::now());
        let lab = Self { name, count, period, running, sender, events, seen, began };
        lab.connect()?;
        Ok(lab)
    }

    fn connect(&self) -> Result<()> {
        let switch = &self.name;
        ip(&format!("netns add {switch}"))?;
        ip(&format!("-n {switch} link add switch type bridge"))?;
        ip(&format!("-n {switch} link set switch up"))?;
        for id in 1..=self.count {
            let computer = self.computer(id);
            ip(&format!("netns add {computer}"))?;
            ip(&format!("-n {switch} link add port{id} type veth peer name net netns {computer}"))?;
            ip(&format!("-n {switch} link set port{id} master switch up"))?;
            ip(&format!("-n {computer} address add 10.0.0.{id}/24 dev net"))?;
            ip(&format!("-n {computer} link set net up"))?;
            ip(&format!("-n {computer} link set lo up"))?;
        }
        ip(&format!("netns exec {switch} true"))
    }

    /// Starts a member.
    pub(crate) fn launch(&mut self, id: u64) {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.computer(id), env!("CARGO_BIN_EXE_synod-members")]);
        command.args([&id.to_string(), "--listen", &format!("10.0.0.{id}:7000")]);
        command.args(["--period-ms", &self.period.as_millis().to_string()]);
        for other in 1..=self.count {
            command.args(["--seed", &format!("10.0.0.{other}:7000")]);
        }
        self.run(id, command);
    }

    /// Starts a member on a host that maps its own name to 127.0.1.1, as Debian does. The first host is the only seed.
    pub(crate) fn launch_on_debian(&mut self, id: u64, listen: &str) {
        let ip = |host| if host == id { "127.0.1.1".to_owned() } else { format!("10.0.0.{host}") };
        let hosts: Vec<_> = (1..=self.count).map(|host| format!("{} host{host}", ip(host))).collect();
        // `ip netns exec` gives the process its own mounts.
        let script = r#"file=$(mktemp) && echo "$HOSTS" >$file && mount --bind $file /etc/hosts && rm $file && exec "$@""#;
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.computer(id), "sh", "-c", script, "sh"]);
        command.args([env!("CARGO_BIN_EXE_synod-members"), &id.to_string(), "--listen", listen]);
        command.args(["--seed", "host1:7000", "--period-ms", &self.period.as_millis().to_string()]);
        command.env("HOSTS", hosts.join("\n"));
        self.run(id, command);
    }

    fn run(&mut self, id: u64, mut command: Command) {
        command.env("MEMBERS_KEY", "only for tests, 32 bytes or more");
        let (member, _, output) = Process::with_pipes(&mut command).unwrap();
        let sender = self.sender.clone();
        let reader = thread::spawn(move || read_events(id, output, &sender));
        self.running.insert(id, (member, reader));
    }

    /// Kills a member, which has no time to say goodbye.
    pub(crate) fn kill(&mut self, id: u64) {
        let (mut member, reader) = self.running.remove(&id).unwrap();
        member.kill().unwrap();
        reader.join().unwrap();
        self.seen.extend(self.events.try_iter());
        self.seen.retain(|seen| seen.by != id);
    }

    /// Stops a member without ending it, or lets it continue.
    pub(crate) fn signal(&mut self, id: u64, signal: Signal) {
        self.running.get_mut(&id).unwrap().0.signal(signal).unwrap();
    }

    /// From now on, nothing that one member sends arrives at the other. To do so, it gets a wrong hardware address.
    pub(crate) fn cut(&self, from: u64, to: u64) {
        let computer = self.computer(from);
        let wrong = "lladdr 02:00:00:00:00:00 nud permanent";
        ip(&format!("-n {computer} neighbour replace 10.0.0.{to} dev net {wrong}")).unwrap();
    }

    /// Undoes [`cut`](Self::cut).
    pub(crate) fn repair(&self, from: u64, to: u64) {
        let computer = self.computer(from);
        ip(&format!("-n {computer} neighbour delete 10.0.0.{to} dev net")).unwrap();
    }

    /// Waits until the reports of the members fulfil a condition, and prints how long it took. `worst` is the longest time on an idle
    /// computer. A busy one delays messages and processes, so this only fails if it takes [`BUSY`] longer.
    pub(crate) fn wait(&mut self, what: &str, worst: Duration, condition: impl Fn(&Self) -> bool) {
        let start = Instant::now();
        while !condition(self) {
            let left = (start + worst + BUSY).saturating_duration_since(Instant::now());
            match self.events.recv_timeout(left) {
                Ok(seen) => self.seen.push(seen),
                Err(_) => panic!("{what}: expected within {worst:.1?}\n{}", self.reports()),
            }
        }
        println!("{what}: {:.1?}, at most {worst:.1?}", start.elapsed());
    }

    /// Whether this is the last thing that each of `members` has reported about each of `others`.
    pub(crate) fn all_say(&self, members: &[u64], change: &str, others: &[u64]) -> bool {
        self.is_last(members, others, |last| last == change)
    }

    /// Whether these members consider each other alive.
    pub(crate) fn all_trust(&self, group: &[u64]) -> bool {
        self.is_last(group, group, |last| matches!(last, "Joined" | "Restarted" | "Trusted"))
    }

    fn is_last(&self, members: &[u64], others: &[u64], check: impl Fn(&str) -> bool) -> bool {
        let last = |by, about| self.seen.iter().rfind(|seen| (seen.by, seen.about) == (by, about));
        let is_right = |by, about| by == about || last(by, about).is_some_and(|seen| check(&seen.change));
        members.iter().all(|by| others.iter().all(|about| is_right(*by, *about)))
    }

    /// The address that one member has last reported for another one.
    pub(crate) fn address(&self, by: u64, about: u64) -> Option<&str> {
        self.seen.iter().rfind(|seen| (seen.by, seen.about) == (by, about)).map(|seen| seen.address.as_str())
    }

    /// How often `members` have reported this about `others`.
    pub(crate) fn count(&self, members: &[u64], change: &str, others: &[u64]) -> usize {
        let reports = self.seen.iter().filter(|seen| seen.change == change);
        reports.filter(|seen| members.contains(&seen.by) && others.contains(&seen.about)).count()
    }

    /// Everything that running members have reported, in order.
    pub(crate) fn reports(&self) -> String {
        let line = |seen: &Seen| {
            let Seen { at, by, change, about, address } = seen;
            format!("{:6.2} s: {by} says: {change} {about} {address}\n", (*at - self.began).as_secs_f32())
        };
        self.seen.iter().map(line).collect()
    }

    fn computer(&self, id: u64) -> String {
        format!("{}-{id}", self.name)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        self.running.clear();
        // If the network could not be created, some of them are missing.
        (1..=self.count).for_each(|id| drop(ip(&format!("netns delete {}", self.computer(id)))));
        let _ = ip(&format!("netns delete {}", self.name));
    }
}

fn read_events(by: u64, output: ChildStdout, sender: &Sender<Seen>) {
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        let mut words = line.split(' ');
        let (Some(change), Some(Ok(about))) = (words.next(), words.next().map(str::parse)) else { continue };
        let address = words.next().unwrap_or_default().to_owned();
        // If nobody listens, the test is over.
        let _ = sender.send(Seen { at: Instant::now(), by, change: change.to_owned(), about, address });
    }
}

/// Runs the command `ip` with these arguments.
fn ip(arguments: &str) -> Result<()> {
    synod_kit::output(Command::new("ip").args(arguments.split(' '))).map(drop)
}
