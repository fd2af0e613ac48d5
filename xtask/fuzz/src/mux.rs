//! The packets of the multiplexer, and the messages of groups that sleep.

use bytes::Bytes;
use synod_mux::{Envelope, testing};
use synod_transport::host::{decode, encode};
use synod_transport::ids::{Position, Term};
use synod_transport::wire::Writer;

type Message = Envelope<synod_raft::Message>;

/// An accepted packet has one encoding, whose length the driver predicts.
pub fn mux_packet(data: &[u8]) {
    if let Ok((packet, len)) = testing::reencode(Bytes::copy_from_slice(data)) {
        assert_eq!((&packet[..], len), (data, data.len()));
    }
}

/// A heartbeat, and packets with each kind of record.
pub fn mux_packet_seeds() -> Vec<Vec<u8>> {
    let record =
        |kind: u8, body: &[u8]| [&[kind], &[7u64, 1, 2].map(u64::to_le_bytes).concat()[..], body].concat();
    let frame = |len: u32| record(0, &[len.to_le_bytes().to_vec(), vec![9; len as usize]].concat());
    let all = [frame(0), frame(5), record(1, &[3; 8]), record(2, &[1; 9])].concat();
    let packet = |records: Vec<u8>| [vec![1; 9], records].concat();
    let seeds = [Vec::new(), all, [frame(4096), frame(1)].concat()].map(packet);
    assert!(seeds.iter().all(|seed| testing::reencode(seed.clone().into()).is_ok()));
    seeds.into()
}

/// An accepted frame survives another round trip.
pub fn mux_envelope(data: &[u8]) {
    let (mut entries, mut again) = (Vec::new(), Vec::new());
    let Ok(message) = decode::<Message>(Bytes::copy_from_slice(data), &mut entries) else { return };
    let frame = encode(&message, &entries, &mut Writer::default()).join();
    assert_eq!(decode::<Message>(frame, &mut again), Ok(message));
    assert_eq!(again, entries);
}

/// Each kind of envelope.
pub fn mux_envelope_seeds() -> Vec<Vec<u8>> {
    let term = Term::new(3);
    let reply = synod_raft::Message::HeartbeatReply { term, round: 8 };
    let sleep = Message::Sleep { term, last: Position::new(3, 4) };
    let all = [Message::Message(reply.clone()), Message::Answer(reply), sleep, Message::WakeUp];
    all.iter().map(|message| encode(message, &[], &mut Writer::default()).join().to_vec()).collect()
}
