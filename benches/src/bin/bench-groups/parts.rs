//! Groups without the `synod` package's node: Raft, `synod-node`, `synod-mux` and `synod-wal`.

use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use synod_kit::{Wait, ports};
use synod_membership::configuration::{Configuration, History, Member, StoreId};
use synod_mux::{Multiplexer, Quiescent};
use synod_node::{Handle, Workers};
use synod_raft::Raft;
use synod_tcp::{TcpOptions, TcpTransport};
use synod_transport::host::Host;
use synod_transport::ids::{ClusterId, Incarnation, LogIndex, NodeId, Position};
use synod_transport::replication::{Config, ReplicatedLog};
use synod_transport::store::LogStore;
use synod_wal::{SharedLog, WalStore};
use tokio::task::JoinSet;

const NODES: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
const THREADS: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Logs {
    Shared,
    Each,
}

#[derive(Default)]
pub(crate) struct Parts {
    /// The replicas of each group.
    groups: Vec<Vec<Handle<()>>>,
    tasks: JoinSet<Result<()>>,
    threads: Vec<thread::JoinHandle<()>>,
}

impl Parts {
    pub(crate) async fn start(data: &Path, groups: u64, logs: Logs) -> Result<Self> {
        let addresses = ports::reserve_many::<3>()?;
        let members =
            NODES.into_iter().zip(addresses).map(|(id, at)| (id, Member::voter(StoreId(id.get()), at)));
        let (members, mut parts) = (Configuration::new(members)?, Self::default());
        parts.groups.resize(usize::try_from(groups)?, Vec::new());
        // Together, the logs of a node preallocate about as much as a single one.
        let mut own = synod_wal::Options::default();
        own.segment_bytes = (own.segment_bytes / parts.groups.len()).max(4 << 20);
        for id in NODES {
            let (mux, workers, data) =
                (parts.connect(id, &members).await?, Workers::new(THREADS), data.join(id.to_string()));
            let spawn = |work| parts.threads.push(thread::spawn(work));
            let shared = (logs == Logs::Shared)
                .then(|| SharedLog::open(&data, &Default::default(), spawn))
                .transpose()?;
            for group in 0..groups {
                let log: Box<dyn LogStore + Send> = match &shared {
                    Some((shared, _)) => Box::new(shared.log(group)?),
                    None => {
                        let spawn = |work| parts.threads.push(thread::spawn(work));
                        Box::new(WalStore::open(data.join(group.to_string()), &own, spawn)?.0)
                    }
                };
                parts.add((group, id), &members, log, (&mux, &workers))?;
            }
        }
        Ok(parts)
    }

    async fn connect(&mut self, id: NodeId, members: &Configuration) -> Result<Multiplexer> {
        let mut options = TcpOptions::new(
            ClusterId(1),
            id,
            Incarnation::new(1),
            members.get(id).context("no member")?.address,
        );
        options.peers =
            members.iter().filter(|(other, _)| *other != id).map(|(id, it)| (id, it.address)).collect();
        let (mux, driver) = synod_mux::start(TcpTransport::bind(options).await?, 1, Default::default());
        mux.set_peers(NODES.into_iter().filter(|other| *other != id));
        self.tasks.spawn(async move { Ok(driver.run().await?) });
        Ok(mux)
    }

    fn add(
        &mut self,
        (group, id): (u64, NodeId),
        members: &Configuration,
        log: Box<dyn LogStore + Send>,
        (mux, workers): (&Multiplexer, &Workers),
    ) -> Result<()> {
        // A slow disk must not cause elections while the benchmark runs.
        let config = Config {
            seed: group * 3 + id.get(),
            election_timeout: Duration::from_secs(10),
            ..Config::new(id)
        };
        let raft =
            Raft::restore(config.clone(), History::new(Position::ZERO, members.clone()), &log.summary())?;
        let raft = Quiescent::<_, History>::new(raft, &config);
        let host =
            Host::new(if group % 3 + 1 == id.get() { raft.eager() } else { raft }, log, LogIndex::ZERO);
        let (handle, driver) = synod_node::start(host, mux.open(group, id)?, (), Default::default());
        let driver = driver.with_workers(workers, workers);
        self.tasks.spawn(async move { Ok(driver.run().await?) });
        self.groups.get_mut(usize::try_from(group)?).context("no such group")?.push(handle);
        Ok(())
    }

    /// Waits until each group has a leader.
    pub(crate) async fn leaders(&self) -> Result<Vec<Arc<Handle<()>>>> {
        let leads = |it: &&Handle<()>| it.status().leader == Some(it.status().id);
        let leader = |replicas: &Vec<_>| replicas.iter().find(leads).cloned().map(Arc::new);
        let all = async || self.groups.iter().map(|it| leader(it).context("a group has none")).collect();
        Wait::within(Duration::from_secs(60)).eventually_async("leaders", all).await
    }

    pub(crate) async fn stop(mut self) -> Result<()> {
        self.groups.clear();
        while let Some(ended) = self.tasks.join_next().await {
            ended??;
        }
        self.threads
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a log's thread has panicked")))
    }
}
