//! What a cluster needs on a real network: one configuration, host names, TLS and limits.

mod addresses;
mod bootstrap;
mod first_starts;
mod grown;
mod hosts;
mod identity;
mod joins;
mod limits;
#[cfg(target_os = "linux")]
mod meetings;
mod memory;
mod mistakes;
mod one_address;
mod restores;
mod roles;
mod rotation;
mod status_page;
mod tls;
mod wire;

use std::time::Duration;

use synod::{MemoryStorage, NodeBuilder};

use crate::support::{PROTOCOLS, Padding, Sum, SumNode, Total, assert_says, local, pass, soon};

fn builder(storage: &MemoryStorage) -> NodeBuilder<Sum> {
    local::<Sum>(storage.clone())
}

/// The future must end long before a client's timeout of an hour would.
const FOREVER: Duration = Duration::from_secs(3600);
