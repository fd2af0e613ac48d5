//! Addresses as people give them.

use std::net::Ipv4Addr;
use std::time::Duration;

use synod::testing::MemoryNetwork;
use synod::{MemoryStorage, Remote, Start};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::{FOREVER, Sum, Total, assert_says, builder, soon};

/// What a client, a lock and a new node say about these seeds.
async fn errors(seeds: &str) -> [String; 3] {
    let remote = Remote::connect([seeds]);
    [
        soon(remote.client::<Sum>().with_timeout(FOREVER).call(&1)).await.unwrap_err().to_string(),
        soon(remote.locks().lock("a")).await.unwrap_err().to_string(),
        soon(builder(&MemoryStorage::new()).start(Start::join([seeds]))).await.unwrap_err().to_string(),
    ]
}

#[tokio::test(start_paused = true)]
async fn a_malformed_address_fails_at_once_with_its_cause() {
    let begun = tokio::time::Instant::now();
    for (seed, expected) in [("http://localhost:7000", "http://"), ("localhost", "port"), ("::1", "bracket")]
    {
        errors(seed).await.into_iter().for_each(|error| assert_says(error, expected));
    }
    assert!(begun.elapsed() < Duration::from_secs(1));
}

#[tokio::test]
async fn the_port_of_an_http_server_is_named_as_such() {
    // Some answer at the first wrong byte, and others at the end of the line.
    for delimiter in *b" \n" {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = server.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move {
            loop {
                let mut stream = BufReader::new(server.accept().await.unwrap().0);
                stream.read_until(delimiter, &mut Vec::new()).await.unwrap();
                stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
            }
        });
        errors(&address).await.into_iter().for_each(|error| assert_says(error, "the port of an HTTP server"));
        server.abort();
    }
}

#[tokio::test]
async fn an_http_client_is_told_what_this_port_is() {
    let node = builder(&MemoryStorage::new()).start(Start::Bootstrap).await.unwrap();
    let (mut stream, mut response) = (TcpStream::connect(node.address()).await.unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    soon(stream.read_to_string(&mut response)).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 400 ") && response.contains("doesn't speak HTTP"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn seeds_of_different_clusters_are_reported_and_nothing_is_written() {
    let network = MemoryNetwork::seeded(0);
    let found = async || {
        builder(&MemoryStorage::new()).network(network.host()).start(Start::Bootstrap).await.unwrap()
    };
    let (first, second) = (found().await, found().await);
    let seeds = [format!("{},{}", first.address(), second.address())];
    let client = Remote::connect_on(network.host(), seeds.clone()).client::<Sum>();
    assert_says(client.call(&1).await.unwrap_err(), "belong to different clusters");
    let joiner = builder(&MemoryStorage::new()).network(network.host()).start(Start::join(seeds));
    assert_says(joiner.await.unwrap_err(), "belong to different clusters");
    assert_eq!((first.ask(&Total).await, second.ask(&Total).await), (Ok(0), Ok(0)));
    second.stop().await;
    assert_eq!(client.call(&1).await, Ok(1));

    let join = |seeds: Vec<String>| {
        soon(builder(&MemoryStorage::new()).network(network.host()).start(Start::join(seeds)))
    };
    let member = join(vec![first.address().to_string()]).await.unwrap();
    let seeds = [&first, &member].map(|it| it.address().to_string());
    assert_eq!(Remote::connect_on(network.host(), &seeds).client::<Sum>().call(&1).await, Ok(2));
    assert_eq!(join(seeds.to_vec()).await.unwrap().call(&1).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_node_cannot_join_itself() {
    let node = builder(&MemoryStorage::new()).network(MemoryNetwork::seeded(0)).listen("localhost:7000");
    assert_says(soon(node.start(Start::join(["localhost:7000"]))).await.unwrap_err(), "is this one");
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn nodes_and_clients_put_up_with_slow_lookups() {
    let (network, peers) = (MemoryNetwork::seeded(0), ["db:7001,db:7002"]);
    network.set_lookup_time(Duration::from_secs(3));
    network.set_records("db", [Ipv4Addr::new(127, 0, 0, 9).into(), Ipv4Addr::LOCALHOST.into()]);
    let start = |port| {
        let builder = builder(&MemoryStorage::new()).network(network.host());
        builder.listen(format!("127.0.0.1:{port}")).bootstrap(peers)
    };
    let _nodes = soon(futures_util::future::try_join(start(7001), start(7002))).await.unwrap();
    assert_eq!(Remote::connect_on(network.host(), peers).client::<Sum>().call(&1).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn an_ambiguous_address_is_refused() {
    let network = MemoryNetwork::seeded(0);
    for address in ["::1:7000", "127.1:7000"] {
        let node = builder(&MemoryStorage::new()).network(network.host()).listen(address);
        let error = node.start(Start::Bootstrap).await.unwrap_err().to_string();
        assert!(error.contains(address), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_on_a_node_that_has_failed_end_at_once() {
    let storage = MemoryStorage::new();
    let node = builder(&storage).network(MemoryNetwork::seeded(0)).start(Start::Bootstrap).await.unwrap();
    storage.crash();
    node.call(&1).await.unwrap_err();
    node.stopped().await.unwrap();
    let begun = tokio::time::Instant::now();
    assert_says(node.ask(&Total).await.unwrap_err(), "stopped");
    assert_says(node.locks().lock("a").await.unwrap_err(), "stopped");
    assert_eq!(begun.elapsed(), Duration::ZERO);
}

#[synod_slow::slow]
#[tokio::test(start_paused = true)]
async fn a_node_that_was_given_only_itself_joins_once_its_seeds_also_name_a_member() {
    let (network, storage) = (MemoryNetwork::seeded(0), MemoryStorage::new());
    let first = builder(&MemoryStorage::new()).network(network.host()).listen("localhost:7001");
    let _first = first.start(Start::Create).await.unwrap();
    let node = || builder(&storage).network(network.host()).listen("localhost:7000");
    assert_says(soon(node().start(Start::join(["localhost:7000"]))).await.unwrap_err(), "is this one");
    let joined = soon(node().start(Start::join(["localhost:7000", "localhost:7001"]))).await.unwrap();
    assert_eq!(joined.call(&1).await, Ok(1));
}
