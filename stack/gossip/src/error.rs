use std::io;

use synod_udp::UdpError;

/// Why an instance can't start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The address is not of the form `host:port`, or its name is unknown.
    #[error("cannot use the address {address}: {source}")]
    Address {
        /// The address.
        address: String,
        /// The reason.
        source: io::Error,
    },
    /// The name or the metadata is too long, or the period is zero.
    #[error("invalid option: {0}")]
    Option(&'static str),
    /// The address is in use, or needs [`MemberOptions::keys`](crate::MemberOptions::keys).
    #[error(transparent)]
    Network(#[from] UdpError),
}

/// Why a command was not carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MembersError {
    /// Something was too long, or there was no room for a key. The text names the remedy. Nothing has changed.
    #[error("{0}")]
    Rejected(&'static str),
    /// This instance has stopped, because another process uses its id or its runtime has ended.
    #[error("this member has stopped")]
    Stopped,
}
