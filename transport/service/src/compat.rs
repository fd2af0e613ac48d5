//! What travels as text for the sake of earlier releases.

use crate::error::CallError;

/// The prefix of a refusal's text that makes it a [`CallError::DiskFull`]. It travels as an ordinary refusal, so clients of earlier releases
/// can read it.
pub const DISK_FULL: &str = "the disk is full";

/// The error that a node's refusal stands for.
pub fn read_refusal(why: String) -> CallError {
    if why.starts_with(DISK_FULL) { CallError::DiskFull(why) } else { CallError::Refused(why) }
}
