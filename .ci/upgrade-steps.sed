# The changelog's upgrade steps that the documented programs of the latest release need. Empty this file at a release.
# The pattern space is a whole file.

# A `Service` in memory states that it has applied nothing.
/fn applied/! s/impl Service for \w+ \{/& fn applied(\&self) -> synod_transport::ids::LogIndex { synod_transport::ids::LogIndex::ZERO }/

# `Options::new` of synod-replica takes an `Authentication`.
/synod_replica/ s/(Options::new\([^;]*, start)\)/\1, synod_replica::Authentication::trusted_network())/

# `Local` of synod-lease reads the clock itself.
/synod_lease::local/ { s/, System\.monotonic\(\)\)/)/g; s/\(System\.monotonic\(\), /(/g }

# A group of synod-gossip has a name.
s/Members::join\(id\.parse\(\)\?,/Members::join(id,/
s/(Members::join|MemberOptions::new)\(/&"", /g
