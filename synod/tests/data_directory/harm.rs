//! Every kind of damage, at every kind of position in every kind of file.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use synod_wal::{Change, Content, Options, Record, Wal};

use crate::support::{files, flip};

#[derive(Clone, Copy, Debug)]
pub(crate) enum File {
    FirstSegment,
    MiddleSegment,
    LastSegment,
    Snapshot,
    Record(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Harm {
    /// A negative offset counts from the end.
    Flip(i64),
    /// The same in the last group of a segment. Its mark begins at its end.
    FlipGroup(i64),
    FlipMark,
    /// Zeros from the last group on, as if that had never been written.
    CutAtRecord,
    Halve,
    Empty,
    Remove,
    RemoveFolder,
}

pub(crate) const ALL: [(File, Harm); 29] = [
    (File::FirstSegment, Harm::Flip(3)),
    (File::FirstSegment, Harm::Remove),
    (File::MiddleSegment, Harm::Flip(100)),
    (File::MiddleSegment, Harm::FlipGroup(5)),
    (File::MiddleSegment, Harm::FlipGroup(200)),
    (File::MiddleSegment, Harm::FlipMark),
    (File::MiddleSegment, Harm::CutAtRecord),
    (File::MiddleSegment, Harm::Remove),
    (File::LastSegment, Harm::Flip(30)),
    (File::LastSegment, Harm::FlipGroup(5)),
    (File::LastSegment, Harm::FlipGroup(60)),
    (File::LastSegment, Harm::FlipGroup(-1)),
    (File::LastSegment, Harm::CutAtRecord),
    (File::LastSegment, Harm::Halve),
    (File::LastSegment, Harm::Remove),
    (File::LastSegment, Harm::RemoveFolder),
    (File::Snapshot, Harm::Flip(0)),
    (File::Snapshot, Harm::Flip(25)),
    (File::Snapshot, Harm::Flip(500)),
    (File::Snapshot, Harm::Flip(-1)),
    (File::Snapshot, Harm::Halve),
    (File::Snapshot, Harm::Remove),
    (File::Record("node"), Harm::Flip(0)),
    (File::Record("node"), Harm::Flip(-1)),
    (File::Record("node"), Harm::Empty),
    (File::Record("node"), Harm::Remove),
    (File::Record("format-version"), Harm::Flip(9)),
    (File::Record("charter"), Harm::Flip(13)),
    (File::Record("lineage"), Harm::Halve),
];

/// Damages the directory of a stopped node. Returns the name that an error must contain.
pub(crate) fn inflict(dir: &Path, (file, harm): (File, Harm)) -> PathBuf {
    let segments = files(&dir.join("log"), "wal");
    let path = match file {
        File::FirstSegment => segments[0].clone(),
        File::MiddleSegment => segments[1].clone(),
        File::LastSegment => segments.last().unwrap().clone(),
        File::Snapshot => dir.join("snapshot/snapshot"),
        File::Record(name) => dir.join(format!("identity/{name}.state")),
    };
    let (len, open) =
        (path.metadata().unwrap().len(), || fs::File::options().write(true).open(&path).unwrap());
    let within = |len: u64, at: i64| u64::try_from(at).unwrap_or_else(|_| len - at.unsigned_abs());
    match harm {
        Harm::Flip(at) => flip(&path, within(len, at)),
        Harm::FlipGroup(at) => flip(&path, last_group(&path).offset + within(last_group(&path).len, at)),
        Harm::FlipMark => flip(&path, last_group(&path).offset + last_group(&path).len + 5),
        Harm::CutAtRecord => {
            let from = last_group(&path).offset;
            open().write_all_at(&vec![0; usize::try_from(len - from).unwrap()], from).unwrap();
        }
        Harm::Halve => open().set_len(len / 2).unwrap(),
        Harm::Empty => open().set_len(0).unwrap(),
        Harm::Remove => fs::remove_file(&path).unwrap(),
        Harm::RemoveFolder => {
            fs::remove_dir_all(dir.join("log")).unwrap();
            return "log".into();
        }
    }
    path.strip_prefix(dir).unwrap().into()
}

/// The last one with a long command. The node has applied that, while it may not know whether a later entry is committed.
pub(crate) fn last_group(segment: &Path) -> Record {
    let (number, mut last) = (segment.file_stem().unwrap().to_str().unwrap().parse::<u64>().unwrap(), None);
    let visit = |record: Record| {
        if record.segment == number && matches!(record.content, Content::Group(_)) && record.len > 1000 {
            last = Some(record);
        }
    };
    synod_wal::inspect(segment.parent().unwrap(), visit).unwrap();
    last.unwrap()
}

/// Writes a log again in segments of 4 KiB, with one entry in each group.
pub(crate) fn split_log(dir: &Path) {
    let (log, split, mut entries) = (dir.join("log"), dir.join("split"), Vec::new());
    let options = Options { segment_bytes: 4096, ..Options::default() };
    let (old, new) = (Wal::open(&log, &options).unwrap().0, Wal::open(&split, &options).unwrap().0);
    let summary = old.summary();
    old.read(summary.base.index.next(), summary.last().index, usize::MAX, &mut entries).unwrap();
    let start =
        Change { hard_state: summary.hard_state, purge_through: Some(summary.base), ..Change::default() };
    let appends = entries.into_iter().map(|entry| Change { append: vec![entry], ..Change::default() });
    for change in [start].into_iter().chain(appends) {
        new.sync(new.submit(change).unwrap()).unwrap();
    }
    drop((old, new));
    fs::remove_dir_all(&log).unwrap();
    fs::rename(&split, &log).unwrap();
    assert!(files(&log, "wal").len() >= 3);
}
