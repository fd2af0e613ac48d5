//! What is refused, and that refusals and inspections change no data.

use std::fs;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use synod::backup::{BackupError, Inspection, inspect};
use synod::transport::store::snapshot::crc32c;
use synod::{MemoryStorage, Start, StartError};
use tempfile::TempDir;

use super::{Texts, builder, inspect_directory, restore, start, texts, tree};

async fn small_backup() -> (TempDir, PathBuf) {
    let (data, node) =
        (tempfile::tempdir().unwrap(), start(MemoryStorage::default(), Start::Bootstrap).await);
    let file = data.path().join("backup");
    node.call(&"a text".to_owned()).await.unwrap();
    let info = node.admin().backup(&file).await.unwrap();
    assert_eq!(inspect(&file, |_, _| ()).unwrap(), Inspection::Backup(info));
    (data, file)
}

fn refused(data: &Path, bytes: &[u8]) -> BackupError {
    let (file, directory) = (data.join("changed"), data.join("new"));
    fs::write(&file, bytes).unwrap();
    let error = restore(&file, &directory).unwrap_err();
    // Only the mark is left that keeps a node from starting there.
    assert!(directory.join("identity/restoring.state").exists(), "{error}");
    assert_eq!(directory.read_dir().unwrap().count(), 1, "{error}");
    assert!(
        matches!(error, BackupError::Clock)
            || inspect(&file, |_, _| ()).unwrap_err().to_string() == error.to_string()
    );
    error
}

#[synod_slow::slow]
#[tokio::test]
async fn every_truncation_and_every_flipped_bit_is_refused() {
    let (data, file) = small_backup().await;
    let bytes = fs::read(file).unwrap();
    for len in 0..bytes.len() {
        let error = refused(data.path(), &bytes[..len]).to_string();
        assert!(error.contains(if len < 8 { "not a Synod backup" } else { "truncated" }), "{error}");
    }
    for bit in 0..bytes.len() * 8 {
        let mut changed = bytes.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        refused(data.path(), &changed);
    }
    assert!(refused(data.path(), &[bytes, vec![0]].concat()).to_string().contains("too long"));
}

#[tokio::test]
async fn foreign_files_newer_versions_and_backups_from_the_future_are_refused() {
    let (data, file) = small_backup().await;
    let mut bytes = fs::read(file).unwrap();
    assert!(matches!(refused(data.path(), &[b'x'; 200]), BackupError::NotABackup(_)));
    assert!(matches!(restore(data.path(), &data.path().join("new")), Err(BackupError::NotABackup(_))));
    assert!(matches!(refused(data.path(), &[&bytes[..8], &[4, 0, 0, 0]].concat()), BackupError::Newer(_, 4)));
    bytes[54] += 1;
    let checksum = crc32c(0, &bytes[16..68]);
    bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
    assert!(matches!(refused(data.path(), &bytes), BackupError::Clock));
}

#[tokio::test]
async fn a_backup_is_private_and_replaces_nothing() {
    let (data, file) = small_backup().await;
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let admin = start(MemoryStorage::default(), Start::Bootstrap).await;
    let (before, late) = (tree(data.path()), data.path().join("late"));
    assert_eq!(before.len(), 1, "no temporary file is left");
    assert!(matches!(admin.admin().backup(&file).await, Err(BackupError::Exists(_))));
    assert!(matches!(admin.admin().backup(data.path().join("no/such")).await, Err(BackupError::Io(..))));
    assert_eq!(tree(data.path()), before);
    let raced = admin.admin().backup_with_progress(&late, |_, _| fs::write(&late, "mine").unwrap()).await;
    assert!(matches!(raced, Err(BackupError::Exists(_))));
    assert_eq!((fs::read_to_string(&late).unwrap().as_str(), tree(data.path()).len()), ("mine", 2));
}

#[tokio::test]
async fn only_an_empty_directory_takes_a_restore() {
    let (data, file) = small_backup().await;
    let path = |name: &str| data.path().join(name);
    fs::create_dir_all(path("volume/lost+found")).unwrap();
    restore(&file, &path("volume")).unwrap();
    fs::create_dir_all(path("mine/identity")).unwrap();
    fs::write(path("mine/identity/passport"), "").unwrap();
    start(path("used"), Start::Bootstrap).await.stop().await;
    let before = tree(data.path());
    for directory in [path("volume"), path("mine"), path("used"), data.path().to_owned()] {
        assert!(matches!(restore(&file, &directory), Err(BackupError::NotEmpty(_))));
    }
    assert!(matches!(restore(&file, &file), Err(BackupError::Io(..))));
    let mut after = tree(data.path());
    after.retain(|path, found| before.get(path) != Some(found));
    let marks = ["mine/synod-restore-failed", "synod-restore-failed"];
    assert_eq!(Vec::from_iter(after.into_keys().filter(|it| *it != path("mine"))), marks.map(path));
    assert!(before.keys().all(|it| it.exists()));
}

