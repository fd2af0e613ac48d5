//! Three nodes share registers, without a leader. One of them crashes, and the others continue at once.
//!
//! ```sh
//! cargo run -p synod-paxos --example registers
//! ```

use std::error::Error;
use std::time::Instant;

use synod_node::{Control, Handle, Options};
use synod_paxos::registers::{Command, News, Registers};
use synod_transport::host::Host;
use synod_transport::ids::{LogIndex, NodeId};
use synod_transport::net::MemNetwork;
use synod_transport::quorum::{Members, Static};
use synod_transport::store::{LogStore as _, MemLogStore};

/// A node, which runs until the handle is dropped.
struct Node {
    handle: Handle<()>,
    control: Control<Registers>,
}

impl Node {
    async fn ask(&self, command: Command) -> Result<News, Box<dyn Error>> {
        Ok(self.control.command(command).await?)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let ids = [1, 2, 3].map(NodeId::new);
    // In real life, use `synod-tcp` and `synod-redb`.
    let network = MemNetwork::new(ids, 1024);
    let mut nodes = Vec::new();
    for id in ids {
        let store = MemLogStore::new();
        let registers = Registers::new(id, Static::new(Members::new(ids)?), id.get(), &store.summary());
        let host = Host::with_cells(registers.ok_or("the id is too large")?, store, LogIndex::ZERO);
        let endpoint = network.endpoint(id).ok_or("no such node")?;
        let (handle, driver) = synod_node::start(host, endpoint, (), Options::default());
        let control = driver.control();
        tokio::spawn(driver.run());
        nodes.push(Node { handle, control });
    }
    let [one, two, three] = nodes.as_slice() else { return Err("three nodes".into()) };

    println!("node 1 claims the name: {:?}", one.ask(Command::put("name", "one")).await?);
    let claim = Command::compare_and_set("name", None, "two");
    println!("node 2 is too late:     {:?}", two.ask(claim).await?);

    one.handle.stop().await;
    let begun = Instant::now();
    let next = Command::compare_and_set("name", Some("one".into()), "three");
    println!(
        "node 3 takes over:      {:?}, {:?} after node 1 has stopped",
        three.ask(next).await?,
        begun.elapsed()
    );
    println!("node 2 reads it:        {:?}", two.ask(Command::get("name")).await?);
    Ok(())
}
