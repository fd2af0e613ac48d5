//! Judges a journal. A check that had nothing to look at fails too.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::lost_writes;
use synod_sim::linear::{self, Answer, Kind};

use super::journal::{Journal, Log, Seen};
use crate::torture::control::Engine;

pub(super) struct Check {
    pub(super) name: &'static str,
    /// What it has looked at.
    pub(super) evidence: String,
    pub(super) problems: Vec<String>,
}

impl Check {
    fn new(name: &'static str, count: usize, what: &str, mut problems: Vec<String>) -> Self {
        if count == 0 {
            problems.push("there was nothing to check".to_owned());
        }
        Self { name, evidence: format!("{count} {what}"), problems }
    }
}

pub(super) fn all(journal: &Journal, engine: Engine, has_groups: bool, has_operator: bool) -> Vec<Check> {
    let mut checks = vec![linearizable(journal), nothing_lost(journal)];
    if engine != Engine::Registers {
        checks.extend([locks(journal), watches(journal), ids(journal)]);
    }
    if has_groups {
        let problems = journal.deletion_problems.clone();
        checks.push(Check::new("deletions final", journal.deletions, "groups created and deleted", problems));
    }
    checks.push(Check::new("nodes healthy", journal.recoveries, "times", journal.node_problems.clone()));
    if has_operator {
        let (procedures, problems) = (journal.procedures.values().sum(), journal.operator_problems.clone());
        let groups = format!("groups, after {} recoveries of a group", journal.recovered_groups);
        checks.push(Check::new("procedures finish", procedures, "procedures", problems));
        checks.push(Check::new(
            "no group stuck",
            journal.probed_groups,
            &groups,
            journal.stuck_groups.clone(),
        ));
        checks.push(one_cluster(journal));
    }
    checks
}

fn one_cluster(journal: &Journal) -> Check {
    let mut clusters = Vec::from_iter(&journal.clusters);
    clusters.sort_by_key(|(_, (first, _))| *first);
    let pairs = clusters.iter().zip(clusters.iter().skip(1));
    let overlaps = pairs.filter(|((_, (_, last)), (_, (first, _)))| last >= first);
    let overlaps =
        overlaps.map(|((one, _), (next, _))| format!("{one} was ready after {next} had become ready"));
    let (count, restores) = (clusters.len(), journal.restores.len());
    let surplus =
        (count > restores + 1).then(|| format!("{count} clusters were ready after {restores} restores"));
    let what = format!("clusters seen ready, with {restores} restores");
    Check::new("one ready cluster", count, &what, overlaps.chain(surplus).collect())
}

fn linearizable(journal: &Journal) -> Check {
    let problem = linear::check(&[journal.history.as_slice(), &journal.last_reads].concat()).err();
    let answered = journal.history.iter().filter(|it| it.complete.is_some()).count();
    Check::new("linearizable", answered, "answers", problem.iter().map(ToString::to_string).collect())
}

fn nothing_lost(journal: &Journal) -> Check {
    let ends = journal.last_reads.iter().filter_map(|read| match &read.result {
        Answer::Value(value) => Some((read.key.as_str(), value.as_deref())),
        _ => None,
    });
    let ends = BTreeSet::from_iter(ends);
    let lost = lost_writes(&journal.history, ends.iter().copied());
    let has_written = journal.history.iter().any(|it| it.kind != Kind::Get && it.complete.is_some());
    let problems = lost.iter().map(|write| format!("lost: {write}")).collect();
    Check::new("nothing lost", if has_written { ends.len() } else { 0 }, "keys, read on every node", problems)
}

fn locks(journal: &Journal) -> Check {
    let mut tenures = journal.tenures.clone();
    tenures.sort_by_key(|it| it.from);
    let pairs = tenures.iter().zip(tenures.iter().skip(1));
    let clashes = pairs.filter(|(one, next)| one.until >= next.from || one.token >= next.token);
    let clashes = clashes.map(|(one, next)| format!("{one:?} isn't before {next:?}"));
    let late = journal.guarded.iter().filter(|(token, highest)| token < highest);
    let late = late
        .map(|(token, highest)| format!("a write with token {token} was accepted after one with {highest}"));
    let what = format!("writes in {} tenures, {} fenced off", tenures.len(), journal.fenced);
    Check::new("locks exclusive", journal.guarded.len(), &what, clashes.chain(late).collect())
}

fn watches(journal: &Journal) -> Check {
    let mut problems = Vec::new();
    for (group, log) in &journal.logs {
        let prefix = group.as_ref().map_or_default(|name| format!("{name}: "));
        problems.extend(disorder(log).iter().map(|problem| format!("{prefix}{problem}")));
    }
    let seen = || journal.logs.values().flat_map(|log| &log.watches).flatten();
    let changes = seen().filter(|it| matches!(it, Seen::Change { .. })).count();
    let reads = seen().filter(|it| matches!(it, Seen::State(_))).count();
    Check::new("watches gapless", changes, &format!("changes, after {reads} reads of the state"), problems)
}

