//! A shopping cart that can always be changed, even without a connection: `cargo run -p synod-siblings -- 1`, then 2 and 3.
//!
//! The data directories are `/tmp/synod-siblings-1` and so on, or `--data`.

mod cart;

use std::hash::{BuildHasher as _, RandomState};
use std::io::stdin;
use std::path::PathBuf;
use std::pin::pin;

use anyhow::{bail, ensure};
use cart::{Cart, Change};
use clap::Parser;
use synod::membership::gossip::MAX_VALUE;
use synod::{Event, Members};
use synod_transport::store::StateStore;
use synod_wal::FileStateStore;
use tokio::sync::mpsc;

/// A shopping cart that can always be changed, even without a connection.
#[derive(Parser)]
struct Args {
    /// The number of this node
    #[arg(value_parser = clap::value_parser!(u64).range(1..=3))]
    id: u64,
    /// The directory for the cart. Remove it to start with an empty one [default: synod-siblings-ID among the temporary files]
    #[arg(long)]
    data: Option<PathBuf>,
}

const ADDRESSES: [&str; 3] = ["127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"];
const HELP: &str = "Commands: add ITEM, remove ITEM, show, offline, online. Ctrl-C ends.";

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let folder =
        args.data.unwrap_or_else(|| std::env::temp_dir().join(format!("synod-siblings-{}", args.id)));
    let mut node = Node::open(args.id, FileStateStore::open(folder)?)?;
    node.connect().await?;
    print!("{HELP}\n{}", node.cart);
    let mut lines = read_lines();
    let mut stop = pin!(tokio::signal::ctrl_c());
    loop {
        let before = node.cart.clone();
        tokio::select! {
            Some(line) = lines.recv() => {
                if let Err(error) = node.run(&line).await {
                    println!("{error}");
                }
            }
            event = node.event() => match event {
                None => bail!("the connection has stopped"),
                Some(Event::Replaced) => bail!("another process has the id {}", node.id),
                Some(_) => {}
            },
            stopped = &mut stop => break stopped?,
        }
        node.exchange().await?;
        if node.cart != before {
            node.save()?;
            print!("{}", node.cart);
        }
    }
    node.disconnect().await;
    Ok(())
}

struct Node {
    id: u64,
    /// This node's name in vector clocks. It gets a new one if it loses its data, because its counter begins again.
    writer: u64,
    cart: Cart,
    /// The last version that this node has written, encoded.
    written: Vec<u8>,
    store: FileStateStore,
    /// `None` while offline.
    members: Option<Members>,
}

impl Node {
    fn open(id: u64, mut store: FileStateStore) -> anyhow::Result<Self> {
        let cart =
            store.get("cart")?.map(|cart| serde_json::from_slice(&cart)).transpose()?.unwrap_or_default();
        let written = store.get("written")?.unwrap_or_default().to_vec();
        let writer = match store.get("writer")? {
            Some(writer) => serde_json::from_slice(&writer)?,
            None => id * 1_000_000 + RandomState::new().hash_one(id) % 1_000_000,
        };
        store.set("writer", &serde_json::to_vec(&writer)?)?;
        Ok(Self { id, writer, cart, written, store, members: None })
    }

    async fn run(&mut self, line: &str) -> anyhow::Result<()> {
        match line.trim().split_once(' ').unwrap_or((line.trim(), "")) {
            ("add", item) if !item.is_empty() => self.write(Change::Add(item))?,
            ("remove", item) if !item.is_empty() => self.write(Change::Remove(item))?,
            ("show", "") => print!("{}", self.cart),
            ("offline", "") => self.disconnect().await,
            ("online", "") => self.connect().await?,
            _ => println!("{HELP}"),
        }
        Ok(())
    }

    /// Accepts a change. It asks nobody, so it also works offline.
    fn write(&mut self, change: Change<'_>) -> anyhow::Result<()> {
        let version = self.cart.change(self.writer, change)?;
        let encoded = serde_json::to_vec(&version)?;
        let len = encoded.len();
        ensure!(
            len <= MAX_VALUE,
            "The cart would need {len} bytes, and {MAX_VALUE} is the most. Nothing has changed."
        );
        // If the process ends before the cart is saved, this version is missing there, but others may know it.
        self.store.set("written", &encoded)?;
        self.written = encoded;
        self.cart.learn(version);
        Ok(())
    }

    /// Also keeps what others have written. Otherwise, an item that they have removed would return after a restart.
    fn save(&mut self) -> anyhow::Result<()> {
        self.store.set("cart", &serde_json::to_vec(&self.cart)?)?;
        Ok(())
    }

    /// Learns what others have written, and tells them what this node has written.
    async fn exchange(&mut self) -> anyhow::Result<()> {
        let Some(members) = &self.members else { return Ok(()) };
        for entry in members.values() {
            match serde_json::from_slice(&entry.value) {
                Ok(version) => self.cart.learn(version),
                Err(error) => println!("Node {} has written something else: {error}", entry.set_by),
            }
        }
        // Only this node writes to this key. After a restart, others may still know an older version.
        let key = format!("cart/{}", self.id);
        if !self.written.is_empty() && members.value(key.as_bytes()).is_none_or(|known| known != self.written)
        {
            members.set(key, self.written.clone()).await?;
        }
        Ok(())
    }

    /// Waits for the next event. Offline, there is none.
    async fn event(&mut self) -> Option<Event> {
        match &mut self.members {
            Some(members) => members.next().await,
            None => std::future::pending().await,
        }
    }

    async fn connect(&mut self) -> anyhow::Result<()> {
        if self.members.is_none() {
            let own = usize::try_from(self.id - 1)?;
            let listen = ADDRESSES.get(own).copied().unwrap_or_default();
            self.members = Some(Members::join("siblings", self.id, listen, ADDRESSES).await?);
        }
        Ok(())
    }

    async fn disconnect(&mut self) {
        if let Some(members) = self.members.take() {
            members.leave().await;
        }
    }
}

/// Reads commands on a thread of their own, because reading can't be cancelled.
fn read_lines() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        stdin().lines().map_while(Result::ok).all(|line| sender.blocking_send(line).is_ok());
    });
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_writes_of_a_node_that_has_lost_its_data_are_kept() -> anyhow::Result<()> {
        let (old, new) = (tempfile::tempdir()?, tempfile::tempdir()?);
        let open = |folder: &tempfile::TempDir| Node::open(1, FileStateStore::open(folder.path())?);
        let (mut before, mut after) = (open(&old)?, open(&new)?);
        ["milk", "bread"].into_iter().try_for_each(|item| before.write(Change::Add(item)))?;
        after.write(Change::Add("eggs"))?;
        before.cart.learn(serde_json::from_slice(&after.written)?);
        assert!(before.cart.to_string().contains("eggs"), "{}", before.cart);
        let writer = after.writer;
        drop(after);
        assert_eq!(open(&new)?.writer, writer, "a restart keeps the name");
        Ok(())
    }
}
