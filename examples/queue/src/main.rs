//! Runs a node of the queue, or sends it a command.

use std::time::Duration;

use synod::{Admin, Node, Start};
use synod_queue::{Command, Queue};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let _logging = synod::process::init_logging()?;
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["create", data, address] => serve(data, address, Start::Create).await?,
        ["run", data, address] => serve(data, address, Start::Existing).await?,
        ["join", data, address, other] => serve(data, address, Start::join([other])).await?,
        ["push", node, job] => drop(synod::connect::<Queue>([node]).call(&Command::Push(job.into())).await?),
        ["pop", node] => println!("{:?}", synod::connect::<Queue>([node]).call(&Command::Pop).await?),
        ["status", node] => println!("{:#?}", Admin::connect([node]).overview().await?),
        ["wait", node, id] => wait_for_vote(&Admin::connect([node]), id.parse()?).await?,
        ["replace", node, old, new] => Admin::connect([node]).replace(old.parse()?, new.parse()?).await?,
        _ => {
            return Err(
                "expected create, run, join, push, pop, status, wait or replace; see the README".into()
            );
        }
    }
    Ok(())
}

async fn serve(data: &str, address: &str, start: Start) -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder(data, Queue::default()).listen(address).start(start).await?;
    tokio::select! {
        reason = node.stopped() => Err(reason.unwrap_or_default().into()),
        stop = tokio::signal::ctrl_c() => { node.stop().await; Ok(stop?) }
    }
}

async fn wait_for_vote(admin: &Admin, id: u64) -> Result<(), Box<dyn std::error::Error>> {
    for _ in 0..600 {
        if admin.overview().await?.members.iter().any(|member| member.id == id && member.votes) {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err(format!("node {id} is not a voter after a minute").into())
}
