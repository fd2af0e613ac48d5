//! The scripts in `raft/tests/scripts` still produce their recorded output.
//!
//! Each command in a script is followed by `----` and its output, so that people can review what happens.
//! `UPDATE_EXPECT=1 cargo xtask test -p synod-verify scripts` records the output again: read the difference before you
//! commit it. `synod_verify::raft::script` documents the commands.

use std::path::PathBuf;

use synod_verify::raft::script::record;

fn folder() -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../../raft", "tests", "scripts"].iter().collect()
}

fn check(name: &str) {
    let path = folder().join(format!("{name}.txt"));
    let recorded = std::fs::read_to_string(&path).expect("the script");
    let now = record(&recorded).unwrap_or_else(|error| panic!("{name}.txt: {error}"));
    assert_eq!(record(&recorded).unwrap(), now, "two runs differ");
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        std::fs::write(&path, now).expect("a writable folder");
        return;
    }
    let differs = recorded.lines().zip(now.lines()).position(|(a, b)| a != b);
    let shorter = recorded.lines().count().min(now.lines().count());
    let at = differs.unwrap_or(shorter);
    let line = |text: &str| text.lines().nth(at).unwrap_or("(end)").to_owned();
    assert!(
        recorded == now,
        "{name}.txt, line {}:\n recorded {}\n now      {}\ncomplete output:\n{now}",
        at + 1,
        line(&recorded),
        line(&now)
    );
}

macro_rules! scripts {
    ($($name:ident),* $(,)?) => {
        $(
            #[test]
            fn $name() {
                check(stringify!($name));
            }
        )*

        #[test]
        fn every_script_in_the_folder_has_a_test() {
            let listed = [$(stringify!($name)),*];
            let mut found = 0;
            for file in std::fs::read_dir(folder()).expect("the folder") {
                let path = file.expect("a file").path();
                if path.extension().is_some_and(|it| it == "txt") {
                    let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
                    assert!(listed.contains(&name.as_str()), "{name}.txt has no test");
                    found += 1;
                }
            }
            assert_eq!(found, listed.len());
        }
    };
}

scripts!(
    acknowledgement_waits_for_the_disk,
    change_is_undone,
    commit_before_the_leaders_own_disk,
    crash_between_write_and_sync,
    demoted_leader_hands_over,
    demoted_leader_steps_down,
    deposed_leaders_read,
    election_with_pre_vote,
    figure_8,
    gap_is_refused,
    joint_change_needs_both_majorities,
    later_term_beats_longer_log,
    leader_counts_its_own_entry_when_it_is_durable,
    leader_leaves_the_cluster,
    leader_with_a_stalled_disk_steps_down,
    leader_without_a_majority_steps_down,
    leadership_moves,
    leadership_moves_to_a_live_node,
    learner_that_is_behind_gets_no_vote,
    lease_answers_reads_at_once,
    lease_ends_with_a_transfer,
    lease_ends_without_answers,
    log_repair_skips_terms,
    lost_append_is_sent_again,
    new_leader_changes_nothing_before_its_first_commit,
    new_leader_waits_before_it_reads,
    nobody_votes_during_a_lease,
    node_joins_and_gets_a_vote,
    node_without_a_configuration_does_not_vote,
    one_change_at_a_time,
    one_way_partition,
    paused_leader,
    read_on_a_follower,
    read_outlives_the_other_members,
    read_without_a_leader,
    reads_share_a_round,
    restart_from_a_snapshot,
    returning_node_does_not_disturb,
    single_node_grows,
    small_batches,
    snapshot_brings_the_members,
    snapshot_gets_lost,
    snapshot_instead_of_entries,
    split_vote,
    torn_write,
    transfer_to_a_silent_node_ends,
    transfer_waits_for_the_log,
    two_voters_are_replaced_at_once,
    unsynced_vote_is_not_sent,
    vote_survives_a_crash,
    voter_must_be_demoted_first,
);
