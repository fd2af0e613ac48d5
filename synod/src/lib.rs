// The README describes all features.
#![cfg_attr(all(feature = "membership", feature = "registers"), doc = include_str!("../README.md"))]
#![cfg_attr(not(all(feature = "membership", feature = "registers")), doc = "See the README.")]
#![cfg_attr(docsrs, feature(doc_cfg))]

// The layers, from the bottom up. Each imports only earlier ones: see `ARCHITECTURE.md`.
#[cfg(feature = "raft")]
mod address;

#[cfg(any(feature = "membership", feature = "raft"))]
pub mod membership;

#[cfg(feature = "raft")]
mod base;

#[cfg(any(feature = "lock-store", feature = "raft"))]
mod locks;

#[cfg(feature = "raft")]
mod net;

#[cfg(feature = "raft")]
mod storage;

#[cfg(feature = "raft")]
mod replica;

#[cfg(feature = "raft")]
mod services;

#[cfg(any(feature = "membership", feature = "registers"))]
mod standalone;

#[cfg(feature = "raft")]
mod cluster;

#[cfg(feature = "raft")]
mod api;

#[cfg(feature = "raft")]
pub mod testing;

#[cfg(feature = "config")]
pub use api::config::{Config, ConfigError};
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub use api::fuzzing;
#[cfg(feature = "http")]
pub use api::http;
#[cfg(feature = "process")]
pub use api::process;
#[cfg(feature = "sim")]
pub use api::sim;
#[cfg(feature = "membership")]
pub use standalone::members::{Event, JoinError, MemberOptions, Members, MembersError};
#[cfg(feature = "registers")]
pub use standalone::registers::{NodesError, Registers, RegistersError};
#[cfg(feature = "clock")]
pub use synod_clock as clock;
#[cfg(feature = "membership")]
pub use synod_gossip::{Keys, Unauthenticated};
#[cfg(feature = "idgen")]
pub use synod_idgen as idgen;
#[cfg(feature = "lock-store")]
pub use synod_locks::store as lock_store;
#[cfg(all(feature = "idgen", any(feature = "lock-store", feature = "raft")))]
pub use synod_locks::{MachineIds, Snowflakes};
#[cfg(any(feature = "paxos", feature = "registers"))]
pub use synod_paxos as paxos;
#[cfg(feature = "tls")]
pub use synod_tcp::{Authority, Credentials, Issued, PemFiles, Tls, TlsError, TlsMode};
pub use synod_transport as transport;
#[cfg(feature = "raft")]
pub use {
    api::builder::NodeBuilder,
    api::data_directory::DataDirectory,
    api::node::Node,
    api::remote::{Remote, connect},
    api::{backup, groups, internal},
    base::error::{Loss, OperationError, StartError},
    base::limits::Limits,
    base::message::program::{MemberVersion, NodeDetails},
    base::message::{MemberStatus, NodeStatus, Overview, SnapshotReport},
    base::options::{DiskOptions, NodeOptions},
    base::protocol::{Protocol, UnknownProtocol},
    cluster::entry::Start,
    services::admin::{Admin, AdminError},
    services::locks::LockTable,
    services::registers::{ChangeError, RegisterClient},
    storage::directory::Recovered,
    storage::record::NodeIdentity,
    storage::recovery::RecoveryOptions,
    storage::{MemoryStorage, Storage, StoreContext},
    synod_node::{Consistency, Handle, ProposeError, ReadError, Service, Status},
    synod_raft as raft,
    synod_service::{
        self as service, App, ApplyError, CallError, Change, Client, Context, CowMap, Diverged, Fence,
        Queries, Query, Replica, State, TimerId, Watch, WatchError,
    },
    synod_tcp::{Listener, Network, Plaintext, Role, Stream, Tcp, parse_address},
};
#[cfg(any(feature = "lock-store", feature = "raft"))]
pub use {
    locks::Locks,
    synod_lease as lease,
    synod_locks::{Held, Lock, LockError, LockHolder, LockInfo, LockPage},
};

/// Tests the examples on these pages.
#[cfg(all(doctest, unix, feature = "paxos"))]
#[doc = concat!(include_str!("../../docs/groups.md"), include_str!("../../docs/applications.md"))]
struct Compose;

#[cfg(all(doctest, feature = "tls"))]
#[doc = include_str!("../../docs/security.md")]
struct Security;
