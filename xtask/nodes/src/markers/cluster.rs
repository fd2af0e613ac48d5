//! Three nodes that restart by themselves, their clients, and what must hold once the faults have ended.

use std::time::Duration;

use anyhow::{Context as _, Error, Result, bail, ensure};
use futures_util::future::{join, try_join_all};
use synod_service::Client;
use synod_transport::rng::Rng;
use tokio::time::{Instant, sleep};

use super::machines::{Accident, GROUPS, Machine, Machines};
use super::table::{Program, Table};
use crate::history::History;
use crate::hosts::{ELECTION_TIMEOUT, Hosts, RECOVERY, VOTERS, address};
use crate::ledger::Content;
use crate::planted::groups::{GroupSpec, ReplicaState};
use crate::planted::{Node, NodeBuilder, Protocol, RegisterClient, Remote, Start};
use crate::shared::Shared;

/// The name and the kind of the other group.
pub(super) const GROUP: &str = "table";
const POLL: Duration = Duration::from_millis(100);

pub(super) type Cluster = Hosts<Setup, Table>;

pub(super) struct Setup {
    protocol: Protocol,
    snapshot_after: u64,
    /// By host.
    pub(super) programs: Vec<Program>,
    /// By group.
    clients: Vec<Client<Table>>,
    histories: [History; GROUPS],
    /// How many registers clients have tried to set, and which of them were acknowledged.
    registers: Shared<(u64, Vec<u64>)>,
}

impl Cluster {
    pub(super) async fn found(seed: u64) -> Result<Self> {
        let protocol = if seed.is_multiple_of(2) { Protocol::Raft } else { Protocol::Paxos };
        let mut this = Self::new(seed, VOTERS, Duration::from_millis(20), |rng, _, _| {
            let (snapshot_after, padding) = (rng.between(2, 4), if rng.below(3) == 0 { 70 << 10 } else { 0 });
            let program = |host| Program { host, life: 0, syncs: true, may_be_damaged: false, padding };
            let (programs, (clients, histories, registers)) =
                ((0..VOTERS).map(program).collect(), Default::default());
            (Setup { protocol, snapshot_after, programs, clients, histories, registers }, seeds())
        });
        for at in 0..VOTERS {
            let start = if at == 0 { Start::Create } else { Start::Join(seeds()) };
            let builder = this.power_on(at)?;
            this.host(at).launch(builder.start(start));
            this.running(at).await?;
        }
        this.operator.groups().create(GROUP, GroupSpec::new(GROUP).protocol(protocol)).await?;
        this.connect().await?;
        Ok(this)
    }

    /// Clients don't follow to a recovered cluster by themselves.
    pub(super) async fn connect(&mut self) -> Result<()> {
        let remote = Remote::connect_on(self.network.host(), seeds());
        self.setup.clients = vec![remote.client(), remote.groups().with_timeout(RECOVERY).open(GROUP).await?];
        self.operator = remote;
        Ok(())
    }

    /// Ends the process of a host, and returns the configuration of the next one.
    pub(super) fn power_on(&mut self, at: usize) -> Result<NodeBuilder<Table>> {
        self.host(at).crash();
        let (protocol, snapshot_after, switches) =
            (self.setup.protocol, self.setup.snapshot_after, self.pick(8));
        let program = self.setup.programs.get_mut(at).context("no such host")?;
        let syncs = switches > if program.syncs { 0 } else { 2 };
        if syncs != program.syncs {
            count(if syncs { "options switched on" } else { "options switched off" });
        }
        (program.life, program.syncs) = (program.life + 1, syncs);
        let (program, host) = (*program, self.host(at));
        tracing::info!(host = at, syncs, "the power is on");
        let (network, storage) = (host.network.clone(), host.storage.clone());
        Machines::with(|it| {
            let is_full = it.hosts.get(&at).is_some_and(|it| it.is_full);
            let (life, (trap, databases)) = (program.life, Default::default());
            it.hosts.insert(at, Machine { life, is_on: true, is_full, trap, network, storage, databases })
        });
        let builder = Node::builder(host.storage.clone(), Table::new(program, 0)).options(|it| {
            it.protocol = protocol;
            it.consensus.election_timeout = ELECTION_TIMEOUT;
            it.consensus.heartbeat_interval = Duration::from_millis(160);
            it.groups.replace_after = ELECTION_TIMEOUT * 5;
            (it.consensus.keep_entries, it.driver.snapshot_after_commands) = (1, snapshot_after);
        });
        let builder = builder.group_kind(GROUP, move || Table::new(program, 1));
        Ok(builder.network(host.network.clone()).listen(address(at)))
    }

