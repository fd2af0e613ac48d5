//! An operator who knows only the manual. Each procedure names the section whose steps it follows, and sees nothing but the [`Site`].

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use synod::groups::GroupAtRisk;
use synod::transport::rng::Rng;

use super::args::{Args, Plant};
use super::kind::Procedure;
use super::site::{NotYet, Site};
use crate::torture::disk::pick;
use crate::torture::host::Host;

/// "A cluster with fewer than three voters can spare no voter."
const MIN_VOTERS: usize = 3;
/// So many nodes can lose two, and keep the default group.
const NODES_FOR_A_LOSS: usize = 5;
/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Operator<'a, 'b> {
    site: Site<'a, 'b>,
    rng: Rng,
    wants_learner: bool,
    /// A planted fault.
    is_hasty: bool,
    /// The host whose node is being removed.
    leaving: Option<Host>,
}

/// A row of `synodctl members list --json`.
#[derive(Deserialize)]
struct Member {
    id: u64,
    address: String,
    voter: bool,
    leader: bool,
}

/// The parts of `synodctl status --json` that are about groups.
#[derive(Deserialize)]
struct Status {
    /// Missing if no node could tell.
    groups: Option<Summary>,
}

#[derive(Deserialize)]
struct Summary {
    at_risk: Vec<GroupAtRisk>,
    error: Option<String>,
}

impl<'a, 'b> Operator<'a, 'b> {
    pub(super) fn new(site: Site<'a, 'b>, args: &Args, rng: Rng) -> Self {
        let wants_learner = args.setup().is_some_and(|it| it.has_learner);
        Self { site, rng, wants_learner, is_hasty: args.plant == Some(Plant::HastyOperator), leaving: None }
    }

    /// Adds or removes a node first, if the procedure needs that. The error is [`NotYet`] if a step never succeeds.
    pub(super) fn follow(&mut self, procedure: Procedure) -> Result<()> {
        match procedure {
            Procedure::Grow | Procedure::Rename if self.site.unused_host().is_none() => self.shrink()?,
            Procedure::Shrink | Procedure::Drain if self.dispensable().is_empty() => self.grow()?,
            _ => {}
        }
        match procedure {
            Procedure::Replace => self.replace(),
            Procedure::Rename => self.rename(),
            Procedure::Drain => self.drain(),
            Procedure::Grow => self.grow(),
            Procedure::Shrink => self.shrink(),
            Procedure::Upgrade => self.upgrade(),
            Procedure::Restore => self.restore(),
            Procedure::RestoreGroup => self.restore_group(),
            Procedure::RecoverGroups => self.recover_groups(),
            Procedure::Recover => self.recover(),
        }
    }

    /// Waits without further faults until all nodes are ready.
    pub(super) fn finish(mut self) -> Result<()> {
        let deadline = self.site.begin_step(false)?;
        let hosts = self.site.hosts();
        self.repeat_until(deadline, |it| hosts.iter().try_for_each(|host| it.site.probe(*host, "/readyz")))
    }

    /// `docs/operations.md`, "Replace a node".
    fn replace(&mut self) -> Result<()> {
        let mut hosts = self.site.hosts();
        let first = self.rng.below(hosts.len() as u64);
        hosts.rotate_left(usize::try_from(first)?);
        for host in hosts.into_iter().take(MIN_VOTERS) {
            self.site.say("replace", &host.to_string())?;
            if self.is_hasty {
                self.replace_hastily(host)?;
                continue;
            }
            self.stop(host)?;
            self.site.wipe(host)?;
            self.start(host)?;
        }
        Ok(())
    }

    /// Waits only for the default group, as `/readyz` of d5204a4 does.
    fn replace_hastily(&mut self, host: Host) -> Result<()> {
        let old = self.repeat(|it| it.id(host))?;
        self.site.wipe(host)?;
        self.site.start(host)?;
        self.repeat(|it| {
            let members = it.members_at(host)?;
            let is_replaced = members.iter().all(|it| if it.id > old { it.voter } else { !it.voter });
            ensure!(
                is_replaced && members.iter().any(|it| it.id > old),
                NotYet(format!("{host} has no vote"))
            );
            Ok(())
        })
    }

