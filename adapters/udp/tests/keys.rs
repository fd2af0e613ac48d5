//! Authentication: which frames are rejected, and that rejected ones change nothing.

use crate::common::{A, B, bind, cluster, deliver, frame, loopback, options, pair, receive, until, within};
use synod_transport::ids::{ClusterId, NodeId};
use synod_transport::net::{Class, Transport};
use synod_udp::{Keys, Stats, UdpError, UdpOptions, UdpTransport, Unauthenticated};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

const OLD: &str = "the old key of this test";
const NEW: &str = "the new key of this test";
/// Too long for a datagram.
const LARGE: usize = 100_000;

fn with_key(id: NodeId, key: &str) -> UdpOptions {
    let mut options = options(id);
    options.keys = Some(Keys::new(key).unwrap());
    options
}

/// Sends a small and a large frame that must be rejected.
async fn is_rejected(a: &mut UdpTransport, b: &mut UdpTransport) {
    let received = |stats: Stats| (stats.datagrams_received, stats.large_received, stats.interrupted);
    let before = received(b.stats());
    for len in [10, LARGE] {
        a.try_send(B, Class::Data, frame(vec![7; len])).unwrap();
    }
    until(b, "two rejections", |stats| stats.rejected == 2).await;
    until(a, "the lost frame", |stats| stats.large_lost == 1).await;
    assert_eq!(received(b.stats()), before);
}

#[tokio::test]
async fn frames_with_another_key_are_rejected() {
    let (mut a, mut b) = pair(with_key(A, OLD), with_key(B, NEW)).await;
    is_rejected(&mut a, &mut b).await;
}

#[tokio::test]
async fn frames_without_a_key_are_rejected_by_nodes_with_keys_and_the_other_way_round() {
    let (mut a, mut b) = pair(options(A), with_key(B, NEW)).await;
    is_rejected(&mut a, &mut b).await;
    let (mut a, mut b) = pair(with_key(A, OLD), options(B)).await;
    is_rejected(&mut a, &mut b).await;
}

#[tokio::test]
async fn frames_from_another_cluster_are_rejected() {
    let mut other = with_key(A, OLD);
    other.cluster = ClusterId(cluster().0 + 1);
    let (mut a, mut b) = pair(other, with_key(B, OLD)).await;
    is_rejected(&mut a, &mut b).await;
}

#[tokio::test]
async fn keys_are_replaced_without_losing_a_frame() {
    let (a, b) = (with_key(A, OLD), with_key(B, OLD));
    let keys = [&a, &b].map(|options| options.keys.clone().unwrap());
    let (mut a, mut b) = pair(a, b).await;
    let steps: [fn(&Keys); 3] =
        [|keys| keys.accept(NEW).unwrap(), |keys| keys.sign_with(NEW).unwrap(), Keys::forget_others];
    for step in steps {
        for keys in &keys {
            step(keys);
            for len in [10, LARGE] {
                deliver(&mut a, B, &mut b, Class::Data, len).await;
                deliver(&mut b, A, &mut a, Class::Data, len).await;
            }
        }
    }
    for end in [&a, &b] {
        assert_eq!((end.stats().rejected, end.stats().large_lost), (0, 0));
    }
    keys[0].sign_with(OLD).unwrap();
    is_rejected(&mut a, &mut b).await; // so the old key is gone
}

