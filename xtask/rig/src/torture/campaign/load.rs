//! Starts and stops all clients. Each is a thread with a runtime of its own.

use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use anyhow::{Result, anyhow};
use synod::transport::rng::Rng;

use super::args::Args;
use super::groups::{self, Opened};
use super::journal::Recorder;
use super::{clients, locks, watches};
use crate::torture::cluster::Cluster;
use crate::torture::control::Engine;

pub(super) struct Load {
    /// The threads end soon after its stage is called off.
    recorder: Recorder,
    threads: Vec<JoinHandle<Result<()>>>,
}

impl Load {
    pub(super) fn start(args: &Args, cluster: &Cluster, recorder: &Recorder, rng: &mut Rng) -> Result<Self> {
        let names = groups::names(args);
        let opened = args.groups().map(|_| Opened::new(cluster, &names, clients::COUNT)).transpose()?;
        let mut load = Self { recorder: recorder.fork(), threads: Vec::new() };
        load.start_in_default_group(args, cluster, rng)?;
        if let Some(opened) = opened {
            load.start_in_groups(args, opened, rng);
        }
        Ok(load)
    }

    /// Supervises the nodes until all clients have ended.
    pub(super) fn stop(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.recorder.stage.call_off();
        while !self.threads.iter().all(JoinHandle::is_finished) {
            cluster.wait(Duration::from_millis(100))?;
        }
        self.threads.drain(..).try_for_each(|it| it.join().map_err(|_| anyhow!("a client has panicked"))?)
    }

    fn start_in_default_group(&mut self, args: &Args, cluster: &Cluster, rng: &mut Rng) -> Result<()> {
        let (Self { recorder, threads }, mut seeds) = (self, cluster.hosts());
        let mut remote = || {
            seeds.rotate_left(1);
            cluster.remote(&seeds)
        };
        let (engine, plant) = (args.engine(), args.plant);
        let in_default = plant.filter(|_| args.groups().is_none());
        for id in 0..clients::COUNT {
            let client =
                clients::Worker::new(id, &remote()?, engine, in_default, recorder.clone(), rng.fork(id));
            threads.push(spawn(move || client.run()));
        }
        if engine != Engine::Registers {
            for id in 0..locks::COUNT {
                let (remote, recorder) = (remote()?, recorder.clone());
                threads.push(spawn(move || locks::run(id, &remote, plant, &recorder)));
            }
            for _ in 0..watches::COUNT {
                let (remote, recorder) = (remote()?, recorder.clone());
                threads.push(spawn(move || watches::run(remote.client(), None, in_default, &recorder)));
            }
        }
        Ok(())
    }

    fn start_in_groups(&mut self, args: &Args, Opened { workers, watched, churn }: Opened, rng: &mut Rng) {
        let (Self { recorder, threads }, plant) = (self, args.plant);
        for (id, (remote, groups)) in (clients::COUNT..).zip(workers) {
            let worker =
                clients::Worker::new(id, &remote, args.engine(), plant, recorder.clone(), rng.fork(id));
            threads.push(spawn(move || worker.in_groups(groups).run()));
        }
        for (name, client) in watched {
            let recorder = recorder.clone();
            threads.push(spawn(move || watches::run(client, Some(&name), plant, &recorder)));
        }
        let recorder = recorder.clone();
        threads.push(spawn(move || groups::churn(2 * clients::COUNT, &churn, &recorder)));
    }
}
