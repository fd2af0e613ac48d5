//! A cluster on real files, whose nodes can be stopped and damaged.

use std::time::Duration;

use futures_util::future::try_join_all;
use synod::testing::MemoryNetwork;
use synod::{Consistency, NodeBuilder, NodeOptions, Protocol, Start};
use synod_kit::until_async;

use super::soon;
use crate::support::{Hosts, TextNode, Texts, set_timeouts};

pub(crate) struct Replicas {
    pub(crate) nodes: Vec<TextNode>,
    pub(crate) site: Hosts,
    /// Everything that was acknowledged.
    texts: Vec<String>,
}

impl Replicas {
    pub(crate) async fn start(count: usize, protocol: Protocol, options: fn(&mut NodeOptions)) -> Self {
        let site = Hosts::on_disk(&MemoryNetwork::new(), move |it| {
            it.protocol = protocol;
            set_timeouts(it, 300, 30);
            options(it);
        });
        let start = |at| site.builder(at, Texts::default()).bootstrap(&site.addresses[..count]);
        let nodes = soon(try_join_all((0..count).map(start))).await.unwrap();
        Self { nodes, site, texts: Vec::new() }
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.site.addresses[..self.nodes.len()].to_vec()
    }

    pub(crate) fn builder(&self, at: usize) -> NodeBuilder<Texts> {
        self.site.builder(at, Texts::default())
    }

    pub(crate) async fn restart(&mut self, at: usize) {
        self.nodes[at] = self.site.start(at, Start::Existing).await;
    }

    pub(crate) async fn write(&mut self, through: usize, count: usize, bytes: usize) {
        let client = self.nodes[through].client().with_timeout(Duration::from_secs(60));
        for _ in 0..count {
            let more = ".".repeat(bytes) + &self.texts.len().to_string();
            assert_eq!(client.call(&more).await.unwrap().0, self.texts.len() + 1);
            self.texts.push(more);
        }
    }

    /// Waits until the node has every write.
    pub(crate) async fn assert_current(&self, at: usize) {
        let read = async || self.nodes[at].read(Consistency::Linearizable, |text| text.0.clone()).await;
        until_async(async || read().await.is_ok()).await;
        assert!(soon(read()).await.unwrap() == self.texts, "node {at} has another text");
    }

    /// Waits until every node knows that the running ones are the members, and vote.
    pub(crate) async fn settle(&self) {
        let ids = || self.nodes.iter().map(|node| node.identity().id);
        for node in &self.nodes {
            soon(node.wait_for_members(|it| {
                it.iter().count() == self.nodes.len() && !it.is_joint() && ids().all(|id| it.votes(id))
            }))
            .await;
            until_async(async || node.is_joined()).await;
        }
    }
}
