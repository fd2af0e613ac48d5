//! Registers on real sockets and disks.
#![cfg(feature = "registers")]

use std::net::{SocketAddr, TcpListener};
use std::path::Path;

use bytes::Bytes;
use synod::{ChangeError, NodesError, Registers, RegistersError};

use crate::support::{assert_says, private_addresses};

async fn open(folder: &Path, number: u64, nodes: &[SocketAddr]) -> Registers {
    Registers::open(folder.join(number.to_string()), number, nodes).await.unwrap()
}

#[tokio::test]
async fn every_node_changes_registers_and_a_node_without_its_disk_is_refused() {
    let (data, nodes) = (tempfile::tempdir().unwrap(), private_addresses::<3>());
    let (one, two, three) = tokio::join!(
        open(data.path(), 1, &nodes),
        open(data.path(), 2, &nodes),
        open(data.path(), 3, &nodes)
    );
    one.set("greeting", "hello").await.unwrap();
    assert_eq!(two.get("greeting").await, Ok(Some(Bytes::from("hello"))));
    assert_eq!(two.compare_and_set("greeting", Some("hello".into()), "bye").await, Ok(true));
    assert_eq!(three.compare_and_set("greeting", Some("hello".into()), "again").await, Ok(false));
    // Changes of the same register wait for each other.
    let (first, second) = tokio::join!(one.set("busy", "first"), one.set("busy", "second"));
    assert_eq!((first, second), (Ok(()), Ok(())));

    let too_long = one.set("busy", vec![0; 9 << 20]).await;
    assert!(matches!(too_long, Err(ChangeError::TooLarge(_))), "{too_long:?}");

    // The others continue without node 3, and it continues where it stopped.
    three.stop().await;
    let same = Registers::open(data.path().join("3"), 4, &nodes).await;
    assert!(matches!(same, Err(RegistersError::Number(4))), "{same:?}");
    one.remove("greeting").await.unwrap();
    drop(three);
    let three = open(data.path(), 3, &nodes).await;
    assert_eq!(three.get("greeting").await, Ok(None));

    // Without its disk, node 2 is no longer welcome.
    two.stop().await;
    drop(two);
    std::fs::remove_dir_all(data.path().join("2")).unwrap();
    let two = Registers::open(data.path().join("2"), 2, &nodes).await;
    assert!(matches!(two, Err(RegistersError::Lost)), "{two:?}");
    assert_eq!(one.get("greeting").await, Ok(None));
}

#[synod_slow::slow]
#[tokio::test]
async fn registers_survive_when_every_node_is_replaced() {
    let (data, nodes) = (tempfile::tempdir().unwrap(), private_addresses::<3>());
    let join =
        |number: u64, address| Registers::join(data.path().join(number.to_string()), number, address, &nodes);
    let anywhere = SocketAddr::new(private_addresses::<3>()[0].ip(), 0);
    // Node 3 never starts.
    let (one, two) = tokio::join!(open(data.path(), 1, &nodes), open(data.path(), 2, &nodes));
    for key in 0..20 {
        one.set(key.to_string(), "kept").await.unwrap();
    }
    assert!(matches!(join(3, anywhere).await, Err(RegistersError::Lost)), "joining never founds a cluster");
    let (four, five) = (join(4, anywhere).await.unwrap(), join(5, anywhere).await.unwrap());
    assert_eq!(four.get("0").await, Err(ChangeError::NotMember));
    one.replace_node(3, 4, four.address()).await.unwrap();
    two.replace_node(3, 4, four.address()).await.unwrap(); // repeating it is harmless
    assert!(matches!(one.add_node(3, five.address()).await, Err(NodesError::NewNumber(5))));
    assert!(matches!(one.add_node(2, five.address()).await, Err(NodesError::NewNumber(5))));
    assert!(matches!(one.remove_node(9).await, Err(NodesError::NoSuchNode(9))));
    four.add_node(5, five.address()).await.unwrap();
    one.remove_node(1).await.unwrap();
    five.remove_node(2).await.unwrap();
    let left = [(4, four.address()), (5, five.address())];
    assert_eq!(five.nodes().await.unwrap(), left.into());

    for node in [one, two, four, five] {
        node.stop().await;
    }
    let (four, _five) = (join(4, left[0].1).await.unwrap(), join(5, left[1].1).await.unwrap());
    for key in 0..20 {
        assert_eq!(four.get(key.to_string()).await, Ok(Some(Bytes::from("kept"))));
    }
    let one = Registers::open(data.path().join("1"), 1, &nodes).await;
    assert!(matches!(one, Err(RegistersError::Removed)), "{one:?}");
    let other = Registers::open(data.path().join("1"), 2, &nodes).await;
    assert!(matches!(other, Err(RegistersError::OtherNode(1))), "{other:?}");
}

