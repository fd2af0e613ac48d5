#![doc = include_str!("../README.md")]

mod address;
mod connected;
mod error;
mod event;
mod members;
mod options;
mod seeds;

pub use error::{JoinError, MembersError};
pub use event::Event;
pub use members::Members;
pub use options::MemberOptions;
pub use synod_membership::gossip::{Change, Entry, Member, State};
pub use synod_udp::{Keys, Mismatch, UdpError, Unauthenticated};

/// What `synod` needs to run the protocol on a node's port. It may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::members::{run_on_tcp, subscribe};
}
