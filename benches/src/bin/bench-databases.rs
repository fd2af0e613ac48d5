//! Locks in a database, next to rslock on the same Redis server. Prints each figure as a line of JSON.
//!
//! It starts `redis-server` on loopback. If `SYNOD_POSTGRES_URL` is set, it measures that server too, in the table `synod_bench_locks`.

use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures_util::future::join_all;
use rslock::LockManager;
use synod_benches::figure::Row;
use synod_benches::runner::{print, summarize};
use synod_kit::{Process, eventually, ports};
use synod_locks::Locks;
use synod_locks::store::{Postgres, Redis};
use tokio::task::JoinSet;

const TTL: Duration = Duration::from_secs(15);
const AT_ONCE: u32 = 2000;
const OTHERS: u32 = 20_000;

enum Database {
    Redis(String),
    Postgres(String),
}

impl Database {
    /// A client with a connection of its own.
    async fn locks(&self) -> Result<Locks> {
        let locks = match self {
            Self::Redis(url) => Locks::on(Redis::connect(url).await?),
            Self::Postgres(url) => {
                Locks::on(Postgres::builder().table("synod_bench_locks").connect(url).await?)
            }
        };
        Ok(locks.with_ttl(TTL))
    }

    fn name(&self) -> &'static str {
        match self {
            Self::Redis(_) => "synod-locks in Redis",
            Self::Postgres(_) => "synod-locks in PostgreSQL",
        }
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let is_quick = std::env::args().any(|argument| argument == "--quick");
    let (rounds, time) =
        if is_quick { (50, Duration::from_millis(200)) } else { (5000, Duration::from_secs(5)) };
    let address = ports::reserve()?;
    let mut server = Command::new("redis-server");
    server
        .args(["--bind", "127.0.0.1", "--save", "", "--port", &address.port().to_string()])
        .stdout(Stdio::null());
    let _server = Process::spawn(&mut server).context("this benchmark needs `redis-server` in PATH")?;
    eventually("Redis", || Ok(std::net::TcpStream::connect(address)?))?;
    let url = format!("redis://{address}");
    let rslock = LockManager::new(vec![url.as_str()]);
    let postgres = std::env::var("SYNOD_POSTGRES_URL").ok().map(Database::Postgres);
    for database in [Database::Redis(url)].into_iter().chain(postgres) {
        // An empty database grants nothing for a TTL.
        database.locks().await?.lock("first").await?.release().await;
        let peer = matches!(database, Database::Redis(_)).then_some(&rslock);
        for names in [1, rounds] {
            // A task, as in a service. The thread of `main` would add a wake-up to each answer.
            tokio::spawn(take_turns(database.name(), database.locks().await?, peer.cloned(), rounds, names))
                .await??;
        }
        for names in [2, 100] {
            let (locks, rounds) = (database.locks().await?, rounds / 5 / names + 3);
            tokio::spawn(take_several(database.name(), locks, peer.cloned(), rounds, names)).await??;
        }
        let row = |bench| Row::new(bench, database.name());
        print(&[row("one lock, 200 waiters").figure("grants", contend(&database, time).await?, "1/s")])?;
        print(&[row("2000 locks at once").figure("time", at_once(&database).await?, "ms")])?;
        if let Database::Redis(url) = &database {
            let others = if is_quick { AT_ONCE } else { OTHERS };
            for (bench, others) in [("a lock alone", 0), ("a lock beside 20,000", others)] {
                print(&[row(bench).figure("traffic", traffic(url, others).await?, "B")])?;
            }
        }
    }
    Ok(())
}

/// Locks and releases, with each implementation in turn.
async fn take_turns(
    name: &str,
    ours: Locks,
    peer: Option<LockManager>,
    rounds: u32,
    names: u32,
) -> Result<()> {
    let (table, mut figures) = (Row::table("lock and release").with("names", names.into()), Vec::new());
    let figure = |name, time: Duration| table.of(name).figure("median", time.as_secs_f64() * 1e6, "µs");
    for round in 0..rounds {
        let (lock, begun) = (format!("order/{}", round % names), Instant::now());
        ours.try_lock(&lock).await?.release().await;
        figures.push(figure(name, begun.elapsed()));
        if let Some(peer) = &peer {
            let begun = Instant::now();
            peer.unlock(&peer.lock(lock.as_str(), TTL).await?).await;
            figures.push(figure("rslock 0.10", begun.elapsed()));
        }
    }
    print(&summarize(&figures))
}