#[tokio::test]
async fn damaged_and_forged_datagrams_change_nothing_but_a_counter() {
    let (wire, mut b) = (UdpSocket::bind(loopback(0)).await.unwrap(), bind(with_key(B, OLD)).await);
    let mut a = bind(with_key(A, OLD)).await;
    a.peers().set(B, wire.local_addr().unwrap()).unwrap();
    a.try_send(B, Class::Data, frame("hello")).unwrap();
    let mut packet = [0; 2000];
    let len = within("a datagram", wire.recv(&mut packet)).await.unwrap();
    let mut packet = packet[..len].to_vec();
    let mut forged = 0;
    for bit in 0..len * 8 {
        packet[bit / 8] ^= 1 << (bit % 8);
        wire.send_to(&packet, b.local_addr()).await.unwrap();
        packet[bit / 8] ^= 1 << (bit % 8);
        forged += 1;
        until(&mut b, "a rejection", |stats| stats.rejected == forged).await;
    }
    for end in 0..len {
        wire.send_to(&packet[..end], b.local_addr()).await.unwrap();
        forged += 1;
        until(&mut b, "a rejection", |stats| stats.rejected == forged).await;
    }
    let mut only_rejected = Stats::default();
    only_rejected.rejected = forged;
    assert_eq!(b.stats(), only_rejected);
    assert_eq!(b.peers().get(A), None, "no address was learned");
    wire.send_to(&packet, b.local_addr()).await.unwrap();
    assert_eq!(&receive(&mut b).await.bytes[..], b"hello");
    assert_eq!(b.peers().get(A), Some(wire.local_addr().unwrap()));
}

#[tokio::test]
async fn notices_are_few_and_shorter_than_their_cause() {
    let (wire, mut b) = (UdpSocket::bind(loopback(0)).await.unwrap(), bind(with_key(B, OLD)).await);
    let (mut reports, begun) = (b.mismatches(), std::time::Instant::now());
    let shortest = [&[0xD1, 0][..], &[7; 24]].concat();
    let notice = [&[0xD2, 1][..], &[7; 16]].concat();
    // Neither another protocol nor a notice about an unknown datagram is answered or reported.
    let ignored = [&[7; 100], &shortest[..25], &notice];
    for (count, packet) in (1..).zip(ignored.into_iter().chain([&shortest[..]; 100])) {
        assert_eq!(reports.is_empty(), count <= 4);
        wire.send_to(packet, b.local_addr()).await.unwrap();
        until(&mut b, "a rejection", |stats| stats.rejected == count).await;
    }
    let (wire, mut packet, mut notices) = (wire.into_std().unwrap(), [0; 100], 0);
    while let Ok(len) = wire.recv(&mut packet) {
        assert_eq!(packet[..len], notice);
        notices += 1;
    }
    assert!((1..=16 * (begun.elapsed().as_secs() + 1)).contains(&notices), "{notices}");
    assert_eq!(reports.try_recv().unwrap().address(), wire.local_addr().unwrap());
    assert!(reports.is_empty());
}

/// The length of a connection's header with its tag.
const HEADER: usize = 32;
/// The length of a large frame with its nonce and the cipher's tag.
const SEALED: usize = 24 + LARGE + 16;

/// Lets A send a large frame to B, but the connection leads to us. Returns everything that A has sent.
async fn intercept(a: &mut UdpTransport, challenge: [u8; 16]) -> Vec<u8> {
    let listener = TcpListener::bind(loopback(0)).await.unwrap();
    a.peers().set(B, listener.local_addr().unwrap()).unwrap();
    a.try_send(B, Class::Bulk, frame(vec![7; LARGE])).unwrap();
    let (mut from_a, _) = within("a connection", listener.accept()).await.unwrap();
    from_a.write_all(&challenge).await.unwrap();
    let mut sent = vec![0; HEADER + SEALED + 16];
    within("the frame", from_a.read_exact(&mut sent)).await.unwrap();
    sent
}

async fn connect(b: &UdpTransport) -> (TcpStream, [u8; 16]) {
    let (mut stream, mut challenge) = (TcpStream::connect(b.local_addr()).await.unwrap(), [0; 16]);
    within("the challenge", stream.read_exact(&mut challenge)).await.unwrap();
    (stream, challenge)
}

