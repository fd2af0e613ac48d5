//! Measures how long it takes to replace one of three nodes of registers, while new keys are being created. All nodes run in this process.
//!
//! ```sh
//! cargo run --release -p synod --features registers --example replace_registers -- 1000000
//! ```

use std::error::Error;
use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use synod::{ChangeError, Registers};

/// How many calls are open at the same time while the keys are created and checked.
const CALLERS: usize = 500;

fn key(number: u64) -> String {
    format!("key {number:012}")
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let keys: u64 = std::env::args().nth(1).map_or(Ok(100_000), |keys| keys.parse())?;
    let (data, list) = (tempfile::tempdir()?, free_addresses()?);
    let open = |number: u64| Registers::open(data.path().join(number.to_string()), number, &list);
    let (one, two, three) = tokio::try_join!(open(1), open(2), open(3))?;
    let begun = Instant::now();
    let fill = stream::iter(0..keys).map(|number| one.set(key(number), number.to_string()));
    fill.buffer_unordered(CALLERS).try_collect::<()>().await?;
    println!("created {keys} keys in {:.1?}; peak memory {}", begun.elapsed(), peak_memory());

    three.stop().await;
    let four = Registers::join(data.path().join("4"), 4, "127.0.0.1:0", &list).await?;
    let (begun, mut created, mut longest) = (Instant::now(), 0, Duration::ZERO);
    let create = stream::iter(keys..).map(|number| timed_set(&two, number)).buffer_unordered(16);
    let create = create.try_for_each(|time| {
        (created, longest) = (created + 1, longest.max(time));
        async { Ok(()) }
    });
    tokio::select! {
        replaced = one.replace_node(3, 4, four.address()) => replaced?,
        failed = create => failed?,
    }
    println!("replaced a node in {:.1?}; peak memory {}", begun.elapsed(), peak_memory());
    println!("meanwhile, {created} keys were created, and the slowest took {longest:.1?}");

    one.stop().await;
    let four = &four;
    let check = stream::iter((0..keys).step_by(100)).map(|number| async move {
        let is_intact = four.get(key(number)).await? == Some(number.to_string().into());
        if is_intact { Ok(()) } else { Err(Box::<dyn Error>::from(format!("{} is lost", key(number)))) }
    });
    check.buffer_unordered(CALLERS).try_collect::<()>().await?;
    println!("every hundredth key is intact without nodes 1 and 3");
    tokio::join!(two.stop(), four.stop());
    Ok(())
}

/// A write that is under way when the members change has to be repeated.
async fn timed_set(node: &Registers, number: u64) -> Result<Duration, ChangeError> {
    let begun = Instant::now();
    loop {
        match node.set(key(number), "new").await {
            Err(ChangeError::Unknown) => {}
            done => return done.map(|()| begun.elapsed()),
        }
    }
}

fn free_addresses() -> std::io::Result<Vec<SocketAddr>> {
    let listeners = (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    listeners.iter().map(TcpListener::local_addr).collect()
}

/// Of the whole process, on Linux.
fn peak_memory() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("unknown").trim().to_owned()
}