/// Takes several locks and releases them. rslock has no call for that, so it gets the same steps: lock in order, and release at once.
async fn take_several(
    name: &str,
    ours: Locks,
    peer: Option<LockManager>,
    rounds: u32,
    names: u32,
) -> Result<()> {
    let (table, mut figures) = (Row::table("several locks").with("names", names.into()), Vec::new());
    let figure = |name, time: Duration| table.of(name).figure("median", time.as_secs_f64() * 1e6, "µs");
    let names = Vec::from_iter((0..names).map(|number| format!("account/{number:03}")));
    for _ in 0..rounds {
        let begun = Instant::now();
        ours.run_all(&names, async |_| ()).await?;
        figures.push(figure(name, begun.elapsed()));
        if let Some(peer) = &peer {
            let (begun, mut held) = (Instant::now(), Vec::new());
            for name in &names {
                held.push(peer.lock(name.as_str(), TTL).await?);
            }
            join_all(held.iter().map(|lock| peer.unlock(lock))).await;
            figures.push(figure("rslock 0.10", begun.elapsed()));
        }
    }
    print(&summarize(&figures))
}

/// Grants per second of one lock, for four clients with 50 tasks each.
async fn contend(database: &Database, time: Duration) -> Result<f64> {
    let (grants, mut tasks, end) = (Arc::new(AtomicU32::new(0)), JoinSet::new(), Instant::now() + time);
    for _ in 0..4 {
        for locks in std::iter::repeat_n(database.locks().await?, 50) {
            let grants = Arc::clone(&grants);
            tasks.spawn(async move {
                while Instant::now() < end {
                    let count =
                        async |_| grants.fetch_add(u32::from(Instant::now() < end), Ordering::Relaxed);
                    locks.run("contended", count).await?;
                }
                anyhow::Ok(())
            });
        }
    }
    tasks.join_all().await.into_iter().collect::<Result<()>>()?;
    Ok(f64::from(grants.load(Ordering::Relaxed)) / time.as_secs_f64())
}

/// The bytes that Redis receives and sends for locking and releasing a new name, while another client holds so many locks.
async fn traffic(url: &str, others: u32) -> Result<f64> {
    const NAMES: u32 = 1000;
    // Nothing is renewed during the measurement.
    const LONG: Duration = Duration::from_secs(600);
    let (mut server, key) = (redis::Client::open(url)?.get_connection()?, format!("traffic/{others}"));
    let mut info = |field: &str| -> Result<String> {
        let info: redis::InfoDict = redis::cmd("INFO").query(&mut server)?;
        info.get(field).with_context(|| format!("Redis reports no {field}"))
    };
    redis::Cmd::hset(&key, "new", info("run_id")?).exec(&mut redis::Client::open(url)?)?;
    let connect =
        async || anyhow::Ok(Locks::on(Redis::builder().key(&key).max_ttl(LONG).connect(url).await?));
    let (holder, locks) = (connect().await?.with_ttl(LONG), connect().await?);
    let mut held = Vec::new();
    for number in 0..others {
        held.push(holder.try_lock(&format!("job/{number}")).await?);
    }
    let mut bytes = || {
        anyhow::Ok(
            info("total_net_input_bytes")?.parse::<f64>()?
                + info("total_net_output_bytes")?.parse::<f64>()?,
        )
    };
    let before = bytes()?;
    for number in 0..NAMES {
        locks.try_lock(&format!("order/{number}")).await?.release().await;
    }
    Ok((bytes()? - before) / f64::from(NAMES))
}

/// The milliseconds until one client has all locks.
async fn at_once(database: &Database) -> Result<f64> {
    let (locks, begun) = (database.locks().await?, Instant::now());
    let acquire =
        |(number, locks): (u32, Locks)| async move { locks.try_lock(&format!("job/{number}")).await };
    let held = JoinSet::from_iter((0..AT_ONCE).zip(std::iter::repeat(locks)).map(acquire)).join_all().await;
    let elapsed = begun.elapsed();
    let mut releases = JoinSet::new();
    for lock in held {
        let lock = lock?;
        ensure!(!lock.left().is_zero(), "a lease was lost");
        releases.spawn(lock.release());
    }
    releases.join_all().await;
    Ok(elapsed.as_secs_f64() * 1e3)
}
