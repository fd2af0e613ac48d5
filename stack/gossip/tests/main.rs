//! `synod-gossip` on real sockets.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod deploys;
mod hosts;

use std::net::{TcpListener, UdpSocket};
use std::time::Duration;

use synod_gossip::{Change, Event, Keys, MemberOptions, Members};
use tokio::runtime::Handle;
use tokio::time::timeout;

fn options(id: impl ToString, seeds: &[&Members]) -> MemberOptions {
    let mut options = MemberOptions::new("test", id, "127.0.0.1:0", seeds.iter().map(|it| it.address()));
    options.period = Duration::from_millis(50);
    options
}

/// The next event that fulfils a condition.
async fn event(members: &mut Members, is_wanted: impl Fn(&Event) -> bool) -> Event {
    let wanted = async {
        loop {
            if let Some(event) = Some(members.next().await.expect("it runs")).filter(&is_wanted) {
                return event;
            }
        }
    };
    timeout(Duration::from_secs(20), wanted).await.expect("the event")
}

#[tokio::test]
async fn the_port_is_free_and_the_tasks_are_gone_when_leave_returns() {
    // No other test uses this address, so none can take the port meanwhile.
    let mut options = options(1, &[]);
    options.listen = if cfg!(target_os = "linux") { "127.65.0.1:0" } else { "127.0.0.1:0" }.into();
    let members = Members::start(options).await.unwrap();
    let address = members.address();
    let _caller = std::net::TcpStream::connect(address).unwrap();
    members.set("key", "value").await.unwrap();
    members.leave().await;
    assert_eq!(Handle::current().metrics().num_alive_tasks(), 0);
    UdpSocket::bind(address).unwrap();
    TcpListener::bind(address).unwrap();
}

#[tokio::test]
async fn members_with_different_keys_both_learn_the_reason() {
    let keys = |byte| Some(Keys::new([byte; 32]).unwrap());
    for (first, second, reasons) in [
        (keys(1), keys(2), ["another key"; 2]),
        (keys(1), None, ["has no keys, but", "has keys, but"]),
        (None, keys(2), ["has keys, but", "has no keys, but"]),
        (None, None, ["another cluster"; 2]),
    ] {
        let mut one = options(1, &[]);
        one.keys = first;
        let one = Members::start(one).await.unwrap();
        // Only member 2 has a seed, so member 1 never contacts it.
        let mut two = options(2, &[&one]);
        if reasons[0] == "another cluster" {
            two.cluster = "other".into();
        }
        two.keys = second;
        let two = Members::start(two).await.unwrap();
        let others = [two.address(), one.address()];
        for ((mut members, other), reason) in [one, two].into_iter().zip(others).zip(reasons) {
            let text = event(&mut members, |it| matches!(it, Event::Mismatch(_))).await.to_string();
            assert!(text.contains(reason) && text.contains(&other.to_string()), "{text}");
            assert_eq!(members.list().len(), 1);
        }
    }
}

#[tokio::test]
async fn a_deleted_key_makes_room_for_another_one() {
    let one = Members::start(options(1, &[])).await.unwrap();
    for key in 0..256 {
        one.set(key.to_string(), "x").await.unwrap();
    }
    let refused = one.set("new", "x").await.unwrap_err();
    assert!(refused.to_string().contains("delete"), "{refused}");
    let mut two = Members::start(options(2, &[&one])).await.unwrap();
    event(&mut two, |it| matches!(it, Event::Value(entry) if entry.key == "7")).await;
    one.delete("7").await.unwrap();
    one.set("new", "x").await.unwrap();
    event(&mut two, |it| *it == Event::Deleted("7".into())).await;
    assert_eq!((one.value(b"7"), two.value(b"7"), one.values().len()), (None, None, 256));
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn without_keys_a_name_for_loopback_stays_on_loopback() {
    // A listener on all addresses would collide with this socket.
    let neighbour = UdpSocket::bind("127.65.0.2:0").unwrap();
    let port = neighbour.local_addr().unwrap().port();
    let mut options = options(1, &[]);
    // Only the system's resolver turns this name into 127.0.1.1.
    options.listen = format!("0x7f.0.1.0x1:{port}");
    options.unauthenticated = synod_gossip::Unauthenticated::AcceptTheRisk;
    let members = Members::start(options).await.unwrap();
    assert_eq!(members.address(), ([127, 0, 1, 1], port).into());
}

#[tokio::test]
async fn members_are_listed_under_their_names() {
    let one = Members::start(options("orders-a", &[])).await.unwrap();
    let two = Members::start(options(2, &[&one])).await.unwrap();
    let listed = Vec::from_iter(two.list().into_iter().map(|it| (it.id.get(), it.name)));
    assert_eq!(listed, [(2, String::new()), (one.id(), "orders-a".to_owned())]);
    assert!(one.set_metadata(vec![0; 504]).await.is_err());
    one.set_metadata(vec![0; 503]).await.unwrap();
}

#[tokio::test]
async fn a_member_that_has_left_is_forgotten_by_the_id_in_its_event() {
    let mut web = Members::start(options("web", &[])).await.unwrap();
    let cache = Members::start(options("cache", &[&web])).await.unwrap();
    cache.set("ttl", "60").await.unwrap();
    assert_eq!(cache.value("ttl").unwrap(), "60");
    event(&mut web, |it| matches!(it, Event::Value(_))).await;
    cache.leave().await;
    let left = event(&mut web, |it| matches!(it, Event::Member(Change::Left, _))).await;
    let Event::Member(_, member) = left else { unreachable!() };
    web.forget(member.id).await.unwrap();
    assert_eq!(Vec::from_iter(web.list().iter().map(|it| it.id.get())), [web.id()]);
}

#[tokio::test]
async fn a_member_of_another_group_at_a_lost_members_address_stays_apart() {
    let mut one = Members::start(options(1, &[])).await.unwrap();
    let two = Members::start(options(2, &[&one])).await.unwrap();
    let address = two.address().to_string();
    one.set("secret", "of the first group").await.unwrap();
    two.leave().await;
    let stranger = Members::join("other", 3, address, [""; 0]).await.unwrap();
    event(&mut one, |it| matches!(it, Event::Mismatch(_))).await;
    assert_eq!((stranger.list().len(), stranger.values().len()), (1, 0));
}

#[tokio::test]
async fn the_events_of_a_replaced_member_end() {
    let seed = Members::start(options(1, &[])).await.unwrap();
    let [mut first, mut second] =
        [Members::start(options(2, &[&seed])).await, Members::start(options(2, &[&seed])).await]
            .map(Result::unwrap);
    let is_replaced = |it: &Event| *it == Event::Replaced;
    let first_stops = tokio::select! {
        _ = event(&mut first, is_replaced) => true,
        _ = event(&mut second, is_replaced) => false,
    };
    let mut replaced = if first_stops { first } else { second };
    assert_eq!(timeout(Duration::from_secs(20), replaced.next()).await, Ok(None));
}
