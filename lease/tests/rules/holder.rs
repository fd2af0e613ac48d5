//! What a holder believes.

use std::time::Duration;

use synod_lease::holder::{Holder, Options, Reading, State};
use synod_transport::time::Instant;

use super::{Rule, equal, require};

pub(super) const RULES: [Rule; 8] = [
    ("a lease counts from when its request was sent", counts_from_the_request),
    ("a lease allows for clocks that run differently", drift),
    ("a computer's sleep counts", sleep),
    ("a lost lease stays lost", stays_lost),
    ("a revoked lease is at risk until it ends", revoked),
    ("a critical step needs enough time", critical_step),
    ("holders renew after about a third of the term, at different times", renewals_are_spread),
    ("holders with the default options renew at different times", default_seed),
];

const TTL: Duration = Duration::from_secs(10);

fn at(ms: u64) -> Reading {
    Instant::from_millis(ms).into()
}

fn holder(seed: u64) -> Holder {
    Holder::new(at(0), TTL, Options { drift_ppm: 0, seed })
}

fn counts_from_the_request() -> Result<(), String> {
    let mut holder = holder(1);
    holder.sent(at(3000));
    holder.renewed(at(3000), at(9000), TTL);
    equal(holder.left(at(9000)), Duration::from_secs(4))?;
    // The answer to an earlier request comes late.
    holder.renewed(at(2000), at(9500), TTL);
    equal(holder.left(at(10_000)), Duration::from_secs(3))
}

fn drift() -> Result<(), String> {
    let holder = Holder::new(at(0), TTL, Options { drift_ppm: 1000, seed: 1 });
    equal(holder.left(at(0)), Duration::from_millis(9990))?;
    equal(holder.state(at(9990)), State::Lost)
}

fn sleep() -> Result<(), String> {
    let holder = holder(1);
    let woken = Reading { raw: Instant::from_millis(1000), uptime: Instant::from_millis(3_600_000) };
    equal(holder.state(woken), State::Lost)?;
    let adjusted = Reading { raw: Instant::from_millis(10_000), uptime: Instant::from_millis(9000) };
    equal(holder.state(adjusted), State::Lost)
}

fn stays_lost() -> Result<(), String> {
    let mut late = holder(1);
    late.sent(at(9000));
    late.renewed(at(9000), at(10_001), TTL);
    equal(late.state(at(10_001)), State::Lost)?;
    let mut refused = holder(1);
    refused.lost();
    equal(refused.check(at(1), Duration::ZERO).is_ok(), false)
}

fn revoked() -> Result<(), String> {
    let mut holder = holder(1);
    holder.revoked();
    equal((holder.state(at(1)), holder.due_in(at(1))), (State::AtRisk, Duration::MAX))?;
    equal(holder.changes_in(at(1)), holder.left(at(1)))?;
    equal(holder.state(at(10_000)), State::Lost)
}

fn critical_step() -> Result<(), String> {
    let holder = holder(1);
    equal(holder.check(at(6000), Duration::from_secs(4)).is_ok(), true)?;
    equal(holder.check(at(6001), Duration::from_secs(4)).is_ok(), false)?;
    equal(holder.check(at(10_000), Duration::ZERO).is_ok(), false)?;
    equal(holder.changes_in(at(6000)).as_millis(), 666)?;
    equal([6666, 6667, 10_000].map(|ms| holder.state(at(ms))), [State::Valid, State::AtRisk, State::Lost])
}

fn renewals_are_spread() -> Result<(), String> {
    let mut due: Vec<_> = (0..1000).map(|seed| holder(seed).due_in(at(0)).as_millis()).collect();
    due.sort_unstable();
    due.dedup();
    require(due.len() > 15, || format!("only {} different times", due.len()))?;
    require(due[0] >= 2999 && due[due.len() - 1] <= 3667, || format!("{due:?}"))?;
    // Without an answer, there is time for several attempts.
    let (mut holder, mut now, mut attempts) = (holder(1), 0, 0);
    while holder.state(at(now)) != State::Lost {
        now += u64::try_from(holder.due_in(at(now)).as_millis()).unwrap() + 1;
        holder.sent(at(now));
        attempts += 1;
    }
    require((7..=10).contains(&attempts), || format!("{attempts} attempts"))
}

/// A thousand holders start within one millisecond.
fn default_seed() -> Result<(), String> {
    let due = |start_us: u64| {
        let sent = Reading::from(Instant::from_nanos(1000 * start_us));
        Holder::new(sent, TTL, Options::default()).due_in(sent)
    };
    let times: std::collections::BTreeSet<_> = (0..1000).map(due).collect();
    require(times.len() > 15, || format!("only {} different times", times.len()))?;
    equal(due(7), due(7))
}
