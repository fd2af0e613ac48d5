//! Real processes. The dispatcher and the leader are killed and paused in turn; `FAULTS` says how often.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test's failure is a panic")]

use std::collections::BTreeSet;
use std::time::Duration;

use synod::{Client, Remote, WatchError};
use synod_kit::{Cluster, Signal, TIMEOUT};
use synod_scheduler::{Assignment, Assignments, Command, Scheduler};
use tokio::sync::watch;
use tokio::time::{interval, timeout};

fn arguments(nodes: &Cluster, at: usize, command: &mut std::process::Command) {
    match at {
        0 => command.arg("create").arg(nodes.data(0)).arg(nodes.address(0)),
        _ => command.arg("join").arg(nodes.data(at)).args([nodes.address(at), nodes.address(0)]),
    };
}

async fn submit(cluster: Remote, stop: watch::Receiver<bool>) -> Vec<u64> {
    let (ids, client) = (
        cluster.locks().snowflakes("jobs").await.unwrap(),
        cluster.client::<Scheduler>().with_timeout(TIMEOUT),
    );
    let (mut jobs, mut pace) = (Vec::new(), interval(Duration::from_millis(20)));
    while !*stop.borrow() {
        pace.tick().await;
        let job = ids.next().await.unwrap().as_u64();
        client.call(&Command::Submit(job)).await.unwrap();
        jobs.push(job);
    }
    jobs
}

async fn follow(client: Client<Scheduler>, seen: watch::Sender<Vec<Assignment>>) -> WatchError {
    let mut changes = client.watch(0);
    loop {
        match changes.next().await.map(|change| change.command) {
            Ok(Command::Assign(assignment)) => seen.send_modify(|seen| seen.push(assignment)),
            Ok(Command::Submit(_)) => {}
            Err(error) => return error,
        }
    }
}

#[synod_slow::slow]
#[tokio::test(flavor = "multi_thread")]
async fn no_job_is_lost_and_no_stale_dispatcher_assigns_one() {
    let faults: usize = std::env::var("FAULTS").map_or(4, |faults| faults.parse().unwrap());
    let mut nodes = Cluster::new(3).unwrap();
    nodes.start_all(env!("CARGO_BIN_EXE_synod-scheduler"), arguments).unwrap();
    let mut restart = nodes.command(env!("CARGO_BIN_EXE_synod-scheduler"), "join");
    restart.arg(nodes.data(0)).args([nodes.address(0), nodes.address(1)]);
    nodes.set_command(0, restart);
    let cluster = Remote::connect(nodes.addresses().to_vec());
    let (admin, client) = (cluster.admin(), cluster.client::<Scheduler>().with_timeout(TIMEOUT));
    for id in 1..=3 {
        admin.promote(id).await.unwrap();
    }
    let ((stop, stopped), (sender, mut seen)) = (watch::channel(false), watch::channel(Vec::new()));
    let (submitter, watcher) =
        (tokio::spawn(submit(cluster.clone(), stopped)), tokio::spawn(follow(client.clone(), sender)));

    for fault in 0..faults {
        seen.mark_unchanged();
        timeout(TIMEOUT, seen.changed()).await.unwrap().unwrap();
        let (overview, holder) =
            (admin.overview().await.unwrap(), cluster.locks().holders("dispatcher").await.unwrap().pop());
        let dispatcher = nodes.running().position(|(_, it)| {
            holder.as_ref().is_some_and(|holder| holder.name == format!("process {}", it.id()))
        });
        let leader =
            overview.members.iter().find(|member| member.id == overview.leader).unwrap().address.to_string();
        let at = dispatcher.filter(|_| fault % 4 < 2).or(nodes.node_at(&leader)).unwrap();
        nodes.signal(at, if fault % 2 == 0 { Signal::STOP } else { Signal::KILL }).unwrap();
        // The others go on without it.
        client.ask(&synod_scheduler::NextJob).await.unwrap();
        let old = holder.filter(|_| dispatcher == Some(at)).map_or(0, |holder| holder.token);
        let count = seen.borrow().len();
        let goes_on = seen.wait_for(|seen| seen.len() > count && seen[seen.len() - 1].token > old);
        drop(timeout(TIMEOUT, goes_on).await.unwrap().unwrap());
        if fault % 2 == 0 {
            nodes.signal(at, Signal::CONT).unwrap();
        } else {
            nodes.restart(at).unwrap();
        }
    }

    stop.send_replace(true);
    let mut jobs = submitter.await.unwrap();
    drop(timeout(TIMEOUT, seen.wait_for(|seen| seen.len() >= jobs.len())).await.unwrap().unwrap());
    let assigned = client.ask(&Assignments).await.unwrap();
    assert!(!watcher.is_finished() && *seen.borrow() == assigned, "the watcher has seen something else");
    assert!(assigned.is_sorted_by_key(|it| it.token), "a stale dispatcher has assigned a job");
    let tokens: BTreeSet<_> = assigned.iter().map(|it| it.token).collect();
    let mut done: Vec<_> = assigned.iter().map(|it| it.job).collect();
    done.sort_unstable();
    jobs.sort_unstable();
    assert!(
        done == jobs && done.windows(2).all(|pair| pair[0] < pair[1]),
        "{} jobs, {} assignments",
        jobs.len(),
        done.len()
    );
    assert!(tokens.len() > faults / 4, "only {} dispatchers", tokens.len());
    println!("{faults} kills and pauses, {} jobs, {} dispatchers", jobs.len(), tokens.len());
}
