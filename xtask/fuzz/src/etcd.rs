//! A snapshot of etcd.

use std::io::Cursor;

use synod::State as _;
use synod_etcd::Etcd;
use synod_etcd::internal::{HashCheck, read_etcd_snapshot};

use crate::tape::flag_and_rest;

const PAGE: usize = 512;

/// A file is refused, or gives a state that reads back. If the first bit is set, the checksums of the metas are corrected first.
pub fn etcd_snapshot(data: &[u8]) {
    let (fix, mut file) = flag_and_rest(data);
    file.as_chunks_mut::<PAGE>().0.iter_mut().take(if fix { 2 } else { 0 }).for_each(|page| seal(page));
    let Ok(Some(state)) = read_etcd_snapshot(Cursor::new(&file), HashCheck::Never) else { return };
    let (stored, mut copy) = (snapshot(&state), Etcd::default());
    copy.restore(&mut stored.as_slice()).expect("the state reads back");
    assert!(snapshot(&copy) == stored, "the state has changed");
}

fn snapshot(state: &Etcd) -> Vec<u8> {
    let mut bytes = Vec::new();
    state.freeze().unwrap()(&mut bytes).unwrap();
    bytes
}

fn seal(meta: &mut [u8]) {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let checksum = meta[16..72].iter().fold(0xcbf2_9ce4_8422_2325, step);
    meta[72..80].copy_from_slice(&checksum.to_le_bytes());
}

fn header(id: u64, kind: u16, count: usize) -> Vec<u8> {
    [&id.to_le_bytes()[..], &kind.to_le_bytes(), &count.to_le_bytes()[..2], &[0; 4]].concat()
}

fn leaf(id: u64, has_buckets: bool, entries: &[(&[u8], &[u8])]) -> Vec<u8> {
    let (mut page, mut bytes) = (header(id, 2, entries.len()), Vec::new());
    for (at, (key, value)) in entries.iter().enumerate() {
        for field in [has_buckets.into(), 16 * (entries.len() - at) + bytes.len(), key.len(), value.len()] {
            page.extend(&field.to_le_bytes()[..4]);
        }
        bytes.extend([*key, *value].concat());
    }
    [page, bytes].concat()
}

/// A file with small pages: a branch with two leaves of keys, and inline buckets with a lease, a user and a compaction.
pub fn etcd_snapshot_seeds() -> Vec<Vec<u8>> {
    let revision = |main: u64, mark: &[u8]| [&main.to_be_bytes()[..], b"_", &[0; 8], mark].concat();
    let version = |revision: u8| [0x0a, 1, b'k', 0x10, 2, 0x18, revision, 0x20, revision - 1, 0x30, 7];
    let inline = |key: &[u8], value: &[u8]| [vec![0; 16], leaf(0, false, &[(key, value)])].concat();
    let meta = |id| {
        let numbers = [0x2_ed0c_daed, PAGE as u64, 2, 0, u64::MAX, 6, id, 0].map(u64::to_le_bytes).concat();
        let mut page = [header(id, 4, 0), numbers].concat();
        seal(&mut page);
        page
    };
    let buckets: [(&[u8], &[u8]); 4] = [
        (b"authUsers", &inline(b"u", b"\x0a\x01u\x1a\x01r")),
        (b"key", &[3, 0].map(u64::to_le_bytes).concat()),
        (b"lease", &inline(&7_u64.to_be_bytes(), &[0x08, 7, 0x10, 60])),
        (b"meta", &inline(b"finishedCompactRev", &revision(3, b""))),
    ];
    let mut pages = [
        meta(0),
        meta(1),
        leaf(2, true, &buckets),
        [header(3, 1, 2), [0, 4, 0, 5].map(u64::to_le_bytes).concat()].concat(),
        leaf(4, false, &[(&revision(2, b""), &version(2)), (&revision(3, b""), &version(3))]),
        leaf(5, false, &[(&revision(4, b"t"), b"\x0a\x01k")]),
    ];
    pages.iter_mut().for_each(|page| page.resize(PAGE, 0));
    let file = pages.concat();
    assert!(
        matches!(read_etcd_snapshot(Cursor::new(&file), HashCheck::Never), Ok(Some(_))),
        "the seed is valid"
    );
    vec![[vec![1], file].concat()]
}
