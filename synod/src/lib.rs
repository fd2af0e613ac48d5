// The README describes all features.
#![cfg_attr(all(feature = "lease", feature = "membership", feature = "registers"), doc = include_str!("../README.md"))]
#![cfg_attr(
    not(all(feature = "lease", feature = "membership", feature = "registers")),
    doc = "See the README for what each feature adds."
)]
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "lease")]
mod locks;
#[cfg(feature = "membership")]
mod members;
#[cfg(feature = "raft")]
mod node;
#[cfg(feature = "registers")]
mod registers;
#[cfg(feature = "sim")]
pub mod sim;

#[cfg(all(feature = "idgen", feature = "lease"))]
pub use locks::MachineIds;
#[cfg(feature = "lease")]
pub use locks::{Held, Lock, LockError, LockHolder, LockTable, Locks};
#[cfg(feature = "membership")]
pub use members::{Event, JoinError, MemberOptions, Members, MembersError};
#[cfg(feature = "raft")]
pub use node::{
    Admin, AdminError, Folder, MemberStatus, Node, NodeOptions, NodeStatus, Opening, OperationError,
    Overview, Place, Protocol, Recovered, Start, StartError, UnknownProtocol, connect,
};
#[cfg(feature = "registers")]
pub use registers::{ChangeError, NodesError, Registers, RegistersError};
#[cfg(feature = "clock")]
pub use synod_clock as clock;
#[cfg(feature = "idgen")]
pub use synod_idgen as idgen;
#[cfg(feature = "lease")]
pub use synod_lease as lease;
#[cfg(any(feature = "membership", feature = "raft"))]
pub use synod_membership as membership;
#[cfg(feature = "raft")]
pub use synod_node::{Consistency, Handle, ProposeError, ReadError, Service, Status};
#[cfg(any(feature = "paxos", feature = "registers"))]
pub use synod_paxos as paxos;
#[cfg(feature = "raft")]
pub use synod_raft as raft;
#[cfg(feature = "raft")]
pub use synod_service::{
    self as service, App, CallError, Change, Client, Diverged, Replica, State, Watch, WatchError,
};
#[cfg(any(feature = "raft", feature = "registers"))]
pub use synod_tcp::Plaintext;
pub use synod_transport as transport;
#[cfg(feature = "membership")]
pub use synod_udp::{Keys, Unauthenticated};
