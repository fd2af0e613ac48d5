//! Starts and stops all clients. Each is a thread with a runtime of its own.

use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use anyhow::{Result, anyhow};
use synod::transport::rng::Rng;

use super::args::Args;
use super::clients::{COUNT, Worker};
use super::journal::Recorder;
use super::{groups, locks, watches};
use crate::torture::cluster::Cluster;
use crate::torture::control::Engine;

type Client = Box<dyn FnOnce() -> Result<()> + Send>;

pub(super) struct Load {
    /// The threads end soon after its stage is called off.
    recorder: Recorder,
    threads: Vec<JoinHandle<Result<()>>>,
}

impl Load {
    pub(super) fn start(args: &Args, cluster: &Cluster, recorder: &Recorder, rng: &mut Rng) -> Result<Self> {
        let recorder = recorder.fork();
        // No thread starts unless all clients can.
        let threads = clients(args, cluster, &recorder, rng)?.into_iter().map(spawn).collect();
        Ok(Self { recorder, threads })
    }

    /// Supervises the nodes until all clients have ended.
    pub(super) fn stop(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.recorder.stage.call_off();
        while !self.threads.iter().all(JoinHandle::is_finished) {
            cluster.wait(Duration::from_millis(100))?;
        }
        self.threads.drain(..).try_for_each(|it| it.join().map_err(|_| anyhow!("a client has panicked"))?)
    }
}

/// Each has connections and sessions of its own.
fn clients(args: &Args, cluster: &Cluster, recorder: &Recorder, rng: &mut Rng) -> Result<Vec<Client>> {
    let open = |names: &[String]| {
        let remote = cluster.remote(&cluster.hosts())?;
        anyhow::Ok((groups::open(&remote, names)?, remote))
    };
    // Opening can fail, and the caller then tries again. So it comes before the first draw from `rng`.
    let (mut opened, mut watched) = (Vec::new(), None);
    if args.groups().is_some() {
        opened = (0..COUNT).map(|_| open(&groups::names(args))).collect::<Result<_>>()?;
        // Only the busy groups, because a watch would keep the others from being idle.
        watched = Some(open(&Vec::from_iter((0..groups::BUSY).map(groups::name)))?);
    }
    let (mut clients, mut seeds) = (Vec::<Client>::new(), cluster.hosts());
    let mut connect = || {
        seeds.rotate_left(1);
        cluster.remote(&seeds)
    };
    let (engine, plant) = (args.engine(), args.plant);
    let in_default = plant.filter(|_| args.groups().is_none());
    for id in 0..COUNT {
        let worker = Worker::new(id, &connect()?, engine, in_default, recorder.clone(), rng.fork(id));
        clients.push(Box::new(|| worker.run()));
    }
    if engine != Engine::Registers {
        for id in 0..locks::COUNT {
            let (remote, recorder) = (connect()?, recorder.clone());
            clients.push(Box::new(move || locks::run(id, &remote, plant, &recorder)));
        }
        for _ in 0..watches::COUNT {
            let (remote, recorder) = (connect()?, recorder.clone());
            clients.push(Box::new(move || watches::run(remote.client(), None, in_default, &recorder)));
        }
    }
    for (id, (groups, remote)) in (COUNT..).zip(opened) {
        let worker = Worker::new(id, &remote, engine, plant, recorder.clone(), rng.fork(id));
        clients.push(Box::new(|| worker.in_groups(groups).run()));
    }
    if let Some((busy, remote)) = watched {
        for (name, client) in busy {
            let recorder = recorder.clone();
            clients.push(Box::new(move || watches::run(client, Some(&name), plant, &recorder)));
        }
        let recorder = recorder.clone();
        clients.push(Box::new(move || groups::churn(2 * COUNT, &remote, &recorder)));
    }
    Ok(clients)
}
