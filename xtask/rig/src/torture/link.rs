//! The link between a host and the switch, and how it breaks.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use synod_kit::process::append;
use synod_kit::{Piped, TIMEOUT, output};
use xtask::tools::installed;

use crate::network::Network;
use crate::process::in_parallel;
use crate::torture::host::Host;

/// How much a slow link buffers before it drops packets.
const QUEUE: &str = "100ms";

pub(crate) fn check_tools() -> Result<()> {
    installed("tc", "iproute2")
        .and(installed("ss", "iproute2"))
        .and(installed("iptables", "iptables"))
        .map(drop)
}

/// A rule in the firewall of a host.
pub(crate) struct Rule {
    host: Host,
    table: &'static str,
    /// The chain, the matches and the target.
    words: String,
}

impl Rule {
    /// The host gets nothing from these senders.
    pub(crate) fn deafen(network: &Network, host: Host, senders: &[Host]) -> Result<Self> {
        let senders = Vec::from_iter(senders.iter().map(|it| it.ip().to_string())).join(",");
        Self { host, table: "filter", words: format!("INPUT -s {senders} -j DROP") }.add(network)
    }

    /// The host loses this share of what it gets.
    pub(crate) fn lose(network: &Network, host: Host, percent: u64) -> Result<Self> {
        let words = format!("INPUT -m statistic --mode random --probability 0.{percent:02} -j DROP");
        Self { host, table: "filter", words }.add(network)
    }

    pub(crate) fn remove(self, network: &Network) -> Result<()> {
        self.change(network, "-D")
    }

    fn add(self, network: &Network) -> Result<Self> {
        self.change(network, "-A").map(|()| self)
    }

    fn change(&self, network: &Network, verb: &str) -> Result<()> {
        let mut iptables = network.command(&self.host.to_string(), "iptables");
        output(iptables.args(["-t", self.table, verb]).args(self.words.split(' '))).map(drop)
    }
}

/// A firewall that has lost its state: it drops the packets of the connections that were open, and lets new ones pass.
pub(crate) struct Firewall {
    /// For each host, one rule for each of its ends of a connection.
    rules: Vec<(Host, Vec<String>)>,
}

impl Firewall {
    pub(crate) fn forget(network: &Network, hosts: &[Host]) -> Result<Self> {
        let rules = |host: &Host| {
            let mut ss = network.command(&host.to_string(), "ss");
            let sockets = output(ss.args(["--no-header", "--tcp", "--numeric", "state", "established"]))?;
            Ok((*host, sockets.lines().map(rule_for).collect::<Result<_>>()?))
        };
        let firewall = Self { rules: hosts.iter().map(rules).collect::<Result<_>>()? };
        ensure!(firewall.connections() > 0, "ss lists no connections");
        firewall.change(network, "-A").map(|()| firewall)
    }

    pub(crate) fn connections(&self) -> usize {
        self.rules.iter().map(|(_, rules)| rules.len()).sum::<usize>() / 2
    }

    pub(crate) fn remove(self, network: &Network) -> Result<()> {
        self.change(network, "-D")
    }

    /// On all hosts at once, so that none has a head start.
    fn change(&self, network: &Network, verb: &str) -> Result<()> {
        let change = |(host, rules): &(Host, Vec<String>)| {
            let (name, lines) = (host.to_string(), rules.iter().map(|rule| format!("{verb} {rule}\n")));
            let path = network.directory(&name).join("firewall.rules");
            fs::write(&path, format!("*filter\n{}COMMIT\n", String::from_iter(lines)))?;
            output(network.command(&name, "iptables-restore").args(["--wait", "--noflush"]).arg(path))
                .map(drop)
        };
        in_parallel(&self.rules, change).map(drop)
    }
}

/// A line of `ss` has the lengths of two queues, the local address, and that of the peer.
fn rule_for(socket: &str) -> Result<String> {
    let mut addresses = socket.split_whitespace().skip(2).map_while(|it| it.parse::<SocketAddr>().ok());
    let (own, peer) =
        addresses.next().zip(addresses.next()).with_context(|| format!("ss says {socket:?}"))?;
    let (source, from, to) = (peer.ip().to_canonical(), peer.port(), own.port());
    Ok(format!("INPUT -p tcp -s {source} --sport {from} --dport {to} -j DROP"))
}

/// A link with a limited rate in both directions, and a longer round trip.
pub(crate) struct SlowLink {
    host: Host,
    delay: Option<(Rule, Piped)>,
}

impl SlowLink {
    /// The whole delay is on the way to the host. TCP can't tell.
    pub(crate) fn create(network: &Network, host: Host, megabits: u64, round_trip: Duration) -> Result<Self> {
        // What the link carries in 4 ms, and at least ten packets.
        let burst = (megabits * 500).max(16_000);
        change_queues(
            network,
            host,
            "add",
            &format!("root tbf rate {megabits}mbit burst {burst} latency {QUEUE}"),
        )?;
        if round_trip.is_zero() {
            return Ok(Self { host, delay: None });
        }
        let mut command = network.command(&host.to_string(), std::env::current_exe()?);
        let log = network.directory(&host.to_string()).join("delay.log");
        command.args(["delay", &round_trip.as_millis().to_string()]).stderr(append(&log)?);
        let mut process = Piped::start(&mut command)?;
        process.receive(TIMEOUT).with_context(|| format!("cannot delay packets; see {}", log.display()))?;
        // In another table than the rules that drop, because a delayed packet skips the rest of its table.
        let rule = Rule { host, table: "mangle", words: "INPUT -i net -j NFQUEUE --queue-num 0".to_owned() };
        Ok(Self { host, delay: Some((rule.add(network)?, process)) })
    }

    /// What has gone to the host so far, with all headers.
    pub(crate) fn sent_bytes(&self, network: &Network) -> Result<u64> {
        let port = format!("to-{}", self.host);
        let queues = output(network.on_switch("tc").args(["-s", "-json", "qdisc", "show", "dev", &port]))?;
        let queues: Value = serde_json::from_str(&queues)?;
        queues.pointer("/0/bytes").and_then(Value::as_u64).context("tc has counted no bytes")
    }

    pub(crate) fn remove(self, network: &Network) -> Result<()> {
        if let Some((rule, _process)) = self.delay {
            rule.remove(network)?;
        }
        change_queues(network, self.host, "delete", "root")
    }
}

fn change_queues(network: &Network, host: Host, verb: &str, words: &str) -> Result<()> {
    let ends = [
        (network.on_switch("tc"), format!("to-{host}")),
        (network.command(&host.to_string(), "tc"), "net".to_owned()),
    ];
    for (mut tc, device) in ends {
        output(tc.args(["qdisc", verb, "dev", &device]).args(words.split(' ')))?;
    }
    Ok(())
}