fn disorder(log: &Log) -> Vec<String> {
    let mut problems = Vec::new();
    // Writers and watchers must agree on the value of each command, and no value is in two commands.
    let (mut values, mut sequences) = (BTreeMap::new(), BTreeMap::new());
    let mut note = |sequence: u64, value: Option<&String>, problems: &mut Vec<String>| {
        if let Some(other) = values.insert(sequence, value.cloned()).filter(|it| it.as_ref() != value) {
            problems.push(format!("command {sequence} was both {other:?} and {value:?}"));
        }
        if let Some(other) =
            value.and_then(|it| sequences.insert(it.clone(), sequence)).filter(|it| *it != sequence)
        {
            problems.push(format!("{value:?} was executed as command {other} and as command {sequence}"));
        }
    };
    log.numbered.iter().for_each(|(sequence, value)| note(*sequence, Some(value), &mut problems));
    for (watcher, seen) in log.watches.iter().enumerate() {
        let (mut last_index, mut last) = (0, 0);
        for seen in seen {
            match seen {
                Seen::State(sequence) => {
                    if *sequence < last {
                        problems
                            .push(format!("watcher {watcher} read state {sequence} after command {last}"));
                    }
                    last = *sequence;
                }
                Seen::Change { index, sequence, value } => {
                    if *sequence != last + 1 || *index <= last_index {
                        problems.push(format!(
                            "watcher {watcher} saw command {sequence} (entry {index}) after command {last} (entry {last_index})"
                        ));
                    }
                    note(*sequence, value.as_ref(), &mut problems);
                    (last_index, last) = (*index, *sequence);
                }
                Seen::Failure(why) => problems.push(format!("watcher {watcher}: {why}")),
            }
        }
    }
    problems
}

fn ids(journal: &Journal) -> Check {
    let mut makers = BTreeMap::new();
    let repeats = journal.ids.iter().filter_map(|(id, host)| {
        makers.insert(id, host).map(|first| format!("the id {id} was made by {first}, and again by {host}"))
    });
    Check::new("ids unique", journal.ids.len(), "ids", repeats.collect())
}

#[cfg(test)]
mod tests {
    use super::super::journal::Tenure;
    use super::*;
    use crate::torture::host::Host;

    fn change(sequence: u64, value: &str) -> Seen {
        Seen::Change { index: sequence * 2, sequence, value: Some(value.to_owned()) }
    }

    fn log(first: &str, second: &str) -> Log {
        Log {
            numbered: vec![(1, first.into()), (2, second.into())],
            watches: vec![vec![Seen::State(0), change(1, first), change(2, second)]],
        }
    }

    fn good() -> Journal {
        Journal {
            history: linear::parse("0 put k a 1..2\n1 put k b 3..4").unwrap(),
            last_reads: linear::parse("4 get k 5..6 b").unwrap(),
            logs: [(None, log("a", "b")), (Some("group-0".into()), log("x", "y"))].into(),
            deletions: 1,
            tenures: vec![Tenure { token: 1, from: 1, until: 2 }, Tenure { token: 2, from: 4, until: 5 }],
            guarded: vec![(1, 1), (2, 2)],
            ids: vec![(7, Host(1)), (8, Host(2))],
            recoveries: 1,
            procedures: [("restore".into(), 1)].into(),
            restores: vec![3],
            clusters: [("b".into(), (1, 2)), ("a".into(), (4, 5))].into(),
            probed_groups: 1,
            ..Journal::default()
        }
    }

    fn failed(change: impl FnOnce(&mut Journal)) -> Vec<&'static str> {
        let mut journal = good();
        change(&mut journal);
        let checks = all(&journal, Engine::Raft, true, true);
        checks.into_iter().filter(|it| !it.problems.is_empty()).map(|it| it.name).collect()
    }

    #[test]
    fn each_violation_fails_its_own_check() {
        assert_eq!(failed(|_| ()), [""; 0]);
        assert_eq!(
            failed(|it| it.history.extend(linear::parse("2 get k 5..6 a").unwrap())),
            ["linearizable"]
        );
        assert_eq!(
            failed(|it| it.last_reads[0].result = Answer::Value(None)),
            ["linearizable", "nothing lost"]
        );
        assert_eq!(failed(|it| it.tenures[0].until = 4), ["locks exclusive"]);
        assert_eq!(failed(|it| it.tenures[1].token = 1), ["locks exclusive"]);
        assert_eq!(failed(|it| it.guarded.push((1, 2))), ["locks exclusive"]);
        assert_eq!(failed(|it| it.ids.push((7, Host(3)))), ["ids unique"]);
        assert_eq!(failed(|it| it.deletion_problems.push("it is back".into())), ["deletions final"]);
        assert_eq!(failed(|it| it.node_problems.push("db-1 has ended".into())), ["nodes healthy"]);
        assert_eq!(failed(|it| it.operator_problems.push("never ready".into())), ["procedures finish"]);
        assert_eq!(failed(|it| it.stuck_groups.push("group-0".into())), ["no group stuck"]);
        assert_eq!(failed(|it| it.clusters.extend([("b".into(), (1, 6))])), ["one ready cluster"]);
        assert_eq!(failed(|it| it.clusters.extend([("c".into(), (6, 7))])), ["one ready cluster"]);
    }

    #[test]
    fn a_watch_fails_on_gaps_repeats_and_other_values() {
        for last in
            [change(4, "c"), change(2, "b"), change(3, "a"), Seen::State(1), Seen::Failure("stuck".into())]
        {
            assert_eq!(failed(|it| it.log(None).watches[0].push(last)), ["watches gapless"]);
        }
        for group in [None, Some("group-0")] {
            assert_eq!(failed(|it| it.log(group).numbered[1].1 = "c".into()), ["watches gapless"]);
        }
        assert_eq!(failed(|it| it.log(None).watches[0].extend([Seen::State(8), change(9, "c")])), [""; 0]);
    }

    #[test]
    fn an_empty_journal_proves_nothing() {
        assert_eq!(failed(|it| *it = Journal::default()).len(), 10);
    }
}