#[tokio::test]
async fn no_empty_cluster_starts_next_to_the_files_that_have_prevented_a_restore() {
    let (data, file) = small_backup().await;
    for is_repeated in [true, false] {
        let directory = data.path().join(is_repeated.to_string());
        let old = directory.join("old");
        restore(&file, &old).unwrap();
        assert!(matches!(restore(&file, &directory), Err(BackupError::NotEmpty(_))));
        let started = builder(&directory, Texts::default()).start(Start::Bootstrap).await;
        assert!(matches!(started, Err(StartError::RestoreUnfinished)));
        if is_repeated {
            fs::remove_dir_all(old).unwrap();
            restore(&file, &directory).unwrap();
        } else {
            for entry in old.read_dir().unwrap().map(Result::unwrap) {
                fs::rename(entry.path(), directory.join(entry.file_name())).unwrap();
            }
        }
        assert_eq!(texts(&start(&directory, Start::Existing).await).await.len(), 1);
        assert!(!directory.join("synod-restore-failed").exists());
    }

    let directory = data.path().join("given up");
    restore(&file, &directory.join("old")).unwrap();
    restore(&file, &directory).unwrap_err();
    fs::remove_file(directory.join("synod-restore-failed")).unwrap();
    assert_eq!(texts(&start(&directory, Start::Bootstrap).await).await.len(), 0);
}

#[tokio::test]
async fn no_empty_cluster_follows_a_restore_beside_a_waiting_node() {
    let (data, file) = small_backup().await;
    let directory = data.path().join("node");
    let waiting = synod::DataDirectory::open(&directory).unwrap();
    assert!(matches!(restore(&file, &directory), Err(BackupError::InUse(_))));
    drop(waiting);
    let started = builder(&directory, Texts::default()).start(Start::Bootstrap).await;
    assert!(matches!(started, Err(StartError::RestoreUnfinished)), "{started:?}");
    restore(&file, &directory).unwrap();
    assert_eq!(texts(&start(&directory, Start::Existing).await).await.len(), 1);
}

#[tokio::test]
async fn inspecting_a_directory_finds_damage_and_changes_nothing() {
    let data = tempfile::tempdir().unwrap();
    let directory = data.path().join("node");
    let node = start(&directory, Start::Bootstrap).await;
    node.call(&"in the snapshot".to_owned()).await.unwrap();
    let snapshot = node.handle().snapshot().await.unwrap();
    let last = node.call(&"in the log".to_owned()).await.unwrap().1;
    assert!(matches!(inspect(&directory, |_, _| ()), Err(BackupError::InUse(_))));
    assert!(matches!(inspect(data.path(), |_, _| ()), Err(BackupError::NotADataDirectory(_))));
    assert!(matches!(inspect(data.path().join("none"), |_, _| ()), Err(BackupError::Io(..))));
    node.stop().await;

    let segment =
        tree(&directory).into_keys().find(|it| it.extension().is_some_and(|it| it == "wal")).unwrap();
    let open = |path: &Path| fs::File::options().read(true).write(true).open(path).unwrap();
    open(&segment).write_all_at(b"torn", 8192).unwrap();
    let before = tree(&directory);
    let info = inspect_directory(&directory);
    assert_eq!((tree(&directory), &inspect_directory(&directory)), (before, &info));
    assert_eq!((info.problems.len(), info.incarnation.get(), info.identity.unwrap().id.get()), (0, 1, 1));
    assert_eq!((info.snapshot, info.last.unwrap().index.get()), (Some((snapshot.at, snapshot.len)), last));
    assert_eq!(Vec::from_iter(info.members.unwrap().iter().map(|(_, it)| it.address)), [node.address()]);
    assert!(info.torn_bytes > 0);

    for (file, offset) in [
        (segment, 200),
        (directory.join("snapshot/snapshot"), 60),
        (directory.join("identity/node.state"), 20),
    ] {
        let mut byte = [0];
        open(&file).read_exact_at(&mut byte, offset).unwrap();
        open(&file).write_all_at(&[byte[0] ^ 1], offset).unwrap();
        let problems = inspect_directory(&directory).problems;
        assert!(
            problems.len() == 1 && problems[0].contains(file.file_name().unwrap().to_str().unwrap()),
            "{problems:?}"
        );
        open(&file).write_all_at(&byte, offset).unwrap();
    }
    for (part, error) in [
        ("log", StartError::Lost(synod::Loss::Log)),
        ("snapshot", StartError::Lost(synod::Loss::Snapshot)),
        ("identity", StartError::Lost(synod::Loss::Identity)),
    ] {
        fs::rename(directory.join(part), data.path().join(part)).unwrap();
        assert_eq!(inspect_directory(&directory).problems, [error.to_string()]);
        fs::rename(data.path().join(part), directory.join(part)).unwrap();
    }
}