#[tokio::test]
async fn changed_and_recorded_connections_are_rejected() {
    let (mut a, mut b) = (bind(with_key(A, OLD)).await, bind(with_key(B, OLD)).await);
    let (mut to_b, challenge) = connect(&b).await;
    let recorded = intercept(&mut a, challenge).await;
    to_b.write_all(&recorded).await.unwrap();
    assert_eq!(receive(&mut b).await.bytes.len(), LARGE);
    let (mut to_b, _) = connect(&b).await;
    to_b.write_all(&recorded[..HEADER]).await.unwrap();
    until(&mut b, "a replay", |stats| stats.rejected == 1).await;

    let end = HEADER + SEALED;
    for (count, at) in (1..).zip([0, 1, 2, 10, 12, 15, 16, 31, HEADER, end - 1, end, end + 15]) {
        let (mut to_b, challenge) = connect(&b).await;
        let mut changed = intercept(&mut a, challenge).await;
        changed[at] ^= 1;
        // B may close the connection before it has read everything.
        let _ = to_b.write_all(&changed).await;
        until(&mut b, "a changed connection", |stats| stats.rejected + stats.interrupted == 1 + count).await;
    }
    assert_eq!((b.stats().rejected, b.stats().interrupted, b.stats().large_received), (9, 4, 1));
}

#[tokio::test]
async fn without_keys_only_loopback_is_allowed() {
    let public = "192.0.2.1:7000".parse().unwrap();
    let mut open = options(A);
    open.listen = "0.0.0.0:0".parse().unwrap();
    let refused = UdpTransport::bind(open.clone()).await;
    assert!(matches!(refused, Err(UdpError::UnauthenticatedListen { .. })), "{refused:?}");
    let refused = bind(options(A)).await.peers().set(B, public);
    assert!(matches!(refused, Err(UdpError::UnauthenticatedPeer { peer: B, .. })), "{refused:?}");
    bind(with_key(A, OLD)).await.peers().set(B, public).unwrap();
    open.unauthenticated = Unauthenticated::AcceptTheRisk;
    bind(open).await.peers().set(B, public).unwrap();
}

#[test]
fn keys_are_long_enough_and_never_printed() {
    assert!(matches!(Keys::new([7; 15]), Err(UdpError::ShortKey { len: 15 })));
    let keys = Keys::new(OLD).unwrap();
    keys.accept(NEW).unwrap();
    keys.accept(OLD).unwrap();
    assert_eq!(format!("{keys:?}"), "Keys(2)");
}

/// What a listener on the wire gets to see of a small and of a large frame.
async fn overheard(options: UdpOptions) -> [Vec<u8>; 2] {
    let mut a = bind(options).await;
    let wire = UdpSocket::bind(loopback(0)).await.unwrap();
    a.peers().set(B, wire.local_addr().unwrap()).unwrap();
    a.try_send(B, Class::Data, frame("password")).unwrap();
    let mut small = Vec::with_capacity(2000);
    within("a datagram", wire.recv_buf(&mut small)).await.unwrap();

    let listener = TcpListener::bind(loopback(0)).await.unwrap();
    a.peers().set(B, listener.local_addr().unwrap()).unwrap();
    a.try_send(B, Class::Data, frame("password".repeat(1000))).unwrap();
    let (mut stream, _) = within("a connection", listener.accept()).await.unwrap();
    stream.write_all(&[0; 16]).await.unwrap();
    let mut large = vec![0; 8000];
    within("a frame", stream.read_exact(&mut large)).await.unwrap();
    [small, large]
}

#[tokio::test]
async fn frames_are_encrypted_unless_that_is_turned_off() {
    for encrypts in [true, false] {
        let options = with_key(A, OLD);
        if !encrypts {
            options.keys.as_ref().unwrap().set_encryption(false);
        }
        let is_readable = overheard(options).await.map(|it| it.windows(8).any(|it| it == b"password"));
        assert_eq!(is_readable, [!encrypts; 2]);
    }
}

#[tokio::test]
async fn encryption_is_turned_on_one_node_at_a_time() {
    let (a, b) = (with_key(A, OLD), with_key(B, OLD));
    b.keys.as_ref().unwrap().set_encryption(false);
    let (mut a, mut b) = pair(a, b).await;
    let mut mismatches = a.mismatches();
    for len in [10, LARGE] {
        deliver(&mut a, B, &mut b, Class::Data, len).await;
        deliver(&mut b, A, &mut a, Class::Data, len).await;
    }
    assert!(mismatches.try_recv().unwrap().to_string().contains("set_encryption"));
}
