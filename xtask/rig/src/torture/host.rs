//! The names, addresses and paths of the hosts in a sandbox.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use crate::network::Family;
use anyhow::{Context as _, Result};
use serde::de::DeserializeOwned;

use crate::torture::control::{self, Request};

/// The last number of its address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Host(pub(crate) u8);

impl Host {
    /// Where the first process of the sandbox runs, with all clients.
    pub(crate) const CLIENT: Self = Self(100);

    pub(crate) fn ip(self) -> IpAddr {
        Family::Ipv4.address(self.0)
    }

    pub(crate) fn address(self) -> SocketAddr {
        SocketAddr::new(self.ip(), 7000)
    }

    /// The mount point of its disk.
    pub(crate) fn disk(self) -> PathBuf {
        format!("/run/disks/{self}").into()
    }

    pub(crate) fn data(self) -> PathBuf {
        self.disk().join("data")
    }

    pub(crate) fn control(self) -> PathBuf {
        format!("/run/{self}.socket").into()
    }

    pub(crate) fn ask<T: DeserializeOwned>(self, request: &Request) -> Result<T> {
        control::ask(&self.control(), request).with_context(|| self.to_string())
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::CLIENT { f.write_str("client") } else { write!(f, "db-{}", self.0) }
    }
}
