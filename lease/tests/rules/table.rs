//! Who gets a lock.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_lease::fence::{Gate, Stale};
use synod_lease::table::{
    Acquire, Claim, Id, MAX_ITEM, MAX_ITEMS, MAX_NAME, MAX_QUEUE, Mode, Operation, Refused, Table,
};
use synod_transport::rng::Rng;

use super::{Rule, equal, require};

pub(super) const RULES: [Rule; 12] = [
    ("asking again lengthens a lease, and never shortens it", lengthen),
    ("who shares a lock can't get it alone", upgrade),
    ("a gate admits all who share a lock", shared_token),
    ("a gate rejects earlier holders", gate),
    ("a retry returns the same token", retry),
    ("a refusal names the holder", refusal),
    ("claims are granted in order, and only shared ones together", order),
    ("each exclusive holder has a larger token", tokens),
    ("a transferred claim belongs to the new owner only", transfer),
    ("a revoked lease can't be renewed", revoke),
    ("items disappear with their claim", items),
    ("everything has a limit", limits),
];

pub(super) const TTL: Duration = Duration::from_secs(10);

/// A table that counts its operations.
#[derive(Default)]
pub(super) struct Numbered {
    pub(super) table: Table,
    pub(super) index: u64,
    pub(super) changed: Vec<u32>,
}

impl Numbered {
    pub(super) fn apply(&mut self, operation: &Operation) -> Result<Claim, Refused> {
        self.index += 1;
        self.changed.clear();
        self.table.apply(self.index, operation, &mut self.changed)
    }

    pub(super) fn acquire(&mut self, owner: &str) -> Result<Claim, Refused> {
        self.apply(&Operation::Acquire(Acquire::new("a", owner, TTL)))
    }

    pub(super) fn wait(&mut self, owner: &str, mode: Mode) -> Claim {
        let wanted = Acquire { wait: true, mode, ..Acquire::new("a", owner, TTL) };
        self.apply(&Operation::Acquire(wanted)).unwrap()
    }

    /// The owners who hold the lock, and those who wait.
    pub(super) fn owners(&self) -> (String, String) {
        let owners = |granted| {
            let claims = self.table.claims("a").filter(|(_, entry)| entry.token().is_some() == granted);
            claims.map(|(_, entry)| entry.owner()).collect()
        };
        (owners(true), owners(false))
    }
}

fn retry() -> Result<(), String> {
    let mut it = Numbered::default();
    let claim = it.acquire("A").unwrap();
    equal(it.acquire("A"), Ok(claim))?;
    let waiting = it.wait("B", Mode::Exclusive);
    equal(it.wait("B", Mode::Exclusive), waiting)
}

fn lengthen() -> Result<(), String> {
    let mut it = Numbered::default();
    let claim = it.acquire("A").unwrap();
    let (ttl, lock_delay) = (Duration::from_secs(120), Duration::from_secs(5));
    let longer = Operation::Acquire(Acquire { lock_delay, ..Acquire::new("a", "A", ttl) });
    equal(it.apply(&longer), Ok(Claim { ttl, ..claim }))?;
    equal(it.acquire("A"), Ok(Claim { ttl, ..claim }))?;
    equal(it.acquire("B"), Err(Refused::Held { by: "A".into(), within: ttl + lock_delay }))
}

fn refusal() -> Result<(), String> {
    let mut it = Numbered::default();
    let wanted = Acquire { lock_delay: Duration::from_secs(2), ..Acquire::new("a", "A", TTL) };
    let claim = it.apply(&Operation::Acquire(wanted)).unwrap();
    let held = Refused::Held { by: "A".into(), within: Duration::from_secs(12) };
    equal(it.acquire("B"), Err(held))?;
    it.apply(&Operation::Release(claim.id)).unwrap();
    equal(it.apply(&Operation::Release(claim.id)), Err(Refused::Ended))?;
    require(it.acquire("B").is_ok(), || "a released lock isn't free".into())
}