#[synod_slow::slow]
#[tokio::test]
async fn a_failed_first_start_does_not_spoil_the_folder() {
    let (data, taken) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let failed = Registers::open(data.path(), 1, [taken.local_addr().unwrap()]).await;
    assert!(matches!(failed, Err(RegistersError::Network(_))), "{failed:?}");
    let node = Registers::open(data.path(), 1, ["127.0.0.1:0"]).await.unwrap();
    assert_eq!(node.set("key", "value").await, Ok(()));
}

#[synod_slow::slow]
#[tokio::test]
async fn a_node_of_another_cluster_is_not_added() {
    let (data, nodes) = (tempfile::tempdir().unwrap(), private_addresses::<3>());
    let foreign = Registers::join(data.path().join("2"), 2, "127.0.0.1:0", ["gone.invalid:1"]).await.unwrap();
    let one = open(data.path(), 1, &nodes[..1]).await;
    assert_says(one.add_node(2, foreign.address()).await.unwrap_err(), "belongs to another cluster");
}

#[synod_slow::slow]
#[tokio::test]
async fn a_new_node_refuses_a_wiped_one_that_it_has_never_met() {
    let (data, nodes) = (tempfile::tempdir().unwrap(), private_addresses::<3>());
    let start = |number| open(data.path(), number, &nodes);
    let (one, two) = tokio::join!(start(1), start(2));
    // Every change of the members makes a node store whom it has met.
    one.cancel_node_change().await.unwrap();
    two.stop().await;
    one.stop().await;
    let (one, three) = tokio::join!(start(1), start(3));
    let four = Registers::join(data.path().join("4"), 4, "127.0.0.1:0", &nodes).await.unwrap();
    one.replace_node(3, 4, four.address()).await.unwrap();
    three.stop().await;
    one.stop().await;
    std::fs::remove_dir_all(data.path().join("2")).unwrap();
    tokio::select! {
        two = Registers::open(data.path().join("2"), 2, &nodes) => assert!(two.is_err(), "{two:?}"),
        value = four.get("key") => assert_eq!(value, Err(ChangeError::Unknown)),
    }
}

#[synod_slow::slow]
#[tokio::test]
async fn a_wiped_node_cannot_form_a_majority_with_one_that_has_never_met_it() {
    let (data, nodes) = (tempfile::tempdir().unwrap(), private_addresses::<3>());
    let (_one, two) = tokio::join!(open(data.path(), 1, &nodes), open(data.path(), 2, &nodes));
    two.stop().await;
    let _three = open(data.path(), 3, &nodes).await;
    let two = Registers::open(data.path().join("empty"), 2, &nodes).await;
    assert!(matches!(two, Err(RegistersError::Lost)), "{two:?}");
}

#[cfg(target_os = "linux")]
#[synod_slow::slow]
#[tokio::test]
async fn registers_return_without_a_free_byte() {
    use crate::container::{is_inside, take_each_byte};
    if !is_inside() {
        return;
    }
    let (disks, nodes) = (Path::new("/dev/shm"), private_addresses::<3>());
    let ballast = [1, 2, 3].map(|number| disks.join(format!("{number}/ballast")));
    let start = async || {
        <[_; 3]>::from(tokio::join!(open(disks, 1, &nodes), open(disks, 2, &nodes), open(disks, 3, &nodes)))
    };
    let mut running = start().await;
    for round in 0..8 {
        let (key, value) = (round.to_string(), Bytes::from(vec![round; 1000 << round]));
        // For a moment, the nodes may still take their disks for full.
        let wait = synod_kit::Wait::within(std::time::Duration::from_secs(30));
        wait.until_async(async || running[0].set(key.clone(), value.clone()).await.is_ok()).await;
        for node in &running {
            assert_eq!(node.get(key.clone()).await, Ok(Some(value.clone())));
        }
        for (node, ballast) in running.iter().zip(&ballast) {
            if round % 2 == 0 {
                take_each_byte(ballast);
            }
            node.stop().await;
            take_each_byte(ballast);
        }
        running = start().await;
        assert_eq!(running[1].get(key).await, Ok(Some(value)));
        ballast.iter().for_each(|it| std::fs::remove_file(it).unwrap());
    }
}