    /// `docs/operations.md`, "Replace a node under a new name".
    fn rename(&mut self) -> Result<()> {
        let (old, new) =
            (self.any(&self.site.hosts())?, self.site.unused_host().context("no host is unused")?);
        self.site.say("rename", &format!("{old} to {new}"))?;
        self.site.add_host(new, self.site.is_learner(old))?;
        self.remove(old, false)?;
        self.repeat(|it| it.site.probe(new, "/readyz"))
    }

    /// `docs/operations.md`, "Stop a node".
    fn drain(&mut self) -> Result<()> {
        let host = self.any(&self.site.hosts())?;
        self.site.say("drain", &host.to_string())?;
        self.repeat(|it| it.run_with_id("drain", host))?;
        self.stop(host)?;
        self.start(host)?;
        self.repeat(|it| it.run_with_id("undrain", host))
    }

    /// `docs/operations.md`, "Add, remove or replace a node".
    fn grow(&mut self) -> Result<()> {
        let host = self.site.unused_host().context("no host is unused")?;
        let is_learner = self.wants_learner && !self.site.hosts().iter().any(|it| self.site.is_learner(*it));
        self.site.say("grow", &format!("by {host}{}", if is_learner { ", a learner" } else { "" }))?;
        self.site.add_host(host, is_learner)?;
        self.repeat(|it| it.site.probe(host, "/readyz"))
    }

    /// The same section.
    fn shrink(&mut self) -> Result<()> {
        let (host, stops_first) = (self.any(&self.dispensable())?, self.rng.below(3) == 0);
        self.site
            .say("shrink", &format!("by {host}, {}", if stops_first { "stopped" } else { "running" }))?;
        self.remove(host, stops_first)
    }

    /// `docs/upgrades.md`, "Upgrade a cluster". The program stays the same.
    fn upgrade(&mut self) -> Result<()> {
        let mut hosts = self.site.hosts();
        let members = self.repeat(Self::members)?;
        hosts.sort_by_key(|host| members.iter().any(|it| it.leader && it.is_at(*host)));
        for host in hosts {
            self.site.say("upgrade", &host.to_string())?;
            self.repeat(|it| match it.members_at(host)?.iter().any(|it| it.leader) {
                true => it.site.synodctl(&["transfer"]).map(drop),
                false => Ok(()),
            })?;
            self.stop(host)?;
            self.start(host)?;
        }
        Ok(())
    }

    /// `docs/backups.md`, "Back up" and "Restore".
    fn restore(&mut self) -> Result<()> {
        let (hosts, first) = (self.site.hosts(), self.any_voter()?);
        let data = first.data().display().to_string();
        self.site.say("restore", &format!("on {first}"))?;
        let file = self.back_up()?;
        hosts.iter().try_for_each(|host| self.site.wipe(*host))?;
        self.repeat(|it| it.site.synodctl(&["restore", &file, &data]))?;
        self.start_new_cluster(first)?;
        self.resume()
    }

    /// `docs/backups.md`, "Recover after a lost quorum".
    fn recover(&mut self) -> Result<()> {
        let (hosts, survivor) = (self.site.hosts(), self.any_voter()?);
        self.site.say("recover", &format!("on {survivor}"))?;
        self.site.settle()?;
        let file = self.back_up()?;
        self.site.kill_all()?;
        self.repeat(|it| it.site.recover(survivor))?;
        hosts.iter().filter(|it| **it != survivor).try_for_each(|host| self.site.wipe(*host))?;
        self.start_new_cluster(survivor)?;
        self.repeat(|it| {
            let at_risk = it.groups_at_risk()?;
            for group in at_risk.iter().filter(|it| it.is_quorum_lost) {
                it.site.synodctl(&["group", "restore", &group.name, &file])?;
            }
            ensure!(at_risk.is_empty(), NotYet(format!("synodctl status still lists {at_risk:?}")));
            Ok(())
        })?;
        self.resume()
    }

