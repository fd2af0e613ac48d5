use synod::transport::ids::Term;
use synod::transport::log::Entry;
use synod::transport::store::HardState;
use tempfile::TempDir;

use super::*;

fn unpack() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compat/fixtures/v1/single.tar.gz");
    let mut tar = std::process::Command::new("tar");
    tar.args(["-xzf", archive, "--strip-components=2", "-C"]).arg(folder.path());
    assert!(tar.status().unwrap().success());
    folder
}

fn node(data: &Path) -> StaticNode<'_> {
    let identity = NodeIdentity { cluster: ClusterId(0x5eed), id: NodeId::new(1) };
    StaticNode::new(data, identity, [(identity.id, "127.0.0.1:1".parse().unwrap())]).unwrap()
}

fn crash_after(steps: usize, node: &StaticNode<'_>) {
    let mut migration = Migration::open(node).unwrap();
    STEPS.iter().take(steps).for_each(|step| step(&mut migration).unwrap());
}

fn log(data: &Path, name: &str) -> (Option<HardState>, Vec<Entry>) {
    let (log, mut entries) = (open_log(data, name).unwrap(), Vec::new());
    log.read(LogIndex::new(1), log.last().index, usize::MAX, &mut entries).unwrap();
    (log.summary().hard_state, entries)
}

/// Version 1 starts if its counter has eight bytes.
fn old_server_starts(data: &Path) -> bool {
    FileStateStore::open(data.join("state")).unwrap().get(COUNTER).unwrap().unwrap().len() == 8
}

fn append(data: &Path, payload: bytes::Bytes) -> Position {
    let log = open_log(data, LOG).unwrap();
    let (position, ticket) = log.append(log.last().term.max(Term::new(1)), payload).unwrap();
    log.sync(ticket).unwrap();
    position
}

#[test]
fn a_crash_after_any_step_changes_nothing_in_the_result() {
    let stored = |data: &Path| {
        let snapshot = FileSnapshotStore::open(data.join("snapshot"), 0).unwrap().newest().unwrap();
        let folder = DataDirectory::open(data).unwrap();
        (log(data, LOG), snapshot, folder.identity(), folder.store(), folder.incarnation())
    };
    let folder = unpack();
    let original = log(folder.path(), LOG);
    node(folder.path()).prepare().unwrap();
    let expected = stored(folder.path());
    assert_eq!(expected.0.0, original.0, "the vote is kept");

    for steps in 1..=STEPS.len() {
        let folder = unpack();
        let data = folder.path();
        crash_after(steps, &node(data));
        assert!(!old_server_starts(data) || log(data, LOG) == original, "{steps}");
        assert_eq!(check_current(data).is_ok(), steps == STEPS.len());
        node(data).prepare().unwrap();
        assert_eq!(stored(data), expected, "{steps}");
        assert_eq!(log(data, OLD_LOG), original, "{steps}");
        assert!(!old_server_starts(data));
    }
}

#[test]
fn what_the_old_server_writes_after_a_crash_is_migrated_too() {
    let folder = unpack();
    crash_after(2, &node(folder.path()));
    assert!(old_server_starts(folder.path()));
    let last = append(folder.path(), Command::Open.encode());
    node(folder.path()).prepare().unwrap();
    assert_eq!(open_log(folder.path(), LOG).unwrap().last(), last);
}

#[test]
fn an_unreadable_entry_is_named_and_the_old_server_still_starts() {
    let folder = unpack();
    let last = append(folder.path(), vec![2, 0].into());
    let error = format!("{:#}", node(folder.path()).prepare().unwrap_err());
    assert!(error.contains(&format!("entry {}", last.index)), "{error}");
    assert!(old_server_starts(folder.path()));
}

#[test]
fn directories_of_the_user_are_not_replaced() {
    for name in [NEW_LOG, OLD_LOG] {
        let folder = unpack();
        fs::create_dir(folder.path().join(name)).unwrap();
        let error = format!("{:#}", node(folder.path()).prepare().unwrap_err());
        assert!(error.contains("is in the way"), "{error}");
        assert!(old_server_starts(folder.path()));
    }
}

#[test]
fn a_log_that_is_a_link_or_holds_other_files_is_not_moved() {
    let (linked, shared) = (unpack(), unpack());
    fs::rename(linked.path().join(LOG), linked.path().join("other disk")).unwrap();
    std::os::unix::fs::symlink("other disk", linked.path().join(LOG)).unwrap();
    fs::write(shared.path().join("log/app.log"), "mine").unwrap();
    for (folder, cause) in [(linked, "is a link"), (shared, "app.log is in the way")] {
        let error = format!("{:#}", node(folder.path()).prepare().unwrap_err());
        assert!(error.contains(cause), "{error}");
        assert!(old_server_starts(folder.path()));
    }
}

#[test]
fn the_highest_request_id_does_not_block_the_migration() {
    let folder = unpack();
    let request = Some(command::RequestId { client: 1, number: u64::MAX });
    let change = command::Change { request, expect: Default::default(), key: "k".into(), value: None };
    let last = append(folder.path(), Command::Change(change).encode());
    node(folder.path()).prepare().unwrap();
    assert_eq!(open_log(folder.path(), LOG).unwrap().last(), last);
}
