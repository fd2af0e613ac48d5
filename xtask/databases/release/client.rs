//! A client of locks that `build.sh` compiles against a release. It takes a URL, and answers each command on its input with a line.

use std::time::Duration;

use synod::lock_store::{Postgres, Redis};
use synod::{LockError, Locks};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let url = std::env::args().nth(1).ok_or("no URL")?;
    let locks = match url.starts_with("redis") {
        true => Locks::on(Redis::connect(&url).await?),
        false => Locks::on(Postgres::connect(&url).await?),
    };
    let (locks, mut held) = (locks.with_ttl(Duration::from_secs(4)), None);
    for command in std::io::stdin().lines() {
        let answer = match command?.as_str() {
            "lock" => locks.lock("a").await,
            "try_lock" => locks.try_lock("a").await,
            _ => {
                let lock: synod::Lock = held.take().ok_or("no lock")?;
                lock.save(b"old").await?;
                lock.release().await;
                println!("released");
                continue;
            }
        };
        match answer {
            Ok(lock) => println!("{}", held.insert(lock).token()),
            Err(LockError::Refused(_)) => println!("refused"),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