fn order() -> Result<(), String> {
    use Mode::{Exclusive, Shared};
    let mut it = Numbered::default();
    let owners =
        [("A", Shared), ("B", Shared), ("C", Exclusive), ("D", Shared), ("E", Shared), ("F", Exclusive)];
    let claims = owners.map(|(owner, mode)| it.wait(owner, mode).id);
    let mut seen = vec![it.owners()];
    for claim in claims {
        it.apply(&Operation::Release(claim)).unwrap();
        seen.push(it.owners());
    }
    let expected =
        [("AB", "CDEF"), ("B", "CDEF"), ("C", "DEF"), ("DE", "F"), ("E", "F"), ("F", ""), ("", "")];
    equal(seen, expected.map(|(granted, waiting)| (granted.into(), waiting.into())).to_vec())
}

fn shared_token() -> Result<(), String> {
    use Mode::{Exclusive, Shared};
    let mut it = Numbered::default();
    let (first, second) = (it.wait("A", Shared), it.wait("B", Shared));
    let writer = it.wait("C", Exclusive);
    it.wait("D", Shared);
    // D gets the lock while A and B still have it.
    it.apply(&Operation::Release(writer.id)).unwrap();
    let third = it.wait("D", Shared);
    let mut gate = Gate::default();
    for claim in [third, second, first] {
        gate.admit(claim.token.unwrap()).map_err(|stale| stale.to_string())?;
    }
    Ok(())
}

fn gate() -> Result<(), String> {
    let mut gate = Gate::new(33);
    equal(gate.admit(33), Ok(()))?;
    equal(gate.admit(34), Ok(()))?;
    equal(gate.admit(33), Err(Stale { token: 33, latest: 34 }))?;
    equal(gate.rejected(), 1)
}

fn upgrade() -> Result<(), String> {
    let mut it = Numbered::default();
    let shared = it.wait("A", Mode::Shared);
    it.wait("B", Mode::Shared);
    equal(it.acquire("A"), Err(Refused::Upgrade))?;
    // The new owner must also know that the lock is shared.
    it.apply(&Operation::Transfer { id: shared.id, to: "C".into() }).unwrap();
    equal(it.acquire("C"), Err(Refused::Upgrade))?;
    equal(it.owners(), ("CB".into(), String::new()))
}

/// Runs random operations.
fn tokens() -> Result<(), String> {
    for seed in 0..200 {
        let mut rng = Rng::new(seed);
        let (mut it, mut latest) = (Numbered::default(), BTreeMap::<String, (u64, String)>::new());
        let mut ids: Vec<Id> = Vec::new();
        for _ in 0..100 {
            let owner = format!("owner {}", rng.below(6));
            let id =
                usize::try_from(rng.below(1 + ids.len() as u64)).ok().and_then(|at| ids.get(at).copied());
            let operation = match (rng.below(6), id) {
                (0, Some(id)) => Operation::Release(id),
                (1, Some(id)) => Operation::Transfer { id, to: owner },
                (2, Some(id)) => Operation::Renew(id),
                _ => {
                    let mode = if rng.below(3) == 0 { Mode::Shared } else { Mode::Exclusive };
                    let name = format!("lock {}", rng.below(2));
                    Operation::Acquire(Acquire {
                        mode,
                        wait: rng.below(2) == 0,
                        ..Acquire::new(name, owner, TTL)
                    })
                }
            };
            ids.extend(it.apply(&operation).map(|claim| claim.id));
            for name in ["lock 0", "lock 1"] {
                let claims: Vec<_> = it.table.claims(name).map(|(_, entry)| entry).collect();
                let granted = claims.iter().take_while(|entry| entry.token().is_some()).count();
                let rest_waits = claims[granted..].iter().all(|entry| entry.token().is_none());
                let alone =
                    granted == 1 || claims[..granted].iter().all(|entry| entry.mode() == Mode::Shared);
                let somebody = granted > 0 || claims.is_empty();
                require(rest_waits && alone && somebody, || {
                    format!("seed {seed}, {operation:?}: {claims:?}")
                })?;
                let Some(holder) = claims.first().filter(|entry| entry.mode() == Mode::Exclusive) else {
                    continue;
                };
                let now = (holder.token().unwrap(), holder.owner().to_owned());
                let before = latest.insert(name.to_owned(), now.clone()).unwrap_or_default();
                let grows = now.0 > before.0 || now == before;
                require(grows, || format!("seed {seed}, {operation:?}: {now:?} after {before:?}"))?;
            }
        }
    }
    Ok(())
}

