//! The processes that want the lock, which run this program too.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use synod::lease::holder::Reading;
use synod::transport::time::{SystemTime, TimeSource as _};
use synod::{Held, Locks};
use tokio::signal::unix::{SignalKind, signal};

/// The name of the lock.
pub(super) const LOCK: &str = "file";
pub(super) const TTL: Duration = Duration::from_secs(2);

/// Appends to the file whenever it has the lock. Runs until it is killed.
pub(crate) async fn work(number: &str, file: &str, nodes: &[String]) -> anyhow::Result<()> {
    let (jumped, clock) = (Arc::new(AtomicU64::new(0)), SystemTime::new());
    let jump = Arc::clone(&jumped);
    let mut signals = signal(SignalKind::user_defined1())?;
    tokio::spawn(async move {
        while signals.recv().await.is_some() {
            jump.fetch_add(3600, Ordering::Relaxed);
        }
    });
    let locks = Locks::connect(nodes).named(format!("worker {number}")).with_ttl(TTL).with_clock(move || {
        let raw = clock.monotonic();
        Reading { raw, uptime: raw.plus(Duration::from_secs(jumped.load(Ordering::Relaxed))) }
    });
    let file = TcpStream::connect(file)?;
    file.set_nodelay(true)?;
    let mut file = BufReader::new(file);
    loop {
        // If the lock is lost or can't be granted, the next attempt may be luckier.
        let _ = locks.run(LOCK, |held| append(number, held, &mut file)).await;
    }
}

/// Writes some lines. This blocks its thread, so it doesn't notice that its lease is lost before it looks.
async fn append(number: &str, held: Held, file: &mut BufReader<TcpStream>) -> anyhow::Result<()> {
    for _ in 0..25 {
        held.check(Duration::from_millis(100))?;
        std::thread::sleep(Duration::from_millis(20)); // what the line contains takes time to compute
        file.get_mut().write_all(format!("{} worker {number}\n", held.token()).as_bytes())?;
        let mut answer = String::new();
        file.read_line(&mut answer)?;
        anyhow::ensure!(answer == "written\n", "somebody else has the lock");
        tokio::task::yield_now().await;
    }
    Ok(())
}
