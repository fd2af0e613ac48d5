//! Gossip-based membership and failure detection.
//!
//! If every node pinged every other one, a group of 1000 would send a million pings per second. With [`Gossip`], each node tests
//! just one other per second, and tells everybody what it has found out by adding a few bytes to messages that it sends anyway. The
//! load per node and the time to detect a crash don't depend on the size of the group.
//!
//! ```text
//!   1 ──ping──▶ 2          2 doesn't answer, so 1 asks others: perhaps only the link is broken.
//!   1 ──ping for 2──▶ 3 ──ping──▶ 2
//!                          Nobody gets an answer. 1 suspects 2 and spreads the news.
//!   2 ──"I'm alive"──▶ …   If 2 doesn't object in time, it is dead.
//! ```
//!
//! The protocol is SWIM (Das, Gupta, Motivala, 2002) with Lifeguard (Dadgar, Phillips, Currey, 2018): a node that gets few answers
//! assumes that it may be the slow one, and lengthens its timeouts.
//!
//! [`Gossip`] is a [`Machine`](synod_traits::machine::Machine), so a driver has to connect it to a network. The crate `synod-gossip` does that for UDP,
//! and `RawNode` of `synod-transport` for your own event loop.
//! A driver of your own must send each node's id along with its messages, and pass that id as the sender. An address doesn't identify
//! a node, because another process may have taken it over.
//!
//! Unlike in SWIM, a node announces its own start, metadata and goodbye directly, because gossip stalls when
//! many leave together. Two clusters never mix.
//!
//! # Values
//! Members can set and delete small values. A write beats every write of its key that its member has seen. Of two concurrent writes, the one
//! that is later by its member's wall clock wins. A member sends each write once to all others, which repair losses by comparing hashes.
//!
//! A member gives up a value only for the write that replaces it, or on the evidence that its key was deleted. That evidence is limited:
//!
//! - A deletion also beats earlier writes that it hasn't seen, but only while it is among the latest 1024 deletions.
//! - Members remember the latest 1024 processes whose writes are all obsolete. If a member is cut off for longer than that, it can bring back
//!   a deleted value of an older process. One of release 7 can do so after 1024 deletions.

mod contact;
mod exchange;
mod joining;
mod learning;
mod leaving;
mod ledger;
mod member;
mod message;
mod options;
mod probing;
mod recent;
mod reconnect;
mod release7;
mod spread;
mod state;
mod step;
mod store;
mod sync;
mod table;
mod telling;
mod value;
mod writes;

pub use member::{MAX_METADATA, MAX_NAME, Member, State, Version, id_of};
pub use message::Packet;
pub use options::Options;
pub use state::{Command, Gossip, News};
pub use table::Change;
pub use value::{Entry, MAX_KEY, MAX_KEYS, MAX_VALUE};