    /// Only `first` has data.
    fn start_new_cluster(&mut self, first: Host) -> Result<()> {
        let hosts = self.site.hosts();
        self.site.count_restore();
        self.site.start(first)?;
        hosts.iter().filter(|it| **it != first).try_for_each(|host| self.site.start(*host))?;
        for host in hosts {
            self.repeat(|it| it.site.probe(host, "/readyz"))?;
        }
        Ok(())
    }

    fn resume(&mut self) -> Result<()> {
        self.repeat(|it| it.site.start_clients())?;
        // All former holders have stopped.
        self.repeat(|it| it.site.synodctl(&["resume-locks", "--after", "0s"])).map(drop)
    }

    /// `docs/operating-groups.md`, "Restore a group".
    fn restore_group(&mut self) -> Result<()> {
        let name = pick(&self.site.groups(), &mut self.rng).context("there is no group")?.clone();
        self.site.say("restore-group", &name)?;
        let file = self.back_up()?;
        self.repeat(|it| {
            let restored = it.site.synodctl(&["group", "restore", &name, &file]);
            if restored.as_ref().is_err_and(anyhow::Error::is::<NotYet>) {
                // An interrupted restore leaves no leader, and is only repeated.
                it.site.synodctl(&["group", "show", &name])?;
                it.site.synodctl(&["group", "delete", &name, "--yes"])?;
            }
            restored
        })?;
        self.repeat(|it| {
            let is_listed = it.groups_at_risk()?.iter().any(|it| it.name == name);
            ensure!(!is_listed, NotYet(format!("synodctl status still lists {name}")));
            Ok(())
        })?;
        self.repeat(|it| it.site.start_clients())
    }

    /// `docs/operating-groups.md`, "Recover a group".
    fn recover_groups(&mut self) -> Result<()> {
        while self.site.hosts().len() < NODES_FOR_A_LOSS {
            self.grow()?;
        }
        let lost @ [one, other] = self.site.lose_two_hosts()?;
        self.site.say("recover-groups", &format!("after the loss of {one} and {other}"))?;
        for host in lost {
            self.remove_members(host, &["--force"])?;
        }
        self.repeat(|it| {
            let at_risk = it.groups_at_risk()?;
            for group in at_risk.iter().filter(|it| it.is_quorum_lost) {
                it.site.synodctl(&["group", "recover", &group.name, "--yes"])?;
                it.site.count_recovery();
            }
            ensure!(at_risk.is_empty(), NotYet(format!("synodctl status still lists {at_risk:?}")));
            Ok(())
        })?;
        self.repeat(|it| it.site.start_clients())
    }

    /// The clients stop first, so the file must have all their writes.
    fn back_up(&mut self) -> Result<String> {
        self.site.stop_clients()?;
        let file = self.site.backup_file();
        self.repeat(|it| it.site.synodctl(&["backup", &file]))?;
        self.site.synodctl(&["verify", &file])?;
        Ok(file)
    }

    /// A node that is removed stops, so this asks `can-stop` too.
    fn remove(&mut self, host: Host, stops_first: bool) -> Result<()> {
        self.await_permission(host)?;
        self.leaving = Some(host);
        self.site.expect_exit(host);
        if stops_first {
            self.site.stop(host)?;
            self.site.remove_host(host)?;
        }
        self.remove_members(host, &[])?;
        self.leaving = None;
        self.site.remove_host(host)?;
        // A node that had lost its disk may have joined under a new id meanwhile.
        self.remove_members(host, &[])
    }

