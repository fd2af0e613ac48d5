//! The wiring: runs a node, submits a job, or watches the assignments.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use synod::{Node, Remote, Replica, Start};
use synod_scheduler::{Assignments, Command, Scheduler, dispatch};

#[tokio::main]
async fn main() -> Result<()> {
    let _logging = synod::process::init_logging()?;
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["create", data, address] => serve(data, address, Start::Create).await,
        ["join", data, address, seed] => serve(data, address, Start::join([seed])).await,
        ["submit", seed] => submit(&Remote::connect([seed])).await,
        ["watch", seed] => watch(&Remote::connect([seed])).await,
        _ => bail!("expected create, join, submit or watch; see the README"),
    }
}

async fn serve(data: &str, address: &str, start: Start) -> Result<()> {
    let node = Node::builder(data, Scheduler::default()).listen(address).gossip("").start(start).await?;
    loop {
        tokio::select! {
            Err(error) = take_turn(&node) => tracing::warn!("not dispatching: {error}"),
            reason = node.stopped() => return Err(anyhow!(reason.unwrap_or_default())),
            _ = tokio::signal::ctrl_c() => break node.stop().await,
        }
    }
    Ok(())
}

async fn take_turn(node: &Node<Replica<Scheduler>>) -> Result<()> {
    let lock = node.locks().with_ttl(Duration::from_secs(3)).lock("dispatcher").await?;
    dispatch(&node.client(), &node.gossip().context("no gossip")?, &lock).await
}

async fn submit(cluster: &Remote) -> Result<()> {
    let job = cluster.locks().snowflakes("jobs").await?.next().await?.as_u64();
    Ok(cluster.client::<Scheduler>().call(&Command::Submit(job)).await?)
}

async fn watch(cluster: &Remote) -> Result<()> {
    let (assigned, mut changes) = cluster.client::<Scheduler>().ask_and_watch(&Assignments).await?;
    println!("{} jobs so far", assigned.len());
    loop {
        println!("{:?}", changes.next().await?.command);
    }
}