fn transfer() -> Result<(), String> {
    let mut it = Numbered::default();
    let old = it.acquire("A").unwrap();
    let new = it.apply(&Operation::Transfer { id: old.id, to: "B".into() }).unwrap();
    require(new.token > old.token, || format!("{new:?} after {old:?}"))?;
    equal(it.apply(&Operation::Renew(old.id)), Err(Refused::Ended))?;
    equal(it.acquire("B"), Ok(new))?;
    it.wait("C", Mode::Exclusive);
    equal(it.apply(&Operation::Transfer { id: new.id, to: "C".into() }), Err(Refused::Owner))
}

fn revoke() -> Result<(), String> {
    let mut it = Numbered::default();
    let claim = it.acquire("A").unwrap();
    it.apply(&Operation::Revoke(claim.id)).unwrap();
    equal(it.apply(&Operation::Renew(claim.id)), Err(Refused::Revoked))?;
    equal(it.acquire("A"), Err(Refused::Revoked))?;
    equal(it.apply(&Operation::Transfer { id: claim.id, to: "B".into() }), Err(Refused::Revoked))?;
    let waiting = it.wait("C", Mode::Exclusive);
    it.apply(&Operation::Revoke(waiting.id)).unwrap();
    equal(it.owners(), ("A".into(), String::new()))?;
    // It still holds the lock until its TTL is over, because it may not know.
    require(it.acquire("B").is_err(), || "two holders".into())?;
    it.apply(&Operation::Release(claim.id)).map(drop).map_err(|refused| refused.to_string())
}

fn items() -> Result<(), String> {
    let mut it = Numbered::default();
    let id = it.acquire("A").unwrap().id;
    let attach = |key: &str, value: Option<&str>| {
        let value = value.map(|value| value.as_bytes().to_vec());
        Operation::Attach { id, key: key.into(), value }
    };
    for (key, value) in [("role", Some("db")), ("port", Some("80")), ("role", Some("web")), ("port", None)] {
        it.apply(&attach(key, value)).unwrap();
    }
    let (_, entry) = it.table.claims("a").next().unwrap();
    equal(entry.items().collect::<Vec<_>>(), vec![("role", &b"web"[..])])?;
    it.apply(&Operation::Release(id)).unwrap();
    equal(it.apply(&attach("role", Some("db"))), Err(Refused::Ended))?;
    it.acquire("A").unwrap();
    equal(it.table.claims("a").map(|(_, entry)| entry.items().count()).sum::<usize>(), 0)
}

fn limits() -> Result<(), String> {
    let mut it = Numbered::default();
    let long = "x".repeat(MAX_NAME + 1);
    let wanted = Acquire::new("a", "A", TTL);
    let wrong = [
        Acquire { name: long.clone(), ..wanted.clone() },
        Acquire { owner: long.clone(), ..wanted.clone() },
        Acquire { owner: String::new(), ..wanted.clone() },
        Acquire { ttl: Duration::ZERO, ..wanted.clone() },
        Acquire { ttl: Duration::MAX, ..wanted.clone() },
        Acquire { lock_delay: Duration::MAX, ..wanted },
    ];
    for wanted in wrong {
        require(it.apply(&Operation::Acquire(wanted.clone())).is_err(), || format!("{wanted:?}"))?;
    }
    let id = it.acquire("A").unwrap().id;
    let mut attach =
        |key: &str, len| it.apply(&Operation::Attach { id, key: key.into(), value: Some(vec![0; len]) });
    require(attach("k", MAX_ITEM + 1).is_err() && attach(&long, 1).is_err(), || {
        "an item is too long".into()
    })?;
    let attached = (0..=MAX_ITEMS).filter(|n| attach(&n.to_string(), 1).is_ok()).count();
    equal(attached, MAX_ITEMS)?;
    require(attach("0", MAX_ITEM).is_ok(), || "an item can't be replaced".into())?;
    for n in 1..MAX_QUEUE {
        it.wait(&format!("waiting {n}"), Mode::Shared);
    }
    let one_more = Acquire { wait: true, ..Acquire::new("a", "B", TTL) };
    require(it.apply(&Operation::Acquire(one_more)).is_err(), || "the queue is too long".into())
}
