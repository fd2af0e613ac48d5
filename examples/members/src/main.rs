//! Shows which members of a group are running. Start it in several terminals: `cargo run -p synod-members -- 1`, then 2 and 3.

use std::collections::{BTreeMap, VecDeque};
use std::io::{IsTerminal, Write, stdout};
use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::bail;
use clap::Parser;
use synod_gossip::{Event, Keys, Member, MemberOptions, Members, State};

/// Shows which members of a group are running.
#[derive(Parser)]
struct Args {
    /// The id of this member. Each running member needs its own.
    id: u64,
    /// The address to listen on [default: 127.0.0.1, with port 7000 + id]
    #[arg(long)]
    listen: Option<String>,
    /// The address of another member. Can be given several times
    #[arg(long = "seed", default_values = ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"])]
    seeds: Vec<String>,
    /// The name of the group. Groups with different names ignore each other
    #[arg(long, default_value = "example")]
    cluster: String,
    /// A secret that all members share, of 32 random bytes. Needed between hosts
    #[arg(long, env = "MEMBERS_KEY", hide_env_values = true)]
    key: Option<String>,
    /// What this member says about itself
    #[arg(long, default_value = "")]
    metadata: String,
    /// Each member tests one other in this time
    #[arg(long, default_value_t = 1000)]
    period_ms: u64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let listen = args.listen.unwrap_or_else(|| format!("127.0.0.1:{}", args.id.saturating_add(7000)));
    let mut options = MemberOptions::new(args.cluster, args.id, listen, args.seeds);
    options.keys = args.key.map(Keys::new).transpose()?;
    options.metadata = args.metadata.into();
    options.period = Duration::from_millis(args.period_ms);

    let mut stop = pin!(tokio::signal::ctrl_c());
    let mut members = Members::start(options).await?;
    let mut second = tokio::time::interval(Duration::from_secs(1));
    let mut table = Table::default();
    let is_terminal = stdout().is_terminal();
    loop {
        tokio::select! {
            event = members.next() => match event {
                None => bail!("this member has stopped"),
                Some(Event::Replaced) => bail!("another process has the id {}", members.id()),
                Some(event) if is_terminal => table.add(&event),
                Some(event) => writeln!(stdout(), "{}", describe(&event))?,
            },
            _ = second.tick() => {}
            stopped = &mut stop => break stopped?,
        }
        if is_terminal {
            let text = table.draw(members.id(), &members.list(), Instant::now());
            write!(stdout(), "{CLEAR}{text}")?;
            stdout().flush()?;
        }
    }
    members.leave().await;
    Ok(())
}

/// Clears the terminal and moves the cursor to its upper left corner.
const CLEAR: &str = "\x1b[2J\x1b[H";
/// How many events are shown below the table.
const EVENTS: usize = 8;

#[derive(Default)]
struct Table {
    /// The state of each member, and since when.
    since: BTreeMap<u64, (State, Instant)>,
    health: u32,
    events: VecDeque<String>,
}

impl Table {
    fn add(&mut self, event: &Event) {
        if let Event::Health(health) = event {
            self.health = *health;
        }
        self.events.truncate(EVENTS - 1);
        self.events.push_front(describe(event));
    }

    fn draw(&mut self, id: u64, members: &[Member], now: Instant) -> String {
        let health = match self.health {
            0 => "good".to_owned(),
            health => format!("{health} of 8, where 8 is worst"),
        };
        let mut text = format!("This is member {id}. Its health is {health}. Press Ctrl-C to leave.\n\n");
        text += &format!("{:>6}  {:21}  {:7}  {:>7}  metadata\n", "id", "address", "state", "for");
        for member in members {
            let since = self.since.entry(member.id.get()).or_insert((member.state, now));
            if since.0 != member.state {
                *since = (member.state, now);
            }
            let seconds = now.duration_since(since.1).as_secs();
            let time = format!("{}:{:02}", seconds / 60, seconds % 60);
            let (address, metadata) = (member.address.to_string(), printable(&member.metadata));
            text += &format!("{:>6}  {address:21}  {:7}  {time:>7}  {metadata}\n", member.id, member.state);
        }
        text.push('\n');
        for event in &self.events {
            text += &format!("  {event}\n");
        }
        text
    }
}

/// One line. For a member, it starts with what has happened and its id.
fn describe(event: &Event) -> String {
    match event {
        Event::Member(change, it) => {
            format!("{change:?} {} {} {}", it.id, it.address, printable(&it.metadata)).trim_end().to_owned()
        }
        Event::Value(entry) => format!("Value {} {}", printable(&entry.key), printable(&entry.value)),
        Event::Mismatch(mismatch) => format!("Mismatch: {mismatch}"),
        other => format!("{other:?}"),
    }
}

/// Other members can send any bytes, but they must not control the terminal.
fn printable(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).escape_debug().to_string()
}
