//! Real processes, whose leader is killed again and again. `KILLS=40 cargo xtask test -p synod-queue kills -- --nocapture` does it more
//! often, and prints how long the clients had to wait.

mod tutorial;

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use synod::{Admin, Client, connect};
use synod_kit::Cluster;
use synod_queue::{Command as Request, Queue};

const WORKERS: usize = 4;

fn arguments(nodes: &Cluster, at: usize, command: &mut Command) {
    match at {
        0 => command.arg("create").arg(nodes.data(0)).arg(nodes.address(0)),
        _ => command.arg("join").arg(nodes.data(at)).args([nodes.address(at), nodes.address(0)]),
    };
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

#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread")]
async fn no_job_is_lost_or_done_twice_when_leaders_are_killed() {
    let kills: usize = std::env::var("KILLS").ok().and_then(|kills| kills.parse().ok()).unwrap_or(3);
    let mut nodes = Cluster::new(3).expect("a directory");
    nodes.start_all(env!("CARGO_BIN_EXE_synod-queue"), arguments).expect("started");
    let mut restart = nodes.command(env!("CARGO_BIN_EXE_synod-queue"), "run");
    restart.arg(nodes.data(0)).arg(nodes.address(0));
    nodes.set_command(0, restart);
    let admin = Admin::connect(nodes.addresses().to_vec());
    for id in 1..=3 {
        // This waits until the node has joined and caught up.
        admin.promote(id).await.expect("a voter");
    }

    let stop = Arc::new(AtomicBool::new(false));
    let client = connect::<Queue>(nodes.addresses().to_vec()).with_timeout(Duration::from_secs(60));
    let workers: Vec<_> =
        (0..WORKERS).map(|me| tokio::spawn(work(client.clone(), me, Arc::clone(&stop)))).collect();
    let mut failovers = Vec::new();
    for _ in 0..kills {
        let overview = admin.overview().await.expect("a leader");
        let leader = overview.members.iter().find(|member| member.id == overview.leader).expect("a member");
        let at = nodes.node_at(&leader.address.to_string()).expect("known");
        nodes.kill(at).expect("killed");
        let killed = Instant::now();
        let probe = client.clone();
        probe.call(&Request::Push("probe".to_owned())).await.expect("another leader");
        failovers.push(killed.elapsed());
        nodes.restart(at).expect("started");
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
