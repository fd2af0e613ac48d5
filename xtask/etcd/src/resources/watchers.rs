//! Watchers of a key each resume far behind, as after a restart of their clients.

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use synod_etcd::internal::Client;
use synod_etcd_check::Run;
use synod_etcd_check::cluster::{Cluster, Server, Spec};
use synod_kit::proc::cpu_time;

use super::{await_events, put_all, watch};

const WATCHERS: usize = 4000;
const STREAMS: usize = 10;
const CHANGES: usize = 200_000;

pub(super) async fn check(run: &Run) -> Result<()> {
    let ours = cpu_seconds(run, "tested", run.server()?).await?;
    let theirs = cpu_seconds(run, "etcd", Server::Etcd).await?;
    println!(
        "{WATCHERS} watchers catch up on {CHANGES} changes in {ours:.2} CPU seconds, and in {theirs:.2} on etcd."
    );
    ensure!(ours <= theirs, "the watchers take more CPU time than on etcd");
    Ok(())
}

/// The watched keys change last, so an event shows that its watcher has passed the other changes.
async fn cpu_seconds(run: &Run, name: &str, server: Server) -> Result<f64> {
    // No snapshot may fall into the measurement.
    let spec = Spec { flags: vec![format!("--snapshot-count={}", 2 * CHANGES)], ..Spec::new(server, 1) };
    let mut cluster = Cluster::start(&run.directory.join(name), spec)?;
    let (url, pid) = (cluster.url(0)?, cluster.pid(0)?);
    let client = Client::connect(&url, None).await?;
    let watched = Vec::from_iter((0..WATCHERS).map(|it| format!("watched/{it}")));
    put_all(&client, (WATCHERS..CHANGES).map(|it| format!("other/{}", it % 1000)), 100).await?;
    put_all(&client, watched.iter().cloned(), 100).await?;

    let before = cpu_time(pid)?;
    let resume = async |keys: &[String]| {
        let mut stream = watch(&url, keys.to_vec(), 2).await?;
        await_events(&mut stream, keys.len()).await.map(|()| stream)
    };
    let _streams = try_join_all(watched.chunks(WATCHERS / STREAMS).map(resume)).await?;
    let used = cpu_time(pid)?.saturating_sub(before);
    cluster.wipe(0).map(|()| used.as_secs_f64())
}
