//! Turns the options for a preferred leader into the one number that a node announces.

use std::net::{IpAddr, SocketAddr};

/// Zero for a node that isn't preferred. `given` decides first, then the node's position in `nodes`, and then its zone's position in `zones`.
pub(crate) fn priority(
    given: u8,
    (nodes, name, address): (&[String], Option<&str>, SocketAddr),
    (zones, zone): (&[String], &str),
) -> u32 {
    // All entries after the 254th are equal.
    let score = |at: Option<usize>| at.map_or(0, |at| (u8::MAX - u8::try_from(at).unwrap_or(u8::MAX)).max(1));
    let by_node = nodes.iter().position(|entry| is_named(entry, name, address));
    let by_zone = zones.iter().position(|entry| entry == zone);
    u32::from_be_bytes([0, given, score(by_node), score(by_zone)])
}

/// Whether an entry is the advertised `host:port`, its host, or the first labels of that host name.
fn is_named(entry: &str, name: Option<&str>, address: SocketAddr) -> bool {
    if let Ok(entry) = entry.parse::<SocketAddr>() {
        return entry == address;
    }
    if let Ok(entry) = entry.trim_matches(['[', ']']).parse::<IpAddr>() {
        return entry == address.ip();
    }
    let name = name.filter(|name| name.parse::<SocketAddr>().is_err());
    let Some((host, port)) = name.and_then(|name| name.rsplit_once(':')) else { return false };
    let (wanted, wanted_port) = entry.rsplit_once(':').unwrap_or((entry, port));
    let (host, wanted) = (host.to_ascii_lowercase(), wanted.to_ascii_lowercase());
    let rest = host.strip_prefix(wanted.trim_end_matches('.'));
    wanted_port == port && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1)), 7000);

    #[test]
    fn a_node_is_named_by_its_host_or_its_address() {
        let name = Some("db-1.db.prod.svc:7000");
        for entry in ["db-1", "DB-1.db", "db-1:7000", "db-1.db.prod.svc.:7000", "10.0.0.1", "10.0.0.1:7000"] {
            assert!(is_named(entry, name, ADDRESS), "{entry}");
        }
        for entry in ["", "db", "db-", "db-10", "db-1:7001", "db-1.d", "10.0.0.10", "10.0.0.1:7001", "::1"] {
            assert!(!is_named(entry, name, ADDRESS), "{entry}");
        }
        assert!(!is_named("10", Some("10.0.0.1:7000"), ADDRESS));
    }

    #[test]
    fn the_priority_decides_before_the_nodes_and_those_before_the_zones() {
        let list = ["a", "b"].map(String::from);
        let of = |(given, name, zone)| priority(given, (&list, Some(name), ADDRESS), (&list, zone));
        let nodes = [
            (0, "c:1", "c"),
            (0, "c:1", "b"),
            (0, "c:1", "a"),
            (0, "b:1", "c"),
            (0, "a:1", "c"),
            (1, "c:1", "c"),
        ];
        let priorities = nodes.map(of);
        assert!(priorities.is_sorted_by(|a, b| a < b), "{priorities:?}");
        assert_eq!(priorities.first(), Some(&0));
    }
}
