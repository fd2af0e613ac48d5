//! Several commands at once on one node.

use synod_transport::machine::Refusal;

use super::*;

fn submit(cluster: &mut Cluster, command: Command<Configuration>) {
    cluster.step(0, Input::Command { tag: Tag::ZERO, command });
}

#[test]
fn concurrent_reads_of_a_register_share_the_next_round() {
    let mut cluster = Cluster::new();
    cluster.run(0, Change::Write(Some("old".into())));
    (0..20).for_each(|_| submit(&mut cluster, Command::get("k")));
    let looks = cluster.deliver().into_iter().filter(|kind| *kind == Kind::Look).count();
    assert_eq!((looks, &cluster.answers), (6, &vec![done("old"); 20]));
}

#[test]
fn a_read_that_waits_sees_a_write_that_ended_after_the_running_round_had_looked() {
    let mut cluster = Cluster::new();
    cluster.run(0, Change::Write(Some("old".into())));
    submit(&mut cluster, Command::get("k"));
    // The answers to the first read stay on their way.
    let looks = core::mem::take(&mut cluster.queue);
    for (from, to, message) in looks {
        let cell = cluster.cells[to][&K].clone();
        cluster.step(to, Input::Message { from: NodeId::new(from), message, bytes: 0, cell: Some(&cell) });
    }
    let late = core::mem::take(&mut cluster.queue);
    assert_eq!(cluster.run(1, Change::Write(Some("new".into()))).0, done("new"));
    submit(&mut cluster, Command::get("k"));
    cluster.queue.extend(late);
    cluster.deliver();
    assert_eq!(cluster.answers, [done("old"), done("new")]);
}

#[test]
fn writes_and_reads_of_one_register_take_turns() {
    let mut cluster = Cluster::new();
    let swap = Command::compare_and_set("k", Some("a".into()), "b");
    [Command::put("k", "a"), Command::get("k"), swap, Command::get("k"), Command::delete("k")]
        .into_iter()
        .for_each(|command| submit(&mut cluster, command));
    cluster.deliver();
    let deleted = News::Done { value: None, changed: true };
    assert_eq!(cluster.answers, [done("a"), done("a"), done("a"), done("b"), deleted]);
}

#[test]
fn without_a_quorum_every_waiting_command_ends_after_two_seconds() {
    let mut cluster = Cluster::new();
    (0..10).for_each(|_| submit(&mut cluster, Command::put("k", "a")));
    let mut out = Effects::default();
    cluster.nodes[0].step(Instant::from_millis(2000), Input::Wake, &mut out).unwrap();
    let is_busy = |it: &&Event<News>| matches!(it, Event::Refused { reason: Refusal::Busy, .. });
    assert_eq!(out.events.iter().filter(is_busy).count(), 9);
}

#[synod_slow::slow]
#[test]
fn most_writes_skip_the_first_phase_if_there_are_more_keys_than_a_node_remembers() {
    let mut cluster = Cluster::new();
    let mut prepared = || {
        let has_prepared = |key: &u32| {
            submit(&mut cluster, Command::put(format!("{key:04}"), "value"));
            cluster.deliver().contains(&Kind::Prepare)
        };
        (0..5000).filter(has_prepared).count()
    };
    assert_eq!(prepared(), 5000);
    assert!(prepared() < 1000);
}
