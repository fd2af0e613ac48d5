// The README describes all features.
#![cfg_attr(all(feature = "membership", feature = "registers"), doc = include_str!("../README.md"))]
#![cfg_attr(not(all(feature = "membership", feature = "registers")), doc = "See the README.")]
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(any(feature = "membership", feature = "raft"))]
mod address;
#[cfg(feature = "raft")]
mod admin;
#[cfg(feature = "raft")]
mod builtin;
#[cfg(feature = "raft")]
mod compat;
#[cfg(feature = "config")]
mod config;
#[cfg(feature = "raft")]
mod copies;
#[cfg(feature = "raft")]
mod endpoint;
#[cfg(feature = "raft")]
mod environment;
#[cfg(feature = "raft")]
mod error;
#[cfg(feature = "raft")]
pub mod groups;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "raft")]
mod identity;
#[cfg(feature = "raft")]
mod limits;
#[cfg(feature = "raft")]
mod locks;
#[cfg(feature = "membership")]
mod members;
#[cfg(feature = "raft")]
mod node;
#[cfg(feature = "raft")]
mod permissions;
#[cfg(feature = "raft")]
mod refusals;
#[cfg(feature = "raft")]
mod register_client;
#[cfg(feature = "registers")]
mod registers;
#[cfg(feature = "raft")]
mod remote;
#[cfg(feature = "raft")]
mod retry;
#[cfg(feature = "raft")]
mod rpc;
#[cfg(feature = "raft")]
mod security;
#[cfg(feature = "sim")]
pub mod sim;
#[cfg(feature = "raft")]
mod storage;
#[cfg(feature = "raft")]
pub mod testing;

#[cfg(feature = "config")]
pub use config::{Config, ConfigError};
#[cfg(all(feature = "idgen", feature = "raft"))]
pub use locks::{MachineIds, Snowflakes};
#[cfg(feature = "membership")]
pub use members::{Event, JoinError, MemberOptions, Members, MembersError};
#[cfg(feature = "registers")]
pub use registers::{NodesError, Registers, RegistersError};
#[cfg(feature = "clock")]
pub use synod_clock as clock;
#[cfg(feature = "idgen")]
pub use synod_idgen as idgen;
#[cfg(any(feature = "membership", feature = "raft"))]
pub use synod_membership as membership;
#[cfg(any(feature = "paxos", feature = "registers"))]
pub use synod_paxos as paxos;
#[cfg(feature = "tls")]
pub use synod_tcp::{Authority, Credentials, Issued, Tls, TlsError, TlsMode};
pub use synod_transport as transport;
#[cfg(feature = "membership")]
pub use synod_udp::{Keys, Unauthenticated};
#[cfg(feature = "raft")]
pub use {
    admin::{Admin, AdminError},
    compat::Opening,
    error::{OperationError, StartError},
    limits::Limits,
    locks::{Held, Lock, LockError, LockHolder, LockInfo, LockPage, LockTable, Locks},
    node::{
        DiskOptions, Folder, Node, NodeBuilder, NodeOptions, Place, Protocol, Recovered, Start,
        UnknownProtocol,
    },
    register_client::{ChangeError, RegisterClient},
    remote::{Remote, connect},
    rpc::{MemberStatus, NodeStatus, Overview},
    storage::{MemoryStorage, Storage, StoreContext},
    synod_lease as lease,
    synod_node::{Consistency, Handle, ProposeError, ReadError, Service, Status},
    synod_raft as raft,
    synod_service::{
        self as service, App, CallError, Change, Client, CowMap, Diverged, Fence, Queries, Query, Replica,
        State, Watch, WatchError,
    },
    synod_tcp::{Listener, Network, Plaintext, Role, Stream, Tcp, parse_address},
};

/// Tests the examples on these pages.
#[cfg(all(doctest, unix, feature = "paxos"))]
#[doc = concat!(include_str!("../../docs/compose.md"), include_str!("../../docs/groups.md"))]
struct Compose;

#[cfg(feature = "raft")]
pub mod backup;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub use rpc::fuzzing;

#[cfg(all(doctest, feature = "tls"))]
#[doc = include_str!("../../docs/security.md")]
struct Security;
