//! Events that look like an accident to some safeguard. The cluster must keep serving without further help.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use tokio::time::sleep;

use super::{GROUP, Site, WRITE_TIMEOUT, list};
use crate::hosts::{ELECTION_TIMEOUT, VOTERS, address, eventually};
use crate::planted::MemoryStorage;

const SPARE: usize = VOTERS;

impl Site {
    /// Begins and ends with three healthy voters.
    pub(super) async fn harmless_event(&mut self, backup: &Path) -> Result<()> {
        let (at, cluster) = (self.pick(VOTERS), self.running(0).await?.identity().cluster);
        let (name, outcome) = match self.pick(5) {
            0 => ("trial restores during a power cut", self.trial_during_power_cut(backup).await),
            1 => ("new strangers at a member's address", self.stranger(at, None).await),
            2 => ("restored strangers at a member's address", self.stranger(at, Some(backup)).await),
            3 => ("replacements of a healthy node", self.replacement(at).await),
            _ => ("moments in which all disks were full", self.full_disks().await),
        };
        self.history.lock().count(name);
        let serves = async {
            outcome?;
            for at in 0..VOTERS {
                self.require_ready(at).await?;
            }
            for group in [None].into_iter().chain(self.setup.has_group.then_some(Some(GROUP))) {
                eventually(async || self.write(cluster, group, WRITE_TIMEOUT).await.map(drop)).await?;
            }
            anyhow::Ok(())
        };
        serves.await.with_context(|| format!("a healthy cluster doesn't survive {name}"))
    }

    /// The operator tries to repair one member from a backup or by a recovery, and then empties it instead.
    pub(super) async fn restore_one_member(&mut self, backup: &Path) -> Result<()> {
        let (at, cluster) = (self.pick(VOTERS), self.running(0).await?.identity().cluster);
        eventually(async || self.write(cluster, None, WRITE_TIMEOUT).await.map(drop)).await?;
        if self.pick(2) == 0 {
            self.exchange_volume(at, MemoryStorage::new());
            self.builder(at).restore(backup).await?;
        } else {
            self.host(at).crash();
            self.builder(at).recover().await?;
        }
        self.pause(1000).await;
        let peers = if self.pick(2) == 0 { list() } else { vec![address(at).to_string()] };
        let start = self.builder(at).bootstrap(peers);
        self.host(at).launch(start);
        self.history.lock().count("restores into one member of a working cluster");
        sleep(ELECTION_TIMEOUT * 8).await;
        ensure!(self.host(at).process.node().is_none(), "the restored node runs");
        self.write(cluster, None, WRITE_TIMEOUT).await?;

        self.exchange_volume(at, MemoryStorage::new());
        self.start(at);
        for at in 0..VOTERS {
            self.require_ready(at).await?;
        }
        Ok(())
    }

    async fn trial_during_power_cut(&mut self, backup: &Path) -> Result<()> {
        (0..VOTERS).for_each(|at| self.host(at).crash());
        self.builder(SPARE).restore(backup).await?;
        let builder = self.builder(SPARE).options(|it| it.cluster_name = Some("trial".to_owned()));
        let start = builder.bootstrap([list(), vec![address(SPARE).to_string()]].concat());
        self.host(SPARE).launch(start);
        self.running(SPARE).await?;
        (0..VOTERS).for_each(|at| self.start(at));
        sleep(ELECTION_TIMEOUT * 6).await;
        self.require_ready(SPARE).await?;
        self.exchange_volume(SPARE, MemoryStorage::new());
        Ok(())
    }

    /// While a member is down, a single node with another cluster name has its address.
    async fn stranger(&mut self, at: usize, backup: Option<&Path>) -> Result<()> {
        let volume = self.exchange_volume(at, MemoryStorage::new());
        if let Some(backup) = backup {
            self.builder(at).restore(backup).await?;
        }
        let builder = self.builder(at).options(|it| it.cluster_name = Some("stranger".to_owned()));
        self.host(at).launch(builder.bootstrap([address(at).to_string()]));
        ensure!(self.running(at).await?.members().ids().len() == 1, "the stranger has joined");
        sleep(ELECTION_TIMEOUT * 4).await;
        self.require_ready(at).await?;
        self.exchange_volume(at, volume);
        self.start(at);
        Ok(())
    }

    async fn replacement(&mut self, at: usize) -> Result<()> {
        let (id, admin) = (self.id(at).await?, self.admin());
        eventually(async || Ok(admin.can_stop(&[id]).await?)).await?;
        self.exchange_volume(at, MemoryStorage::new());
        self.start(at);
        Ok(())
    }

    async fn full_disks(&mut self) -> Result<()> {
        self.hosts.iter().for_each(|it| it.storage.set_full(true));
        sleep(ELECTION_TIMEOUT * 3).await;
        for at in 0..VOTERS {
            self.require_ready(at).await?;
        }
        let (id, admin) = (self.id(0).await?, self.admin());
        eventually(async || Ok(admin.can_stop(&[id]).await?)).await?;
        self.hosts.iter().for_each(|it| it.storage.set_full(false));
        Ok(())
    }

    fn exchange_volume(&mut self, at: usize, volume: MemoryStorage) -> MemoryStorage {
        self.host(at).crash();
        std::mem::replace(&mut self.host(at).storage, volume)
    }

    async fn require_ready(&mut self, at: usize) -> Result<()> {
        let node = self.running(at).await?;
        let ready = eventually(async || node.check_ready().await.map_err(anyhow::Error::msg)).await;
        ready.with_context(|| format!("host {at} isn't ready"))
    }
}
