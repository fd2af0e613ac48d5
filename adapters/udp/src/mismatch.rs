//! Tells both sides why they can't hear each other.
//!
//! The receiver of a datagram with a wrong tag answers with a notice. Anybody can send such a datagram in another host's name, so a notice is
//! shorter than every datagram that causes one, there are few per second, and none is answered. A notice can't be authenticated either. It
//! repeats the rejected tag, which only somebody who has seen the datagram knows, and it changes nothing but a report.
//!
//! A notice is `0xD2`, one byte that says whether its sender has keys, and the rejected tag. A node sends at
//! most 16 per second, and believes one only if the tag is of one of its last 256 datagrams.

use std::collections::VecDeque;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use synod_transport::ids::ClusterId;
use tokio::sync::broadcast;
use tokio::time::Instant;

use crate::keys::{Keys, TAG_BYTES};
use crate::packet::{open, tag_of};

/// The first byte of a notice.
const NOTICE: u8 = 0xD2;
const NOTICES_PER_SECOND: usize = 16;
/// How many of the last datagrams a notice can refer to.
const SENT_TAGS: usize = 256;
/// In this time, an address is reported once, and at most [`REPORTS`] addresses are.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
const REPORTS: usize = 16;

/// Another node and this one reject each other's datagrams, because their keys or their clusters differ, or the other one doesn't encrypt. Its text names the cause and the
/// remedy.
///
/// It comes from datagrams that aren't authentic, so show it to an operator, but don't act on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Mismatch {
    address: SocketAddr,
    cause: Cause,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cause {
    OtherKeyOrCluster,
    OnlyThisNodeHasKeys,
    OnlyTheOtherHasKeys,
    OtherCluster,
    /// A node without keys can't tell the last two apart from a datagram.
    KeysOrOtherCluster,
    Unencrypted,
}

impl Mismatch {
    /// The address of the other node.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (cause, same) = match self.cause {
            Cause::OtherKeyOrCluster => {
                ("uses another key, or belongs to another cluster", "key and cluster")
            }
            Cause::OnlyThisNodeHasKeys => ("has no keys, but this node has", "key"),
            Cause::OnlyTheOtherHasKeys => ("has keys, but this node has none", "key"),
            Cause::OtherCluster => ("belongs to another cluster", "cluster"),
            Cause::KeysOrOtherCluster => {
                ("has keys, but this node has none, or it belongs to another cluster", "key and cluster")
            }
            Cause::Unencrypted => {
                let remedy = "if it runs release 7, it can't hear this node until you call `Keys::set_encryption(false)`";
                return write!(f, "the node at {} doesn't encrypt; {remedy}", self.address);
            }
        };
        write!(f, "the node at {} {cause}; if they belong together, give both the same {same}", self.address)
    }
}

pub(crate) struct Mismatches {
    has_keys: bool,
    cluster: ClusterId,
    /// The tags of the last datagrams, and where they went.
    sent: VecDeque<([u8; TAG_BYTES], SocketAddr)>,
    /// When the notices of the last second were sent.
    notices: VecDeque<Instant>,
    /// The reports of the last [`REPORT_INTERVAL`].
    reported: VecDeque<(Instant, SocketAddr)>,
    reports: broadcast::Sender<Mismatch>,
}

impl Mismatches {
    pub(crate) fn new(has_keys: bool, cluster: ClusterId) -> Self {
        let (sent, notices, reported) = Default::default();
        Self { has_keys, cluster, sent, notices, reported, reports: broadcast::Sender::new(REPORTS) }
    }

    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Mismatch> {
        self.reports.subscribe()
    }

    pub(crate) fn sent(&mut self, packet: &[u8], to: SocketAddr) {
        self.sent.truncate(SENT_TAGS - 1);
        tag_of(packet).into_iter().for_each(|tag| self.sent.push_front((*tag, to)));
    }

    /// Reports a notice about one of our datagrams. Returns false for everything else.
    pub(crate) fn take_notice(&mut self, packet: &[u8]) -> bool {
        let [NOTICE, has_keys @ (0 | 1), tag @ ..] = packet else { return false };
        let Some(&(_, address)) = self.sent.iter().find(|(sent, _)| sent == tag) else { return false };
        let cause = match (self.has_keys, *has_keys == 1) {
            (true, true) => Cause::OtherKeyOrCluster,
            (true, false) => Cause::OnlyThisNodeHasKeys,
            (false, true) => Cause::OnlyTheOtherHasKeys,
            (false, false) => Cause::OtherCluster,
        };
        self.report(address, cause);
        true
    }

    /// Reports a rejected packet if it looks like a datagram of ours, and returns the notice for its sender.
    pub(crate) fn rejected(&mut self, packet: &[u8], source: SocketAddr) -> Option<Vec<u8>> {
        let (tag, now) = (tag_of(packet)?, Instant::now());
        self.notices.retain(|sent| now - *sent < Duration::from_secs(1));
        if self.notices.len() >= NOTICES_PER_SECOND {
            return None;
        }
        self.notices.push_back(now);
        let cause = if !self.has_keys {
            Cause::KeysOrOtherCluster
        } else if open(packet, &Keys::public(), self.cluster).is_some() {
            Cause::OnlyThisNodeHasKeys
        } else {
            Cause::OtherKeyOrCluster
        };
        self.report(source, cause);
        Some([&[NOTICE, self.has_keys.into()][..], tag].concat())
    }

    /// Reports a node whose datagram was accepted, although only this one encrypts.
    pub(crate) fn unencrypted(&mut self, source: SocketAddr) {
        self.report(source, Cause::Unencrypted);
    }

    fn report(&mut self, address: SocketAddr, cause: Cause) {
        let (address, now) = (SocketAddr::new(address.ip().to_canonical(), address.port()), Instant::now());
        self.reported.retain(|(at, _)| now - *at < REPORT_INTERVAL);
        if self.reported.len() < REPORTS && self.reported.iter().all(|(_, it)| *it != address) {
            self.reported.push_back((now, address));
            let mismatch = Mismatch { address, cause };
            tracing::warn!("{mismatch}");
            // An error means that nobody has subscribed.
            let _ = self.reports.send(mismatch);
        }
    }
}
