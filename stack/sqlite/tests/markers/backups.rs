//! Backups, restores and recoveries.

use std::fs;

use synod::Protocol;

use super::damage::{Harm, with_old_copies};
use super::files::copy;
use super::site::{Case, PATIENCE, Site, bytes};
use crate::groups::until;

in_each_case!(
    a_backup_rolls_a_cluster_back,
    a_survivor_is_recovered_with_its_marker_and_its_log,
    a_recovery_without_the_database_serves_no_empty_state,
    a_recovery_keeps_an_old_or_corrupt_database,
);

/// Node 0 has the first state of a new cluster. It restarts before and after its first marker, and others join.
async fn continues_with(site: &mut Site, digest: &str) {
    for _ in 0..2 {
        site.start_alone().await;
        assert_eq!(site.digest().await, digest);
        site.purge().await;
        site.stop(0).await;
    }
    site.start(0).await;
    for at in 1..3 {
        fs::remove_dir_all(site.data(at)).unwrap();
        site.start(at).await;
    }
    site.agree().await;
    site.insert(1).await;
    site.purge().await;
    site.has_only_markers().await;
    site.stop_all().await;
    site.start_together(&[0, 1, 2]).await;
    site.agree().await;
}

/// From lni/dragonboat#79.
async fn a_backup_rolls_a_cluster_back(case: Case) {
    let mut site = Site::new(case).filled(3).await;
    let (digest, backup) = (site.digest().await, site.root.join("backup"));
    site.admin().backup(&backup).await.unwrap();
    site.insert(1).await;
    site.purge().await;
    site.stop_all().await;
    fs::remove_dir_all(site.data(0)).unwrap();
    synod::backup::restore(&backup, site.data(0), |_, _| ()).unwrap();
    continues_with(&mut site, &digest).await;
}

async fn a_survivor_is_recovered_with_its_marker_and_its_log(case: Case) {
    let mut site = Site::new(case).filled(3).await;
    site.insert(1).await;
    site.agree().await;
    let digest = site.digest().await;
    site.stop_all().await;
    site.builder(0).recover().await.unwrap();
    continues_with(&mut site, &digest).await;
}

async fn a_recovery_without_the_database_serves_no_empty_state(case: Case) {
    let mut site = Site::new(case).filled(3).await;
    let (digest, backup) = (site.digest().await, site.root.join("backup"));
    site.admin().backup(&backup).await.unwrap();
    site.stop_all().await;
    let (directory, intact) = (site.database(0).unwrap(), site.root.join("intact"));
    copy(&directory, &intact);
    Harm::Missing.inflict(&site, 0);
    let recovered = site.builder(0).recover().await;
    if let Some(name) = case.group {
        recovered.unwrap();
        site.start_alone().await;
        let groups = site.node(0).groups().with_timeout(PATIENCE);
        until(async || groups.get(name).await.unwrap().replicas.is_empty()).await;
        groups.restore(name, &backup, |_, _| ()).await.unwrap();
        site.stop(0).await;
    } else {
        let refusal = recovered.unwrap_err().to_string();
        assert!(refusal.contains("missing or an old copy"), "{refusal}");
        fs::remove_dir_all(&directory).unwrap();
        copy(&intact, &directory);
        site.builder(0).recover().await.unwrap();
    }
    continues_with(&mut site, &digest).await;
}

async fn a_recovery_keeps_an_old_or_corrupt_database(case: Case) {
    for harm in [Harm::Old, Harm::Header, Harm::Page("t")] {
        let mut site = with_old_copies(case, 1).await;
        site.stop(0).await;
        harm.inflict(&site, 0);
        let mut outcome = site.builder(0).recover().await.map(drop);
        if outcome.is_ok() {
            outcome = site.try_start(0).await;
        }
        match (outcome, case.group) {
            (Ok(()), Some(name)) => {
                site.node(0).groups().with_timeout(PATIENCE).delete(name).await.unwrap();
                until(async || site.database(0).is_none()).await;
                assert!(bytes(&site.data(0).join("damaged/1/replica-state")) > 1_000_000);
            }
            (outcome, group) => {
                assert_eq!(group, None, "{outcome:?}");
                let refusal = outcome.unwrap_err().to_string();
                assert!(refusal.contains("restore a backup"), "{harm:?}: {refusal}");
                assert!(bytes(&site.database(0).unwrap()) > 1_000_000);
            }
        }
    }
}

/// A cluster of five whose group is left with its replica on node 0. Also returns the rows.
async fn with_a_lost_group(protocol: Protocol) -> (Site, String) {
    let mut site = Site::new(Case { protocol, group: Some("other") }).filled(3).await;
    // From a full snapshot, a survivor could rebuild its database.
    site.has_only_markers().await;
    site.insert(1).await;
    site.agree().await;
    let digest = site.digest().await;
    for at in 3..5 {
        site.start(at).await;
    }
    until(async || site.admin().redundancy().await.unwrap().at_risk.is_empty()).await;
    let holders = Vec::from_iter((0..5).filter(|at| site.database(*at).is_some()));
    assert_eq!(holders, [0, 1, 2]);
    let lost = [1, 2].map(|at| site.id(at));
    for at in [1, 2] {
        site.stop(at).await;
    }
    for id in lost {
        until(async || site.admin().forced().remove(id).await.is_ok()).await;
    }
    (site, digest)
}

#[synod_slow::slow]
#[tokio::test]
async fn a_group_is_recovered_from_its_marker_and_its_log() {
    for protocol in [Protocol::Raft, Protocol::Paxos] {
        let (mut site, digest) = with_a_lost_group(protocol).await;
        site.node(0).groups().with_timeout(PATIENCE).recover("other").await.unwrap();
        assert_eq!(site.digest().await, digest);
        site.agree().await;
        site.insert(1).await;
        site.purge().await;
        site.has_only_markers().await;
        site.stop(0).await;
        site.start(0).await;
        site.agree().await;
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_group_whose_survivor_has_lost_its_database_is_recovered_only_once_that_is_back() {
    let (mut site, digest) = with_a_lost_group(Protocol::Raft).await;
    let (directory, intact) = (site.database(0).unwrap(), site.root.join("intact"));
    site.stop(0).await;
    fs::rename(&directory, &intact).unwrap();
    site.start(0).await;
    let groups = site.hosts.remote(5).groups().with_timeout(PATIENCE);
    // The leader may not have noticed yet that the survivor has restarted.
    let recover = async || {
        let attempt = async || match groups.recover("other").await {
            Err(error) if error.to_string().contains("and is down") => Err(error.into()),
            outcome => Ok(outcome),
        };
        synod_kit::eventually_async("an answer about the survivor", attempt).await.unwrap()
    };
    let outcome = recover().await;
    let holders = Vec::from_iter((0..5).filter(|at| site.database(*at).is_some()));
    assert!(outcome.is_err(), "the survivor has a {:?}, and {holders:?} have a database", site.stored(0));
    site.stop(0).await;
    fs::remove_dir_all(&directory).unwrap();
    fs::rename(&intact, &directory).unwrap();
    site.start(0).await;
    recover().await.unwrap();
    assert_eq!(site.digest().await, digest);
}