    /// The node of this host, and its former selves.
    fn remove_members(&mut self, host: Host, options: &[&str]) -> Result<()> {
        self.repeat(|it| {
            for old in it.members_at(host)? {
                it.site.synodctl(&[&["members", "remove", &old.id.to_string()], options].concat())?;
            }
            Ok(())
        })
    }

    fn stop(&mut self, host: Host) -> Result<()> {
        self.await_permission(host)?;
        self.site.stop(host)
    }

    fn start(&mut self, host: Host) -> Result<()> {
        self.site.start(host)?;
        self.repeat(|it| it.site.probe(host, "/readyz"))
    }

    fn await_permission(&mut self, host: Host) -> Result<()> {
        self.repeat(|it| it.site.synodctl(&["can-stop", &host.address().to_string()])).map(drop)
    }

    /// Repeats a step until it succeeds.
    fn repeat<T>(&mut self, attempt: impl FnMut(&mut Self) -> Result<T>) -> Result<T> {
        let deadline = self.site.begin_step(true)?;
        self.repeat_until(deadline, attempt)
    }

    fn repeat_until<T>(
        &mut self,
        deadline: Instant,
        mut attempt: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<T> {
        loop {
            match self.replace_removed().and_then(|()| attempt(self)) {
                Err(error) if error.is::<NotYet>() && Instant::now() < deadline => self.site.wait(PAUSE)?,
                result => return result,
            }
        }
    }

    /// `docs/recovery.md`: a node that was removed, here by the autopilot, fails until it is replaced.
    fn replace_removed(&mut self) -> Result<()> {
        for host in self.site.hosts() {
            let is_down = Some(host) != self.leaving
                && self.site.has_failed(host)
                && self.site.probe(host, "/livez").is_err();
            if is_down && self.members_at(host)?.is_empty() {
                self.site.say("replace", &format!("{host}, which was removed"))?;
                self.site.wipe(host)?;
                self.site.start(host)?;
            }
        }
        Ok(())
    }

    fn run_with_id(&mut self, command: &str, host: Host) -> Result<()> {
        let id = self.id(host)?.to_string();
        self.site.synodctl(&[command, &id]).map(drop)
    }

    /// A former self has a lower one.
    fn id(&mut self, host: Host) -> Result<u64> {
        let id = self.members_at(host)?.iter().map(|it| it.id).max();
        Ok(id.ok_or_else(|| NotYet(format!("{host} is no member")))?)
    }

    fn members_at(&mut self, host: Host) -> Result<Vec<Member>> {
        Ok(self.members()?.into_iter().filter(|it| it.is_at(host)).collect())
    }

    fn members(&mut self) -> Result<Vec<Member>> {
        Ok(serde_json::from_str(&self.site.synodctl(&["members", "list", "--json"])?)?)
    }

    fn groups_at_risk(&mut self) -> Result<Vec<GroupAtRisk>> {
        let Status { groups } = serde_json::from_str(&self.site.synodctl(&["status", "--json"])?)?;
        let groups = groups.ok_or_else(|| NotYet("synodctl status shows no groups".to_owned()))?;
        groups
            .error
            .map_or(Ok(groups.at_risk), |error| Err(NotYet(format!("synodctl status: {error}")).into()))
    }

    /// The hosts without which enough voters are left.
    fn dispensable(&self) -> Vec<Host> {
        let (learners, voters): (Vec<_>, Vec<_>) =
            self.site.hosts().into_iter().partition(|it| self.site.is_learner(*it));
        if voters.len() > MIN_VOTERS { self.site.hosts() } else { learners }
    }

    fn any_voter(&mut self) -> Result<Host> {
        self.any(&Vec::from_iter(self.site.hosts().into_iter().filter(|it| !self.site.is_learner(*it))))
    }

    fn any(&mut self, hosts: &[Host]) -> Result<Host> {
        pick(hosts, &mut self.rng).copied().context("no host fits")
    }
}

impl Member {
    fn is_at(&self, host: Host) -> bool {
        self.address == host.address().to_string()
    }
}
