//! Many clients watch at the leader while one request deletes many keys.

use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpStream;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt as _};
use serde_json::json;
use synod_etcd::internal::{
    Client, DeleteRangeRequest, Done, PutRequest, TxnRequest, WatchCreateRequest, WatchRequest,
};
use synod_etcd_check::Run;
use synod_etcd_check::cluster::{Cluster, Spec};
use synod_kit::proc::peak_kib;

use super::{await_events, put_all, send_json, watch};

const KEYS: usize = 500_000;
const VALUE_BYTES: usize = 100;
const PUTS_PER_TXN: usize = 125;
/// For each of gRPC and the gateway. Two clients read their events, and the others stall.
const STREAMS: usize = 32;
/// Watchers of other keys.
const BYSTANDERS: usize = 4000;
/// The state counts as about 300 MiB after the deletion, and the manual allows 512 more.
const BOUND_MIB: u64 = 812;

pub(super) async fn check(run: &Run) -> Result<()> {
    let cluster = Cluster::start(&run.directory.join("deletion"), Spec::new(run.server()?, 3))?;
    let client = Client::connect(&cluster.url(cluster.leader()?)?, None).await?;
    let value = bytes::Bytes::from(vec![b'x'; VALUE_BYTES]);
    let put = |key| PutRequest { key: format!("a/{key}").into(), value: value.clone(), ..Default::default() };
    for first in (0..KEYS).step_by(PUTS_PER_TXN) {
        let success = (first..first + PUTS_PER_TXN).map(|key| put(key).into()).collect();
        let _: Done =
            client.unary("/etcdserverpb.KV/Txn", TxnRequest { success, ..Default::default() }).await?;
    }
    let leader = cluster.leader()?;
    let (url, term_before) = (cluster.url(leader)?, term(&cluster, leader)?);
    let deletion = DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: false };
    let (mut streams, mut sockets) = (Vec::new(), Vec::new());
    for number in 0..STREAMS {
        let (key, range_end, fragment) = (deletion.key.clone(), deletion.range_end.clone(), number % 2 == 0);
        let create = WatchCreateRequest { key, range_end, fragment, prev_kv: true, ..Default::default() };
        let create = WatchRequest::from(create);
        sockets.push(send_json(&url, "/v3/watch", &create)?);
        let requests = stream::iter([create]).chain(stream::pending());
        let mut stream =
            Client::connect(&url, None).await?.streaming("/etcdserverpb.Watch/Watch", requests).await?;
        stream.message().await?;
        streams.push(stream);
    }
    let other_keys = || (0..BYSTANDERS).map(|it| format!("other/{it}"));
    let mut bystanders = watch(&url, other_keys().collect(), 0).await?;
    for _ in 0..BYSTANDERS {
        bystanders.message().await?;
    }
    let _: Done = client.unary("/etcdserverpb.KV/DeleteRange", deletion).await?;
    put_all(&client, other_keys(), 1).await?;
    await_events(&mut bystanders, BYSTANDERS).await?;
    try_join_all(streams.iter_mut().take(2).map(|it| await_events(it, KEYS))).await?;
    read_whole_chunks(sockets.iter().skip(1).step_by(2))?;
    let (mib, term_after) = (peak_kib(cluster.pid(leader)?)? / 1024, term(&cluster, leader)?);
    println!("The leader's peak is {mib} MiB, and the term went from {term_before} to {term_after}.");
    ensure!(term_after == term_before, "the watches have caused an election");
    ensure!(mib <= BOUND_MIB, "the leader may use only {BOUND_MIB} MiB");
    Ok(())
}

/// These clients of the gateway haven't asked for fragments, so each must get the revision as one chunk, even while the others stall.
fn read_whole_chunks<'a>(sockets: impl Iterator<Item = &'a TcpStream>) -> Result<()> {
    let mut chunks = Vec::new();
    for socket in sockets {
        socket.set_read_timeout(Some(super::TIMEOUT))?;
        let mut reader = BufReader::new(socket);
        let is_before_creation = |line: &String| !line.contains("\"created\"");
        let mut lines = reader.by_ref().lines().skip_while(|it| it.as_ref().is_ok_and(is_before_creation));
        // The creation is followed by the end of its chunk, and by the length of the next one.
        let length = usize::from_str_radix(&lines.nth(2).context("a watch has ended")??, 16)?;
        ensure!(length > KEYS * VALUE_BYTES, "a chunk has only {length} bytes");
        chunks.push(reader.take(length as u64));
    }
    for chunk in chunks.into_iter().take(2) {
        let line = std::io::read_to_string(chunk)?;
        let events = line.matches("\"DELETE\"").count();
        ensure!(events == KEYS && line.ends_with("]}}\n"), "a chunk ends after {events} events");
    }
    Ok(())
}

fn term(cluster: &Cluster, node: usize) -> Result<u64> {
    let status = cluster.post(node, "/v3/maintenance/status", &json!({}))?;
    Ok(status.get("raftTerm").and_then(|it| it.as_str()).context("the status has no term")?.parse()?)
}