    /// Cuts the power of a host until the faults end, or it is no longer absent.
    pub(super) fn power_off(&mut self, at: usize) {
        Machines::with(|it| it.strike(at, Accident::PowerFailure));
        self.host(at).crash();
        self.host(at).is_absent = true;
    }

    /// Lets clients write to these groups and to registers for a while.
    pub(super) async fn work(&mut self, time_ms: u64, groups: &[usize]) -> Result<()> {
        let Setup { clients, histories, registers, .. } = &self.setup;
        let mut users = tokio::task::JoinSet::new();
        for (group, (client, history)) in clients.iter().zip(histories).enumerate() {
            if groups.contains(&group) {
                users.spawn(write(client.clone(), history.clone(), Rng::new(self.rng.next_u64())));
            }
        }
        users.spawn(set(self.operator.registers(), registers.clone(), Rng::new(self.rng.next_u64())));
        let end = Instant::now() + Duration::from_millis(time_ms);
        while Instant::now() < end {
            self.supervise()?;
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Restarts hosts after a random time. Fails if a node has stopped without a cause.
    pub(super) fn supervise(&mut self) -> Result<()> {
        Machines::with(|it| it.events.verdict())?;
        for at in 0..VOTERS {
            let is_on = Machines::with(|it| it.hosts.get(&at).is_some_and(|it| it.is_on));
            let failure = match &self.host(at).process.lock().started {
                Some(Err(error)) => Some(error.to_string()),
                Some(Ok(node)) => node.handle().status().failed,
                None => None,
            };
            match failure.filter(|_| is_on) {
                // A new database can't store its owner. The disk may have room again when the start reports that.
                Some(why) if why.contains("the store is full") && self.host(at).process.node().is_none() => {
                    Machines::with(|it| it.strike(at, Accident::Crash));
                }
                Some(why) => bail!("host {at} has stopped: {why}"),
                None if is_on => {}
                None if self.host(at).is_absent || self.pick(2) == 0 => self.host(at).crash(),
                None => {
                    let builder = self.power_on(at)?;
                    self.host(at).launch(builder.start(Start::Join(seeds())));
                }
            }
        }
        Ok(())
    }

    /// Ends all faults, but leaves the traps.
    pub(super) fn heal(&mut self) -> Result<()> {
        self.supervise()?;
        self.network.heal();
        for host in &mut self.hosts {
            host.is_absent = false;
            host.storage.set_full(false);
        }
        Machines::with(|it| it.hosts.values_mut().for_each(|it| it.is_full = false));
        Ok(())
    }

    /// Repeats a step until it succeeds, and ends each fault at once.
    pub(super) async fn repeat(
        &mut self,
        limit: Duration,
        mut step: impl AsyncFnMut(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let deadline = Instant::now() + limit;
        loop {
            self.heal()?;
            match step(self).await {
                Err(why) if Instant::now() < deadline => tracing::debug!("waiting: {why:#}"),
                outcome => return outcome,
            }
            sleep(POLL).await;
        }
    }

    /// Ends all faults. Then each group takes a write, and all its databases become equal.
    pub(super) async fn settle(&mut self) -> Result<()> {
        Machines::with(|it| {
            it.traps.clear();
            it.hosts.values_mut().for_each(|it| it.trap = None);
        });
        self.repeat(RECOVERY, async |it| it.check_members().await).await?;
        self.repeat(RECOVERY, async |it| {
            for (client, history) in it.setup.clients.iter().zip(&it.setup.histories) {
                history.write(None, async |write| client.call(&write).await).await?;
            }
            Ok(())
        })
        .await?;
        let compare = async |_: &mut Self| Machines::with(|it| (0..GROUPS).try_for_each(|at| it.compare(at)));
        self.repeat(RECOVERY, compare).await?;
        self.setup.programs.iter_mut().for_each(|it| it.may_be_damaged = false);
        Ok(())
    }

    async fn check_members(&mut self) -> Result<()> {
        let mut ids = Vec::new();
        for at in 0..VOTERS {
            let node = self.host(at).process.node().with_context(|| format!("host {at} doesn't start"))?;
            node.check_ready().await.map_err(Error::msg).with_context(|| format!("host {at} isn't ready"))?;
            let (id, members) = (node.identity().id, node.members());
            let is_voter = members.votes(id) && !members.is_joint() && members.iter().count() == VOTERS;
            ensure!(is_voter, "host {at} has the members {members:?}");
            ids.push(Some(id.get()));
        }
        let replicas = self.operator.groups().get(GROUP).await?.replicas;
        let active = replicas.iter().filter(|it| it.state == ReplicaState::Active && ids.contains(&it.node));
        ensure!([active.count(), replicas.len()] == [VOTERS; 2], "the group stays on {replicas:?}");
        Ok(())
    }

    /// Fails unless exactly the hosts with the option have markers.
    pub(super) fn check_markers(&self) -> Result<()> {
        for (host, Program { host: at, syncs, .. }) in self.hosts.iter().zip(&self.setup.programs) {
            let mut stores = host.storage.replicas();
            stores.insert(0, host.storage.clone());
            let wrong = stores.iter().find(|(_, it)| it.has_marker() != *syncs).map(|(key, _)| key);
            ensure!(wrong.is_none(), "replica {wrong:?} on host {at} keeps the wrong kind of snapshot");
        }
        Ok(())
    }

    /// Looks for each acknowledged write.
    pub(super) async fn audit(&mut self) -> Result<()> {
        for (client, history) in self.setup.clients.iter().zip(&self.setup.histories) {
            let rows = client.ask(&Content).await.context("no final read")?;
            let events = history.lock();
            events.verdict().and_then(|()| events.check(&rows))?;
            Machines::with(|it| it.events.absorb(events.report()));
        }
        let (registers, keys) = (self.operator.registers(), self.setup.registers.lock().1.clone());
        // The leader answers, so each node leads once.
        for at in 0..VOTERS {
            let id = self.running(at).await?.identity().id.get();
            self.repeat(RECOVERY, async |it| Ok(it.operator.admin().transfer(Some(id)).await?)).await?;
            let values = try_join_all(keys.iter().map(|key| registers.get(key.to_string()))).await?;
            if let Some((key, _)) = keys.iter().zip(values).find(|(_, value)| value.is_none()) {
                bail!("register {key} was acknowledged, and host {at} has lost it");
            }
        }
        Ok(())
    }
}

pub(super) fn count(name: &'static str) {
    Machines::with(|it| it.events.count(name));
}

async fn write(client: Client<Table>, history: History, mut rng: Rng) {
    loop {
        let write = history.write(None, async |write| client.call(&write).await);
        drop(join(write, sleep(Duration::from_millis(rng.between(20, 200)))).await);
    }
}

async fn set(client: RegisterClient, registers: Shared<(u64, Vec<u64>)>, mut rng: Rng) {
    loop {
        sleep(Duration::from_millis(rng.below(400))).await;
        let key = registers.lock().0;
        registers.lock().0 += 1;
        if client.set(key.to_string(), "set").await.is_ok() {
            registers.lock().1.push(key);
        }
    }
}

fn seeds() -> Vec<String> {
    (0..VOTERS).map(|at| address(at).to_string()).collect()
}
