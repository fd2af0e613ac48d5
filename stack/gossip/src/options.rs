use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use synod_membership::gossip::{MAX_METADATA, MAX_NAME, id_of};
use synod_tcp::split_addresses;
use synod_transport::ids::ClusterId;
use synod_udp::{Keys, Unauthenticated};

use crate::error::JoinError;
use synod_tcp::parse_address;

/// Options of [`Members`](crate::Members). Start with [`MemberOptions::new`] and change fields.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MemberOptions {
    /// The id of this instance. No other running instance may have it.
    ///
    /// If two have it, the older one gets `Event::Replaced` after some periods, and stops.
    pub id: u64,
    /// The name that the others see in their lists, of at most 255 bytes. It is empty if the id was given as a number.
    pub name: String,
    /// The address to listen on, with UDP and TCP, such as `0.0.0.0:7000`. With keys, a name that this host maps to
    /// loopback, as Debian does with its own name, stands for all addresses. `localhost` and IP addresses mean what they say.
    ///
    /// Datagrams have at most 1400 bytes.
    pub listen: String,
    /// Addresses of some other instances. Names are looked up again every 10 s, and up to eight addresses
    /// of a name are used at a time.
    ///
    /// If the only seed restarts, the others find it within a second, or within 10 s if they hadn't noticed
    /// that it was gone.
    pub seeds: Vec<String>,
    /// The address that others use, if it isn't the one that this instance listens on, such as behind NAT.
    ///
    /// By default, an instance that listens on `0.0.0.0` announces the address from which it reaches its
    /// seeds or the other members.
    pub advertise: Option<SocketAddr>,
    /// The name of the group. Instances with different names stay apart, and report a [`Mismatch`](crate::Mismatch). That matters
    /// when one starts at the address of another group's lost member.
    pub cluster: String,
    /// Secret keys that all instances share. Needed if any of them is on another host.
    ///
    /// Instances with different keys get an `Event::Mismatch`, and log the other's address and the cause.
    /// Both keep running, because a message with the wrong key proves nothing.
    pub keys: Option<Keys>,
    /// Whether instances on other hosts are allowed without keys.
    pub unauthenticated: Unauthenticated,
    /// What this instance says about itself, at most 512 bytes together with its name.
    pub metadata: Bytes,
    /// Each instance tests one other in this time. A crash is first suspected after 1.6 periods on average. Default 1 s.
    ///
    /// If most members crash at once, the survivors suspect their own network and lengthen their timeouts.
    /// With the default, detection takes up to 3 minutes if 27 of 30 crash.
    pub period: Duration,
}

impl MemberOptions {
    /// The default options for a member of the named group. `id` is a number, or a name whose hash becomes the id.
    #[expect(clippy::needless_pass_by_value, reason = "callers pass numbers and `&str`")]
    pub fn new<S: ToString>(
        group: impl Into<String>,
        id: impl ToString,
        listen: impl Into<String>,
        seeds: impl IntoIterator<Item = S>,
    ) -> Self {
        let name = id.to_string();
        Self {
            id: id_of(&name).get(),
            name: if name.parse::<u64>().is_ok() { String::new() } else { name },
            listen: listen.into(),
            seeds: seeds.into_iter().map(|seed| seed.to_string()).collect(),
            advertise: None,
            cluster: group.into(),
            keys: None,
            unauthenticated: Unauthenticated::default(),
            metadata: Bytes::new(),
            period: Duration::from_secs(1),
        }
    }

    pub(crate) fn check(&self) -> Result<(), JoinError> {
        if self.name.len() > MAX_NAME {
            return Err(JoinError::Option("the name is longer than 255 bytes"));
        }
        if self.metadata.len() + self.name.len() + usize::from(!self.name.is_empty()) > MAX_METADATA {
            return Err(JoinError::Option("the metadata is longer than 512 bytes, less the name"));
        }
        if self.period.is_zero() {
            return Err(JoinError::Option("the period is zero"));
        }
        // Check only the syntax of the seeds. A name that doesn't resolve yet may do so later, but one without a port never works.
        split_addresses(&self.seeds).into_iter().try_for_each(|address| match parse_address(&address) {
            Ok(_) => Ok(()),
            Err(source) => Err(JoinError::Address { address, source }),
        })
    }

    /// The hash of the group's name (FNV-1a).
    pub(crate) fn cluster_id(&self) -> ClusterId {
        const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
        let start = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d_u128;
        ClusterId(
            self.cluster.bytes().fold(start, |hash, byte| (hash ^ u128::from(byte)).wrapping_mul(PRIME)),
        )
    }
}
