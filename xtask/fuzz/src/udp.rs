//! Datagrams, each with one small frame.

use synod_transport::ids::{ClusterId, NodeId};
use synod_transport::net::{Class, Frame};
use synod_udp::{Keys, testing};

use crate::tape::flag_and_rest;

const CLUSTER: ClusterId = ClusterId(7);

fn keys() -> Keys {
    Keys::new([7; 32]).expect("long enough")
}

fn seal(encrypts: bool, from: NodeId, class: Class, frame: Vec<u8>) -> Vec<u8> {
    let keys = keys();
    keys.set_encryption(encrypts);
    testing::seal(&keys, CLUSTER, from, class, &Frame::new(frame.into())).expect("random bits")
}

/// A datagram that is only signed has one encoding. If the first bit is set, the rest is a frame, which must arrive in both forms.
pub fn udp_packet(data: &[u8]) {
    let (is_frame, bytes) = flag_and_rest(data);
    if is_frame {
        for encrypts in [false, true] {
            let packet = seal(encrypts, NodeId::new(1), Class::Data, bytes.clone());
            assert_eq!(
                testing::open(&packet, &keys(), CLUSTER),
                Some((NodeId::new(1), Class::Data, bytes.clone()))
            );
        }
    } else if let Some((from, class, frame)) = testing::open(&bytes, &keys(), CLUSTER) {
        assert!(bytes.first() == Some(&0xD3) || seal(false, from, class, frame) == bytes);
    }
}

/// Frames to sign, and datagrams that are signed.
pub fn udp_packet_seeds() -> Vec<Vec<u8>> {
    let signed =
        Class::ALL.map(|class| [vec![0], seal(false, NodeId::new(1), class, "hello".into())].concat());
    signed.into_iter().chain([b"\x01hello".to_vec()]).collect()
}
