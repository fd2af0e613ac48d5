//! What root leaves in the data directory of another user.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown, symlink};
use std::path::Path;

use synod::Start;

use super::{Texts, builder, restore, soon, start, tree};

/// Gives a directory to another user if this process is root's. Returns its owner.
fn give_away(directory: &Path) -> (u32, u32) {
    if owner(directory).0 == 0 {
        chown(directory, Some(10_000), Some(10_001)).unwrap();
    }
    owner(directory)
}

fn owner(path: &Path) -> (u32, u32) {
    path.metadata().map(|it| (it.uid(), it.gid())).unwrap()
}

#[tokio::test]
async fn a_restore_and_a_recovery_leave_files_of_the_directorys_owner() {
    let (own, volume) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (file, user) = (own.path().join("backup"), give_away(volume.path()));
    let node = start(own.path().join("old"), Start::Bootstrap).await;
    soon(node.admin().backup(&file)).await.unwrap();
    node.stop().await;
    let strangers = || Vec::from_iter(tree(volume.path()).into_keys().filter(|path| owner(path) != user));

    let data = volume.path().join("synod/data");
    restore(&file, &data).unwrap();
    assert!(data.join("identity/node.state").exists());
    assert!(strangers().is_empty(), "{:?}", strangers());
    soon(builder(&data, Texts::default()).recover()).await.unwrap();
    assert!(strangers().is_empty(), "{:?}", strangers());
}

#[test]
fn links_and_other_files_in_a_data_directory_keep_their_owner() {
    let (own, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (before, user) = (owner(own.path()), give_away(data.path()));
    let others = [own.path().join("linked"), own.path().join("named twice"), data.path().join("notes")];
    others.iter().for_each(|file| fs::write(file, "").unwrap());
    let kept = data.path().join("damaged");
    fs::create_dir(&kept).unwrap();
    symlink(&others[0], kept.join("file")).unwrap();
    fs::hard_link(&others[1], kept.join("twice")).unwrap();
    symlink(own.path(), data.path().join("replica-state")).unwrap();

    drop(synod::DataDirectory::open(data.path()).unwrap());
    assert_eq!(owner(&kept), user);
    assert_eq!(others.map(|file| owner(&file)), [before; 3]);
    assert_eq!(owner(own.path()), before);
}
