//! Hosts in network namespaces, on one switch that leads nowhere else. Each has a directory, with a hosts file of its own.

use std::ffi::OsStr;
use std::fs;
use std::net::{IpAddr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::process::output;
use crate::tools::{self, Unavailable};

pub(crate) const NODES: [&str; 3] = ["db-0", "db-1", "db-2"];
pub(crate) const CLIENT: &str = "client";

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Family {
    Ipv4,
    Ipv6,
}

/// Dropping it removes the namespaces.
pub(crate) struct Network {
    family: Family,
    root: PathBuf,
    created: Vec<String>,
}

impl Network {
    pub(crate) fn create(root: PathBuf, family: Family) -> Result<Self> {
        tools::installed("ip", "iproute2")?;
        let mut network = Self { family, root, created: Vec::new() };
        let why =
            || Unavailable(format!("cannot create network namespaces with {family:?}; that needs root"));
        network.connect().with_context(why)?;
        Ok(network)
    }

    pub(crate) fn directory(&self, host: &str) -> PathBuf {
        self.root.join(host)
    }

    /// Runs a program on a host. `ip` gives it a mount namespace too, so nobody else sees its hosts file.
    pub(crate) fn command(&self, host: &str, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("ip");
        command.args([
            "netns",
            "exec",
            &namespace(host),
            "sh",
            "-c",
            r#"mount --bind "$0" /etc/hosts && exec "$@""#,
        ]);
        command.arg(self.directory(host).join("hosts")).arg(Path::new(&program));
        command
    }

    /// Gives the nodes the addresses with these last numbers, and updates their names.
    pub(crate) fn assign(&self, numbers: [u8; 3]) -> Result<()> {
        let mut hosts = String::new();
        for (node, number) in NODES.into_iter().zip(numbers) {
            ip(node, "address flush dev net scope global")?;
            hosts += &format!("{} {node}\n", self.add_address(node, number)?);
        }
        for host in NODES.into_iter().chain([CLIENT]) {
            // A real host would announce its new address.
            ip(host, "neighbour flush dev net")?;
            fs::write(self.directory(host).join("hosts"), &hosts)?;
        }
        Ok(())
    }

    fn connect(&mut self) -> Result<()> {
        self.add("switch")?;
        ip("switch", "link add switch up type bridge")?;
        for host in NODES.into_iter().chain([CLIENT]) {
            fs::create_dir_all(self.directory(host))?;
            self.add(host)?;
            ip("switch", &format!("link add to-{host} type veth peer name net netns {}", namespace(host)))?;
            ip("switch", &format!("link set to-{host} master switch up"))?;
            ip(host, "link set net up")?;
            ip(host, "link set lo up")?;
            if self.family == Family::Ipv6 {
                ip(host, "address delete 127.0.0.1/8 dev lo")?;
            }
        }
        self.add_address(CLIENT, 100)?;
        self.assign([1, 2, 3])
    }

    fn add(&mut self, host: &str) -> Result<()> {
        output(Command::new("ip").args(["netns", "add", &namespace(host)]))?;
        self.created.push(namespace(host));
        Ok(())
    }

    fn add_address(&self, host: &str, number: u8) -> Result<IpAddr> {
        let (address, rest) = match self.family {
            Family::Ipv4 => (IpAddr::from([10, 0, 0, number]), "24 dev net"),
            Family::Ipv6 => {
                (Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, number.into()).into(), "64 dev net nodad")
            }
        };
        ip(host, &format!("address add {address}/{rest}")).map(|()| address)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for name in &self.created {
            if let Err(error) = output(Command::new("ip").args(["netns", "delete", name])) {
                eprintln!("{error:#}");
            }
        }
    }
}

fn namespace(host: &str) -> String {
    format!("synod-deploy-{}-{host}", std::process::id())
}

fn ip(host: &str, arguments: &str) -> Result<()> {
    output(Command::new("ip").args(["-n", &namespace(host)]).args(arguments.split(' '))).map(drop)
}
