//! What nodes do with their data directories: foreign files, damage, full disks, restored backups and later versions.
#![cfg(all(feature = "paxos", feature = "registers"))]

mod advice;
mod copies;
mod files;
mod garbage;
mod harm;
mod hosts;
mod lost;
mod repair;
mod running;

use crate::support::{Sum, soon};
