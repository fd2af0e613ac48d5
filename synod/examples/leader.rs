//! Three instances of a program, of which one leads. They need no other service.
//!
//! ```sh
//! cargo run -p synod --features raft --example leader -- 1    # the same with 2 and 3, in other terminals
//! ```
//!
//! Stop one with Ctrl-C, `kill` or `kill -9`, and start it again.

use std::error::Error;
use std::time::Duration;

use synod::{Held, LockError, LockTable, Locks, Node};
use tokio::time::sleep;

const ALL: [&str; 3] = ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let number = std::env::args().nth(1).ok_or("which instance is this: 1, 2 or 3?")?;
    let address = number.parse::<usize>().ok().and_then(|number| ALL.get(number.checked_sub(1)?));
    let address = *address.ok_or("there are instances 1, 2 and 3")?;
    // The instances create the cluster once all three run. The same arguments also restart an instance.
    let node = Node::builder(format!("data/leader-{number}"), LockTable::default())
        .listen(address)
        .bootstrap(ALL)
        .await?;

    // If an instance crashes, its lock is free after three seconds or so.
    let locks = node.locks().named(format!("instance {number}")).with_ttl(Duration::from_secs(3));
    tokio::select! {
        result = take_part(&locks) => result?,
        () = watch(&locks) => {}
        _ = tokio::signal::ctrl_c() => println!("stopping"),
        signal = sigterm() => signal?,
    }
    // This also releases the lock, so somebody else can lead at once.
    node.stop().await;
    Ok(())
}

async fn sigterm() -> std::io::Result<()> {
    #[cfg(unix)]
    tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?.recv().await;
    #[cfg(not(unix))]
    std::future::pending::<()>().await;
    Ok(())
}

async fn take_part(locks: &Locks) -> Result<(), LockError> {
    loop {
        match locks.run("leader", lead).await {
            Ok(()) => {}
            Err(error @ LockError::Refused(_)) => return Err(error), // for example because the term is too short
            Err(error) => println!("{error}"),
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Dropped as soon as the lock is lost.
async fn lead(held: Held) {
    println!("I lead, with token {}", held.token());
    std::future::pending::<()>().await;
}

/// Prints who leads.
async fn watch(locks: &Locks) {
    let mut known = String::new();
    loop {
        // Without a majority, nobody can say.
        let leader = locks.holders("leader").await.ok().and_then(|mut holders| holders.pop());
        let name = leader.map_or_else(|| "nobody".to_owned(), |leader| leader.name);
        if name != known {
            println!("{name} leads");
            known = name;
        }
        sleep(Duration::from_secs(1)).await;
    }
}
