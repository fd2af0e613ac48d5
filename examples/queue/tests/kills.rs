//! Real processes, whose leader is killed again and again. `KILLS=40 cargo test -p synod-queue kills -- --nocapture` does it more
//! often, and prints how long the clients had to wait.

mod tutorial;

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use synod::{Admin, Client, connect};
use synod_queue::{Command as Request, Queue};

const WORKERS: usize = 4;

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        self.0.kill().expect("killed");
        self.0.wait().expect("ended");
    }
}

fn free_address() -> String {
    synod_kit::ports::reserve().expect("a port").to_string()
}

fn start(data: &Path, addresses: &[String], at: usize) -> Process {
    let folder = data.join(at.to_string());
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod-queue"));
    match at {
        0 => command.arg("bootstrap").arg(folder).arg(&addresses[0]),
        _ => command.arg("join").arg(folder).args([&addresses[at], &addresses[0]]),
    };
    Process(command.stdin(Stdio::null()).spawn().expect("started"))
}

/// Adds jobs and takes jobs until it is told to stop. Returns the jobs that it has added and taken, and the longest wait since each kill.
async fn work(
    client: Client<Queue>,
    me: usize,
    stop: Arc<AtomicBool>,
) -> (Vec<String>, Vec<String>, Vec<Duration>) {
    let (mut added, mut taken, mut waits) = (Vec::new(), Vec::new(), Vec::new());
    while !stop.load(Ordering::Relaxed) {
        let job = format!("{me}/{}", added.len());
        let began = Instant::now();
        client.call(&Request::Push(job.clone())).await.expect("added");
        added.push(job);
        taken.extend(client.call(&Request::Pop).await.expect("taken"));
        waits.push(began.elapsed());
    }
    (added, taken, waits)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_job_is_lost_or_done_twice_when_leaders_are_killed() {
    let kills: usize = std::env::var("KILLS").ok().and_then(|kills| kills.parse().ok()).unwrap_or(3);
    let data = tempfile::tempdir().expect("a folder");
    let addresses: Vec<String> = (0..3).map(|_| free_address()).collect();
    let mut nodes: Vec<Option<Process>> = (0..3).map(|at| Some(start(data.path(), &addresses, at))).collect();
    let admin = Admin::connect(addresses.clone());
    for id in 1..=3 {
        // This waits until the node has joined and caught up.
        admin.promote(id).await.expect("a voter");
    }

    let stop = Arc::new(AtomicBool::new(false));
    let client = connect::<Queue>(addresses.clone()).with_timeout(Duration::from_secs(60));
    let workers: Vec<_> =
        (0..WORKERS).map(|me| tokio::spawn(work(client.clone(), me, Arc::clone(&stop)))).collect();
    let mut failovers = Vec::new();
    for _ in 0..kills {
        let overview = admin.overview().await.expect("a leader");
        let leader = overview.members.iter().find(|member| member.id == overview.leader).expect("a member");
        let at = addresses.iter().position(|address| *address == leader.address.to_string()).expect("known");
        nodes[at] = None;
        let killed = Instant::now();
        let probe = client.clone();
        probe.call(&Request::Push("probe".to_owned())).await.expect("another leader");
        failovers.push(killed.elapsed());
        nodes[at] = Some(start(data.path(), &addresses, at));
        // The next kill must not take the majority, so wait until this node could lead again.
        admin.transfer(Some(overview.leader)).await.expect("it has caught up");
        admin.transfer(None).await.expect("the others are there, too");
    }
    stop.store(true, Ordering::Relaxed);

    let (mut added, mut taken, mut longest) = (Vec::new(), Vec::new(), Duration::ZERO);
    for worker in workers {
        let (more_added, more_taken, waits) = worker.await.expect("it worked");
        added.extend(more_added);
        taken.extend(more_taken);
        longest = longest.max(waits.into_iter().max().unwrap_or_default());
    }
    let last = client.clone();
    while let Some(job) = last.call(&Request::Pop).await.expect("taken") {
        taken.push(job);
    }
    taken.retain(|job| job != "probe");
    failovers.sort();
    let median = failovers[failovers.len() / 2];
    println!(
        "{} jobs, {kills} kills; new leader after {median:?} (median) and {:?} (slowest); longest wait {longest:?}",
        added.len(),
        failovers.last().expect("a kill")
    );
    added.sort();
    taken.sort();
    assert!(added == taken, "{} jobs were added, and {} taken", added.len(), taken.len());
}
