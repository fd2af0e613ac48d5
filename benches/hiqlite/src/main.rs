//! One of three hiqlite nodes. `cargo xtask bench sqlite` starts it.
//!
//! Its arguments are the data directory, its id, when its log syncs, and the two addresses of each node.

#[path = "../../src/bin/bench-sqlite/workload.rs"]
mod workload;

use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use hiqlite::{Client, LogSync, Node, NodeConfig};

use workload::{COUNT, Database, INSERT, Order, SCHEMA};

const SECRET: &str = "only for a benchmark on loopback";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Vec::from_iter(std::env::args().skip(1));
    let [data, id, sync, addresses @ ..] = args.as_slice() else { bail!("arguments are missing") };
    let node =
        |(id, [raft, api]): (u64, &[String; 2])| Node { id, addr_raft: raft.clone(), addr_api: api.clone() };
    // A snapshot copies the whole database, by default after every 10,000 entries.
    let mut raft_config = NodeConfig::default_raft_config(1_000_000);
    raft_config.max_payload_entries = 1024;
    let config = NodeConfig {
        node_id: id.parse()?,
        nodes: (1..).zip(addresses.as_chunks().0).map(node).collect(),
        listen_addr_api: "127.0.0.1".into(),
        listen_addr_raft: "127.0.0.1".into(),
        data_dir: data.clone().into(),
        wal_sync: LogSync::try_from(sync.as_str()).map_err(|error| anyhow!("{error}"))?,
        raft_config,
        secret_raft: SECRET.to_owned(),
        secret_api: SECRET.to_owned(),
        ..NodeConfig::default()
    };
    let client = hiqlite::start_node(config).await?;
    let poll = || tokio::time::sleep(Duration::from_millis(50));
    while client.metrics_db().await?.membership_config.voter_ids().count() < 3 {
        poll().await;
    }
    client.wait_until_healthy_db().await;
    if id == "1" {
        client.batch(SCHEMA).await?.into_iter().try_for_each(|result| result.map(drop))?;
    }
    while client
        .query_raw("SELECT name FROM sqlite_schema WHERE name = 'orders'", Vec::new())
        .await?
        .is_empty()
    {
        poll().await;
    }
    workload::serve(Hiqlite(client)).await
}

#[derive(Clone)]
struct Hiqlite(Client);

impl Database for Hiqlite {
    async fn insert(&self, Order { customer, email, cents, note }: Order) -> Result<()> {
        let params = vec![i64::from(customer).into(), email.into(), i64::from(cents).into(), note.into()];
        self.0.execute(INSERT, params).await?;
        Ok(())
    }

    async fn rows(&self) -> Result<u64> {
        Ok(self.0.query_raw_one(COUNT, Vec::new()).await?.try_get::<i64>("count")?.try_into()?)
    }

    async fn is_leader(&self) -> Result<bool> {
        let metrics = self.0.metrics_db().await?;
        Ok(metrics.current_leader == Some(metrics.id))
    }
}
