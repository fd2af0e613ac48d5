//! Hosts in network namespaces, on one switch that leads nowhere else. Each has a directory, with a hosts file of its own.

use std::ffi::OsStr;
use std::fs;
use std::net::{IpAddr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use synod_kit::output;
use xtask::tools::{self, Unavailable};

const SWITCH: &str = "switch";

/// A version of IP.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Family {
    /// 10.0.0.0/24.
    Ipv4,
    /// fd00::/64, and no IPv4 at all.
    Ipv6,
}

impl Family {
    /// The address with this last number.
    pub fn address(self, number: u8) -> IpAddr {
        match self {
            Self::Ipv4 => IpAddr::from([10, 0, 0, number]),
            Self::Ipv6 => Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, number.into()).into(),
        }
    }
}

/// Dropping it removes the namespaces.
pub struct Network {
    family: Family,
    root: PathBuf,
    hosts: Vec<String>,
}

impl Network {
    /// A switch without hosts. Their directories will be in `root`.
    pub fn create(root: PathBuf, family: Family) -> Result<Self> {
        tools::installed("ip", "iproute2")?;
        output(Command::new("ip").args(["netns", "add", &namespace(SWITCH)]))
            .with_context(|| Unavailable("cannot create network namespaces; that needs root".to_owned()))?;
        let network = Self { family, root, hosts: Vec::new() };
        ip(SWITCH, "link add switch up type bridge").map(|()| network)
    }

    /// Adds a host without an address.
    pub fn add_host(&mut self, host: &str) -> Result<()> {
        output(Command::new("ip").args(["netns", "add", &namespace(host)]))?;
        self.connect(host)
    }

    /// Makes this process a host. It must be in a network namespace of its own.
    pub fn add_own_host(&mut self, host: &str) -> Result<()> {
        let own = std::process::id().to_string();
        output(Command::new("ip").args(["netns", "attach", &namespace(host), &own]))?;
        self.connect(host)
    }

    /// Where a host keeps its files.
    pub fn directory(&self, host: &str) -> PathBuf {
        self.root.join(host)
    }

    /// Runs a program on a host. `ip` gives it a mount namespace too, so nobody else sees its hosts file.
    pub fn command(&self, host: &str, program: impl AsRef<OsStr>) -> Command {
        let mut command = inside(host, "sh");
        command.args(["-c", r#"mount --bind "$0" /etc/hosts && exec "$@""#]);
        command.arg(self.directory(host).join("hosts")).arg(Path::new(&program));
        command
    }

    /// Runs a program on the switch, whose ports are called `to-HOST`.
    pub fn on_switch(&self, program: &str) -> Command {
        inside(SWITCH, program)
    }

    /// Gives hosts the addresses with these last numbers. Afterwards, the hosts files have exactly their names.
    pub fn assign<'a>(&self, numbers: impl IntoIterator<Item = (&'a str, u8)>) -> Result<()> {
        let rest = if self.family == Family::Ipv4 { "24 dev net" } else { "64 dev net nodad" };
        let mut names = String::new();
        for (host, number) in numbers {
            let address = self.family.address(number);
            ip(host, "address flush dev net scope global")?;
            ip(host, &format!("address add {address}/{rest}"))
                .with_context(|| Unavailable(format!("cannot use {:?}", self.family)))?;
            names += &format!("{address} {host}\n");
        }
        for host in &self.hosts {
            // A real host would announce its new address.
            ip(host, "neighbour flush dev net")?;
            fs::write(self.directory(host).join("hosts"), &names)?;
        }
        Ok(())
    }

    fn connect(&mut self, host: &str) -> Result<()> {
        self.hosts.push(host.to_owned());
        fs::create_dir_all(self.directory(host))?;
        ip(SWITCH, &format!("link add to-{host} type veth peer name net netns {}", namespace(host)))?;
        ip(SWITCH, &format!("link set to-{host} master switch up"))?;
        ip(host, "link set net up")?;
        ip(host, "link set lo up")?;
        if self.family == Family::Ipv6 {
            ip(host, "address delete 127.0.0.1/8 dev lo")?;
        }
        Ok(())
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for host in self.hosts.iter().map(String::as_str).chain([SWITCH]) {
            if let Err(error) = output(Command::new("ip").args(["netns", "delete", &namespace(host)])) {
                eprintln!("{error:#}");
            }
        }
    }
}

fn namespace(host: &str) -> String {
    format!("synod-{}-{host}", std::process::id())
}

fn inside(host: &str, program: &str) -> Command {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &namespace(host), program]);
    command
}

fn ip(host: &str, arguments: &str) -> Result<()> {
    output(Command::new("ip").args(["-n", &namespace(host)]).args(arguments.split(' '))).map(drop)
}
