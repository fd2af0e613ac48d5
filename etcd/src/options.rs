//! The settings of a server.

use std::time::Duration;

/// The settings of a [`Server`](crate::Server). Start with the defaults, and change fields. Use the same limits on all nodes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// This member's name in the member list. Default `default`.
    pub name: String,
    /// Where clients reach this member. Some clients take their endpoints from the member list. Default none.
    pub client_urls: Vec<String>,
    /// This member's peer URLs in the member list. Default: the node's address.
    pub peer_urls: Vec<String>,
    /// The longest request that writes. The node's `driver.max_frame_bytes` must be at least [`frame_bytes`](Self::frame_bytes). Default 1.5 MiB.
    pub max_request_bytes: usize,
    /// How many comparisons, and how many operations in each branch, a transaction may have. Default 128.
    pub max_txn_ops: usize,
    /// At this size of the state, puts and grants are refused. All of the state is in memory. Default 2 GiB.
    pub quota_bytes: u64,
    /// How many watches this node serves at once, including the callers that wait for a lock or an election. Default 65,536.
    pub max_watchers: usize,
    /// How many clients may be connected to each port. Default: that of [`synod::Limits::connections`].
    pub max_connections: usize,
    /// How often a quiet watch with `progress_notify` gets the current revision. Default ten minutes.
    pub progress_interval: Duration,
    /// How long a request may wait for the cluster. Default seven seconds.
    pub request_timeout: Duration,
    /// After this time without a quorum, requests and streams that require a leader fail. Default three seconds.
    pub no_leader_timeout: Duration,
    /// Lets the leader compact the history. Default none, so that clients must do that, as Kubernetes does.
    pub retention: Option<Retention>,
    /// The cost of bcrypt for new passwords, from 4 to 31. Default 10.
    pub bcrypt_cost: u32,
    /// How long a token is valid. Default five minutes.
    pub token_ttl: Duration,
    /// Whether that time begins again with each use of the token on this member. Default true.
    pub renews_tokens: bool,
    /// Whether a client without a token is the user that its certificate's common name names. Default true.
    pub certificates_name_users: bool,
    /// Whether the JSON gateway is served. Default true.
    pub has_gateway: bool,
    /// Whether the metrics include the duration of each call. Default false.
    pub times_calls: bool,
}

/// How much of the history an automatic compaction keeps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Retention {
    /// At least this many revisions.
    Revisions(u64),
    /// At least the revisions of this period.
    Period(Duration),
}

/// A message may exceed `max_request_bytes` by this much before it is refused unread, as in etcd.
const MESSAGE_SLACK_BYTES: usize = 512 << 10;

impl Default for Options {
    fn default() -> Self {
        Self {
            name: "default".to_owned(),
            client_urls: Vec::new(),
            peer_urls: Vec::new(),
            max_request_bytes: 1536 << 10,
            max_txn_ops: 128,
            quota_bytes: 2 << 30,
            max_watchers: 1 << 16,
            max_connections: synod::Limits::default().connections,
            progress_interval: Duration::from_secs(600),
            request_timeout: Duration::from_secs(7),
            no_leader_timeout: Duration::from_secs(3),
            retention: None,
            bcrypt_cost: 10,
            token_ttl: Duration::from_secs(300),
            renews_tokens: true,
            certificates_name_users: true,
            has_gateway: true,
            times_calls: false,
        }
    }
}

impl Options {
    /// The value for the node's `driver.max_frame_bytes` with which the largest request fits into the log.
    pub fn frame_bytes(&self) -> usize {
        self.message_bytes().saturating_add(4096)
    }

    pub(crate) fn message_bytes(&self) -> usize {
        self.max_request_bytes.saturating_add(MESSAGE_SLACK_BYTES)
    }

    /// Checks the ranges, as [`Server::start`](crate::Server::start) does. So a program can fail before it starts its node.
    ///
    /// # Errors
    /// Which option is out of range.
    pub fn check(&self) -> Result<(), &'static str> {
        let times = [self.progress_interval, self.request_timeout, self.no_leader_timeout];
        if !times.iter().all(|it| (Duration::from_millis(10)..=Duration::from_secs(86_400)).contains(it)) {
            return Err("the progress interval and the timeouts must be between 10 ms and a day");
        }
        if !(1024..=32 << 20).contains(&self.max_request_bytes) {
            return Err("the maximum of request bytes must be between 1 KiB and 32 MiB");
        }
        if !(4..=31).contains(&self.bcrypt_cost) || self.token_ttl < Duration::from_secs(1) {
            return Err(
                "the cost of bcrypt must be between 4 and 31, and the TTL of tokens at least a second",
            );
        }
        if self.max_txn_ops == 0 || self.quota_bytes == 0 || self.max_connections == 0 {
            return Err(
                "the quota and the maximums of transaction operations and connections must not be zero",
            );
        }
        Ok(())
    }
}
