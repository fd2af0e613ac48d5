//! The handshake of a connection, and the frames that follow.

use synod_tcp::testing;

use crate::tape::{Tape, flag_and_rest};

/// How many bytes of a handshake are covered by its checksum.
const COVERED: usize = 82;

/// A handshake has one encoding. If the first bit is set, its checksum is corrected first. Magic number and version are
/// not compared, because they are checked before the rest arrives.
pub fn tcp_hello(data: &[u8]) {
    let (fix, mut bytes) = flag_and_rest(data);
    if fix && bytes.len() == COVERED + 4 {
        let sum = crc32c::crc32c(&bytes[..COVERED]);
        bytes[COVERED..].copy_from_slice(&sum.to_le_bytes());
    }
    match testing::hello_again(&bytes) {
        None => assert_ne!(bytes.len(), COVERED + 4),
        Some(Err(_)) => assert!(!fix || bytes[11] != 0, "a valid handshake was rejected"),
        Some(Ok(again)) => {
            assert_eq!(again[10..COVERED], bytes[10..COVERED], "a handshake has two encodings");
        }
    }
}

/// Handshakes for every traffic class, and for an unknown one.
pub fn tcp_hello_seeds() -> Vec<Vec<u8>> {
    let hellos =
        (0..4).flat_map(|class| [0, 1].map(|fix| [&[fix], &testing::hello(class, 1, 2)[..]].concat()));
    hellos.collect()
}

/// A stream of frames gives the same result however it is cut into pieces, and the frames consist of the stream's own
/// bytes.
///
/// The first byte is the maximum length of a frame, and bit 7 says whether to correct the checksums. Then come the pieces,
/// each after a byte with its length. The last piece takes all remaining bytes.
pub fn tcp_frames(data: &[u8]) {
    let mut tape = Tape::new(data);
    let choices = tape.byte();
    let limit = usize::from(choices & 127) * 16;
    let mut pieces: Vec<Vec<u8>> = Vec::new();
    while !tape.is_over() && pieces.len() < 12 {
        let len = usize::from(tape.byte());
        pieces.push(tape.bytes(len).to_vec());
    }
    pieces.push(tape.rest().to_vec());
    let mut stream = pieces.concat();
    if choices & 128 != 0 {
        fix_frames(&mut stream);
    }
    let mut left = Tape::new(&stream);
    let cut: Vec<&[u8]> = pieces.iter().map(|piece| left.bytes(piece.len())).collect();
    let (frames, end) = testing::frames(&cut, limit);
    assert_eq!((frames.clone(), end), testing::frames(&[&stream], limit), "the result depends on the pieces");
    let mut at = 0;
    for frame in &frames {
        assert!(frame.len() <= limit);
        assert_eq!(stream[at + 8..at + 8 + frame.len()], frame[..]);
        at += 8 + frame.len();
    }
    if let Ok(waiting) = end {
        assert_eq!(at + waiting, stream.len(), "bytes were lost");
    }
}

/// Corrects the checksum of each complete frame.
fn fix_frames(stream: &mut [u8]) {
    let mut rest = stream;
    while let Some((head, behind)) = rest.split_first_chunk_mut::<8>() {
        let [a, b, c, d, ..] = *head;
        let len = u32::from_le_bytes([a, b, c, d]) as usize;
        let Some(payload) = behind.get(..len) else { return };
        let sum = crc32c::crc32c_append(crc32c::crc32c(&[a, b, c, d]), payload);
        head[4..].copy_from_slice(&sum.to_le_bytes());
        rest = behind.split_at_mut(len).1;
    }
}

/// Streams of a few frames, complete and incomplete.
pub fn tcp_frames_seeds() -> Vec<Vec<u8>> {
    let mut stream = Vec::new();
    for payload in [b"".as_slice(), b"hello", &[7; 300], b"end"] {
        stream.extend_from_slice(&u32::try_from(payload.len()).expect("short").to_le_bytes());
        stream.extend_from_slice(&[0; 4]);
        stream.extend_from_slice(payload);
    }
    fix_frames(&mut stream);
    let seed = |choices: u8, end: usize| {
        let mut seed = vec![choices];
        for piece in stream[..end].chunks(100) {
            seed.push(u8::try_from(piece.len()).expect("short"));
            seed.extend_from_slice(piece);
        }
        seed
    };
    [(127, stream.len()), (255, stream.len()), (255, 200), (10, stream.len())].map(|(a, b)| seed(a, b)).into()
}
