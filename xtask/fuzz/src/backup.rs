//! The file of a backup.

use synod::MemoryStorage;
use synod::backup::{BackupError, Inspection, inspect, restore};

use crate::tape::flag_and_rest;

const HEAD: usize = 68;

/// A file is accepted only if its length and checksums are right, and then restores unless it comes from the future. If the first bit is set,
/// those are corrected first.
pub fn backup_file(data: &[u8]) {
    let (fix, bytes) = flag_and_rest(data);
    let bytes = if fix { sealed(&bytes) } else { bytes };
    let file = tempfile::NamedTempFile::new().expect("the temporary folder is writable");
    std::fs::write(&file, &bytes).expect("the temporary folder is writable");
    let progress = |done, total| assert!(done <= total);
    match (inspect(&file, progress), restore(&file, MemoryStorage::default(), progress)) {
        (Ok(Inspection::Backup(info)), restored) => {
            assert!(
                bytes.starts_with(b"synodbak\x01\0\0\0") && bytes == sealed(&bytes),
                "damage was accepted"
            );
            assert_eq!(info.state_bytes, (bytes.len() - HEAD) as u64);
            match restored {
                Ok(restored) => {
                    assert!(restored.next > info.last.index && restored.place.cluster != info.cluster);
                }
                Err(error) => assert!(matches!(error, BackupError::Clock), "{error}"),
            }
        }
        (Err(inspected), Err(restored)) => assert_eq!(inspected.to_string(), restored.to_string()),
        outcomes => panic!("{outcomes:?}"),
    }
}

/// With the right length and checksums.
fn sealed(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    if let Some((head, state)) = bytes.split_at_mut_checked(HEAD) {
        head[56..64].copy_from_slice(&(state.len() as u64).to_le_bytes());
        head[64..].copy_from_slice(&crc32c::crc32c(state).to_le_bytes());
        let checksum = crc32c::crc32c(&head[16..]);
        head[12..16].copy_from_slice(&checksum.to_le_bytes());
    }
    bytes
}

/// Backups of Raft and Paxos, with and without a state.
pub fn backup_file_seeds() -> Vec<Vec<u8>> {
    let seed = |fix: u8, mark: &[u8; 4], state: &[u8]| {
        let numbers = [3, 40, 1_700_000_000_000_000, 0].map(u64::to_le_bytes).concat();
        let file =
            [b"synodbak\x01\0\0\0\0\0\0\0".as_slice(), &[9; 12], mark, &numbers, &[0; 4], state].concat();
        [vec![fix], sealed(&file)].concat()
    };
    vec![seed(0, b"raft", b"a state"), seed(1, b"OXAP", &[7; 200]), seed(1, b"raft", b"")]
}
