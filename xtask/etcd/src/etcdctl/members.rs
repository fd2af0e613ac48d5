//! `etcdctl member` and `move-leader`.

use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use synod_etcd_check::cluster::{Spec, program};
use synod_etcd_check::process::eventually;
use synod_kit::Process;
use synod_rig::servers::etcd_flags;

use super::commands::{Shell, refused};

/// A line of `member list`.
#[derive(Debug)]
struct Member {
    id: String,
    name: String,
    peer_url: String,
    client_url: String,
    is_learner: bool,
}

pub(super) fn move_leader(shell: &mut Shell<'_>) -> Result<()> {
    for _ in 0..3 {
        let leader = shell.cluster.leader()?;
        let target = (leader + 1) % 3;
        shell.etcdctl(leader, &format!("move-leader {}", id_of(shell, target)?))?;
        ensure!(shell.cluster.leader()? == target, "node {target} hasn't become the leader");
    }
    refused(shell.etcdctl(shell.cluster.leader()?, "move-leader abcdef"), "bad leader transferee")
}

pub(super) fn promote(shell: &mut Shell<'_>) -> Result<()> {
    refused(shell.etcdctl(0, &format!("member promote {}", id_of(shell, 1)?)), "can only promote a learner")?;
    let _learner = start_learner(shell)?;
    let find = || list(shell, 0)?.into_iter().find(|it| it.name == "learner").context("it isn't listed");
    let learner = eventually("the learner", find)?;
    ensure!(learner.is_learner, "{learner:?} votes already");
    let to_learner = format!("move-leader {}", learner.id);
    refused(shell.etcdctl(shell.cluster.leader()?, &to_learner), "bad leader transferee")?;
    // etcd refuses changes until its members have been connected for 5 s.
    eventually("the promotion", || shell.etcdctl(0, &format!("member promote {}", learner.id)))?;
    ensure!(!find()?.is_learner, "it is still a learner");
    eventually("the removal", || shell.etcdctl(0, &format!("member remove {}", learner.id)))?;
    expect_members(shell, 0, 3)
}

pub(super) fn remove(shell: &mut Shell<'_>) -> Result<()> {
    let leader = shell.cluster.leader()?;
    let (alive, dead) = ((leader + 1) % 3, (leader + 2) % 3);
    let (remove_alive, remove_dead) =
        (format!("member remove {}", id_of(shell, alive)?), format!("member remove {}", id_of(shell, dead)?));
    refused(shell.etcdctl(alive, "member remove abcdef"), "member not found")?;
    shell.cluster.kill(dead)?;
    let reason = if shell.run.options.real_etcd { "unhealthy cluster" } else { "quorum" };
    refused(shell.etcdctl(leader, &remove_alive), reason)?;
    expect_members(shell, leader, 3)?;
    eventually("the removal of the dead member", || shell.etcdctl(alive, &remove_dead))?;
    expect_members(shell, alive, 2)?;
    shell.etcdctl(alive, "put after removal").map(drop)
}

/// synod-etcd joins by itself. etcd must be announced first.
fn start_learner(shell: &Shell<'_>) -> Result<Process> {
    let [client, peer] = synod_kit::ports::reserve_many()?.map(|address| format!("http://{address}"));
    let members = String::from_iter(list(shell, 0)?.iter().map(|it| format!("{}={},", it.name, it.peer_url)));
    if shell.run.options.real_etcd {
        let add = format!("member add learner --learner --peer-urls={peer}");
        eventually("a new member", || shell.etcdctl(0, &add))?;
    }
    let mut command = program(&Spec::new(shell.run.server()?, 1), Ipv4Addr::LOCALHOST.into())?;
    command.env("SYNOD_VOTES", "false").current_dir(&shell.run.directory);
    command.args(etcd_flags("learner", &client, &peer, &format!("{members}learner={peer}")));
    command.arg("--initial-cluster-state=existing");
    shell.job("learner", &mut command)
}

fn expect_members(shell: &Shell<'_>, node: usize, count: usize) -> Result<()> {
    let members = list(shell, node)?;
    ensure!(members.len() == count && members.iter().all(|it| !it.is_learner), "the members are {members:?}");
    Ok(())
}

fn id_of(shell: &Shell<'_>, node: usize) -> Result<String> {
    let url = shell.cluster.url(node)?;
    let member = list(shell, node)?.into_iter().find(|it| it.client_url == url);
    Ok(member.with_context(|| format!("no member has {url}"))?.id)
}

fn list(shell: &Shell<'_>, node: usize) -> Result<Vec<Member>> {
    let parse = |line: &str| {
        let fields = <[String; 6]>::try_from(Vec::from_iter(line.split(", ").map(str::to_owned)));
        let [id, _, name, peer_url, client_url, is_learner] =
            fields.ok().with_context(|| format!("{line:?} is no member"))?;
        Ok(Member { id, name, peer_url, client_url, is_learner: is_learner.parse()? })
    };
    shell.etcdctl(node, "member list")?.lines().map(parse).collect()
}
