//! What a cluster offers besides consensus, each with its client and its server. Any protocol may order their commands.

pub(crate) mod admin;
pub(crate) mod backup;
pub(crate) mod builtin;
pub(crate) mod dispatch;
pub(crate) mod groups;
pub(crate) mod locks;
pub(crate) mod permissions;
pub(crate) mod redundancy;
pub(crate) mod registers;
pub(crate) mod shared_log;
pub(crate) mod supervision;
mod time_reset;
