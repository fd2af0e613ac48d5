//! Datagrams, each with one small frame.

use synod_transport::ids::{ClusterId, NodeId};
use synod_transport::net::{Class, Frame};
use synod_udp::{Keys, testing};

use crate::tape::flag_and_rest;

const CLUSTER: ClusterId = ClusterId(7);

fn keys() -> Keys {
    Keys::new([7; 32]).expect("long enough")
}

/// An accepted datagram has one encoding. If the first bit is set, the frame is signed first, so that it must be accepted.
pub fn udp_packet(data: &[u8]) {
    let (sign, mut packet) = flag_and_rest(data);
    let keys = keys();
    if sign {
        let frame = Frame::new(packet.into());
        packet = testing::seal(&keys, CLUSTER, NodeId::new(1), Class::Data, &frame);
    }
    match testing::open(&packet, &keys, CLUSTER) {
        None => assert!(!sign, "a signed frame was rejected"),
        Some((from, class, frame)) => {
            let frame = Frame::new(frame.to_vec().into());
            assert_eq!(testing::seal(&keys, CLUSTER, from, class, &frame), packet);
        }
    }
}

/// Frames to sign, and datagrams that are signed.
pub fn udp_packet_seeds() -> Vec<Vec<u8>> {
    let seal = |class, frame| testing::seal(&keys(), CLUSTER, NodeId::new(1), class, &Frame::new(frame));
    let signed = Class::ALL.map(|class| [&[0], &seal(class, "hello".into())[..]].concat());
    signed.into_iter().chain([b"\x01hello".to_vec()]).collect()
}
