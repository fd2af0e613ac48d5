//! What clients and nodes send each other.

use synod::fuzzing;

use crate::tape::flag_and_rest;

/// A frame that decodes can be encoded, and then decodes to the same.
pub fn rpc_frame(data: &[u8]) {
    let Some(first) = fuzzing::frame_again(data).expect("a decoded frame can be encoded") else { return };
    assert_eq!(fuzzing::frame_again(&first.1).expect("it has worked before"), Some(first));
}

/// Requests, responses in postcard and CBOR, a cancellation and a heartbeat.
pub fn rpc_frame_seeds() -> Vec<Vec<u8>> {
    fuzzing::frames().expect("they can be encoded")
}

/// A client can use any greeting that decodes, and its encoding is stable. The first bit chooses version 1 of the protocol.
pub fn rpc_greeting(data: &[u8]) {
    let (is_version_1, bytes) = flag_and_rest(data);
    let first = fuzzing::greeting_again(&bytes, is_version_1).expect("a decoded greeting can be encoded");
    if let Some(first) = first {
        assert_eq!(fuzzing::greeting_again(&first, false).expect("it has worked before"), Some(first));
    }
}

/// Greetings of both versions.
pub fn rpc_greeting_seeds() -> Vec<Vec<u8>> {
    let current = fuzzing::greetings().expect("they can be encoded");
    let old = vec![1, 42, 1, 0, 127, 0, 0, 1, 0xd8, 0x36];
    current.iter().map(|greeting| [&[0], greeting.as_slice()].concat()).chain([old]).collect()
}
