//! Checks a finished history.
//!
//! Every answer names its revision, so no search for a linearization is needed. The reference watcher's events propose one. It is valid if
//! each revision is the effect of exactly one request, each answer is right at its revision, and no request takes effect before a revision
//! that some client had seen when the request was sent. All other watchers are then compared with it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail, ensure};

use super::journal::{Journal, Outcome, Read, Session, Step, TTL_SECONDS};
use super::model::Model;

pub(super) fn check(journal: &mut Journal) {
    let model = Model::new(&journal.reference);
    let reads = |is_current: bool| journal.reads.iter().filter(move |it| (it.requested == 0) == is_current);
    let mut results = vec![
        ("linearizability", check_writes(journal, &model)),
        ("linearizability", reads(true).try_for_each(|read| check_read(read, &model))),
        ("old revisions", reads(false).try_for_each(|read| check_read(read, &model))),
        ("leases", check_leases(journal)),
    ];
    for session @ Session { node, keys, start, .. } in &journal.sessions {
        let context = || format!("a watch of {keys:?} from revision {start} on node {node}");
        results.push(("events", check_events(session, &model).map_err(|it| it.context(context()))));
        results.push(("progress", check_progress(session, journal).map_err(|it| it.context(context()))));
    }
    for (property, result) in results {
        if let Err(error) = result {
            journal.violate(property, format!("{error:#}"));
        }
    }
}

fn check_writes(journal: &Journal, model: &Model<'_>) -> Result<()> {
    let (mut acknowledged, mut unknown) = (BTreeMap::new(), Vec::new());
    for write in &journal.writes {
        match write.outcome {
            Outcome::Changed(revision) => {
                ensure!(revision > write.floor, "{write:?} has a revision that existed before it was sent");
                ensure!(
                    acknowledged.insert(revision, write).is_none(),
                    "two writes have revision {revision}"
                );
            }
            Outcome::Unchanged(revision) => {
                ensure!(revision >= write.floor, "{write:?} has seen a stale state");
                ensure!(model.effect(write, revision).is_empty(), "{write:?} should have changed a key");
            }
            Outcome::Unknown => unknown.push(write),
        }
    }
    for (before, changes) in (1..).zip(model.changes.chunk_by(|a, b| a.mod_revision == b.mod_revision)) {
        let revision = before + 1;
        ensure!(
            changes.iter().all(|kv| kv.mod_revision == revision),
            "revision {before} precedes {changes:?}"
        );
        if let Some(write) = acknowledged.remove(&revision) {
            ensure!(model.effect(write, before) == changes, "{write:?} can't have made {changes:?}");
        } else if let Some(index) =
            unknown.iter().position(|it| it.floor <= before && model.effect(it, before) == changes)
        {
            unknown.swap_remove(index);
        } else {
            let is_expiry = matches!(changes, [kv] if kv.version == 0 && model.get(&kv.key, before).is_some_and(|it| it.lease != 0));
            ensure!(is_expiry, "no request has made {changes:?}");
        }
    }
    ensure!(acknowledged.is_empty(), "acknowledged writes are lost: {acknowledged:?}");
    Ok(())
}

fn check_read(read: &Read, model: &Model<'_>) -> Result<()> {
    ensure!(read.header >= read.floor, "a read is stale: {read:?}");
    let expected = model.range(&read.keys, if read.requested == 0 { read.header } else { read.requested });
    if let Some(missing) = expected.iter().find(|kv| !read.found.contains(kv)) {
        bail!("{missing:?} is missing in {read:?}");
    }
    ensure!(read.found.iter().eq(expected), "there are too many keys, or they are out of order, in {read:?}");
    Ok(())
}

fn check_leases(journal: &Journal) -> Result<()> {
    for (key, lease) in &journal.leases {
        let lasted =
            lease.ended.map_or(Duration::MAX, |ended| ended.saturating_duration_since(lease.renewed));
        ensure!(
            lasted.as_secs() >= TTL_SECONDS.unsigned_abs(),
            "{key:?} has ended {lasted:?} after a renewal"
        );
    }
    Ok(())
}

/// A watcher gets a prefix of its events, in whole revisions, and a progress response only when it has all events up to that revision.
fn check_events(session: &Session, model: &Model<'_>) -> Result<()> {
    let mut expected = model.since(session.start).filter(|kv| session.keys.contains(&kv.key)).peekable();
    for step in &session.steps {
        let complete = match step {
            Step::Events { events, compacting } => {
                let mut last = 0;
                for event in events {
                    let (kv, wanted) = (event.kv.as_ref(), expected.next());
                    let Some(wanted) = wanted.filter(|_| kv == wanted) else {
                        bail!("got {kv:?} instead of {wanted:?}")
                    };
                    last = wanted.mod_revision;
                    ensure!((event.kind == 1) == (wanted.version == 0), "{event:?} has the wrong type");
                    let is_discarded = event.prev_kv.is_none() && last <= *compacting;
                    let previous = model.get(&wanted.key, last - 1);
                    ensure!(
                        is_discarded || event.prev_kv.as_ref() == previous,
                        "{event:?} follows {previous:?}"
                    );
                }
                last
            }
            Step::Progress(revision) => *revision,
            Step::Compacted(_) => 0,
        };
        if let Some(missing) = expected.next_if(|kv| kv.mod_revision <= complete) {
            bail!("revision {complete} was reported without {missing:?}");
        }
    }
    Ok(())
}

/// Needs no reference: no event follows the progress response for its revision, and a cancellation has a reason.
fn check_progress(session: &Session, journal: &Journal) -> Result<()> {
    let (mut next, mut progress) = (session.start, 0);
    for step in &session.steps {
        match step {
            Step::Events { events, .. } => {
                for revision in events.iter().filter_map(|it| it.kv.as_ref()).map(|kv| kv.mod_revision) {
                    ensure!(
                        revision > progress,
                        "progress to {progress} has overtaken an event of {revision}"
                    );
                    next = revision + 1;
                }
            }
            Step::Progress(revision) => (progress, next) = (*revision, next.max(revision + 1)),
            Step::Compacted(revision) => {
                ensure!(
                    journal.compactions.contains(revision),
                    "cancelled, but nobody has compacted {revision}"
                );
                ensure!(next < *revision, "cancelled at {next} by a compaction at {revision}");
            }
        }
    }
    Ok(())
}
