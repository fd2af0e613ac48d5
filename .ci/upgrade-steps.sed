# The changelog's upgrade steps that the documented programs of the latest release need. Empty this file at a release.
# The pattern space is a whole file.

# A `Service` in memory states that it has applied nothing.
/fn applied/! s/impl Service for \w+ \{/& fn applied(\&self) -> synod_transport::ids::LogIndex { synod_transport::ids::LogIndex::ZERO }/

# `Options::new` of synod-replica takes an `Authentication`.
/synod_replica/ s/(Options::new\([^;]*, start)\)/\1, synod_replica::Authentication::trusted_network())/

# `Local` of synod-lease reads the clock itself.
/synod_lease::local/ { s/, System\.monotonic\(\)\)/)/g; s/\(System\.monotonic\(\), /(/g }
/synod_lease::local/ { s/(Local::open\([^;]*), clock\.monotonic\(\)\)/\1)/g; s/locks\.apply\(sent, /locks.apply(/g }

# A lease's `term` is its `ttl`.
/synod_lease/ s/claim\.term\b/claim.ttl/g

# A group of synod-gossip has a name.
s/Members::join\(id\.parse\(\)\?,/Members::join(id,/
s/(Members::join|MemberOptions::new)\(/&"", /g
