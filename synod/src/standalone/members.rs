//! Which instances of an application are running.

pub use synod_gossip::{Event, JoinError, MemberOptions, Members, MembersError};
