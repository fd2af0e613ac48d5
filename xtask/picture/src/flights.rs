//! Matches received messages with sent ones.
//!
//! Messages in traces have no ids, so they are matched by content. A received message matches the oldest one with the same
//! content that has not arrived yet. A lost message matches the newest one. Among identical messages, this can be the wrong one,
//! but the happened-before relation stays correct, because the real one was sent at the same time or later. If the network keeps
//! messages in order, those that were overtaken never arrive.

use std::collections::BTreeMap;

use synod_transport::trace::Value;

use crate::brief::{after, brief, entries};
use crate::run::{Arrow, Fate, Loss};
use crate::steps::Lines;

/// What the network can do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Order {
    /// It reorders messages.
    Any,
    /// It keeps messages of a kind between two nodes in order. Clocks differ by at most this many nanoseconds.
    Kept(u64),
}

/// Sender, receiver and kind.
type Way<'a> = (u64, u64, &'a str);

/// A sent message that may still arrive, possibly in several parts.
struct Flight<'a> {
    step: usize,
    at: u64,
    message: &'a Value,
    /// Whether any part has arrived or was lost.
    is_seen: bool,
    /// How many of its entries have neither arrived nor been lost. A message without entries counts as one.
    missing: u64,
    /// Further copies that the network made, of the message or of its parts.
    copies: Vec<&'a Value>,
}

/// A message that was received, lost or duplicated at a step.
struct Sighting<'a> {
    step: usize,
    at: u64,
    what: Seen<'a>,
    way: Way<'a>,
    message: &'a Value,
}

#[derive(Clone, Copy)]
enum Seen<'a> {
    Received,
    Lost(&'a str),
    Doubled,
}

/// An arrow between steps. Lanes are added later.
pub(crate) struct Found {
    pub(crate) from: (u64, Option<usize>),
    pub(crate) to: (u64, Option<usize>),
    pub(crate) arrow: Arrow,
}

/// Finds all arrows. Each step has its time `at`. The arrows are ordered by sending, or by arrival if the sending is unknown.
pub(crate) fn flights(steps: &[Lines], at: &[u64], order: Order) -> Vec<Found> {
    let mut sky: BTreeMap<Way<'_>, Vec<Flight<'_>>> = BTreeMap::new();
    let mut found = Vec::new();
    let time = |step: usize| at.get(step).copied().unwrap_or(0);
    if let Order::Kept(_) = order {
        // With different clocks, the arrival can come before the sending.
        for (step, lines) in steps.iter().enumerate() {
            take_off(&mut sky, step, time(step), lines);
        }
    }
    for (step, lines) in steps.iter().enumerate() {
        for sighting in sightings(step, time(step), lines) {
            see(&mut sky, &mut found, &sighting, order);
        }
        if order == Order::Any {
            take_off(&mut sky, step, time(step), lines);
        }
    }
    for (way, flights) in &sky {
        for flight in flights.iter().filter(|flight| !flight.is_seen) {
            found.push(arrow(*way, Some(flight.step), None, flight.message, Fate::Unseen, false));
        }
    }
    found.sort_by_key(|it| (it.from.1.or(it.to.1), it.to.1, it.arrow.copy));
    found
}

/// The messages that these lines send.
fn take_off<'a>(sky: &mut BTreeMap<Way<'a>, Vec<Flight<'a>>>, step: usize, at: u64, lines: &'a Lines) {
    for line in lines.iter().filter(|line| line.event.starts_with("Send")) {
        let (Some(to), Some(message)) = (line.peer, &line.message) else { continue };
        let missing = entries(message).max(1);
        let flight = Flight { step, at, message, is_seen: false, missing, copies: Vec::new() };
        sky.entry((line.node, to, kind(message))).or_default().push(flight);
    }
}

/// The messages that these lines receive, lose or duplicate.
fn sightings<'a>(step: usize, at: u64, lines: &'a Lines) -> impl Iterator<Item = Sighting<'a>> {
    lines.iter().filter_map(move |line| {
        let (peer, message) = (line.peer?, line.message.as_ref()?);
        let (what, from, to) = match line.event.as_str() {
            "Lost" => (Seen::Lost("loss"), line.node, peer),
            "Drop" => {
                let reason = line.get("reason").and_then(Value::as_text).unwrap_or("loss");
                (Seen::Lost(reason), line.node, peer)
            }
            "Duplicate" => (Seen::Doubled, line.node, peer),
            event if event.starts_with("Receive") => (Seen::Received, peer, line.node),
            _ => return None,
        };
        Some(Sighting { step, at, what, way: (from, to, kind(message)), message })
    })
}

fn see<'a>(
    sky: &mut BTreeMap<Way<'a>, Vec<Flight<'a>>>,
    found: &mut Vec<Found>,
    sighting: &Sighting<'a>,
    order: Order,
) {
    let Sighting { step, way, message, .. } = *sighting;
    let flights = sky.entry(way).or_default();
    let fate = match sighting.what {
        Seen::Received => Fate::Delivered,
        Seen::Lost(why) => Fate::Lost(Loss { at: sighting.at, number: step + 1, why: why.to_owned() }),
        Seen::Doubled => {
            if let Some(flight) = flights.iter_mut().rev().find(|it| holds(it.message, message)) {
                flight.copies.push(message);
            }
            return;
        }
    };
    let to = (fate == Fate::Delivered).then_some(step);
    let Some((mut place, copy)) = which(flights, sighting, order) else {
        // In an explored step, a message can be lost at once and is then never sent.
        let from = (fate != Fate::Delivered).then_some(step);
        found.push(arrow(way, from, to, message, fate, false));
        return;
    };
    if let (Order::Kept(_), Seen::Received) = (order, sighting.what) {
        // Messages that were overtaken never arrive.
        for flight in flights.drain(..place).filter(|flight| !flight.is_seen) {
            found.push(arrow(way, Some(flight.step), None, flight.message, Fate::Unseen, false));
        }
        place = 0;
    }
    let Some(flight) = flights.get_mut(place) else { return };
    found.push(arrow(way, Some(flight.step), to, message, fate, copy));
    if copy {
        if let Some(at) = flight.copies.iter().position(|it| *it == message) {
            flight.copies.swap_remove(at);
        }
    } else {
        flight.is_seen = true;
        flight.missing = flight.missing.saturating_sub(entries(message).max(1));
    }
}

/// Finds the sent message, and whether this is a second copy. It chooses the oldest one for a received message, and the newest
/// one for a lost message. So no step seems to be caused by a message that was sent after the real one.
fn which(flights: &[Flight<'_>], sighting: &Sighting<'_>, order: Order) -> Option<(usize, bool)> {
    let possible = |flight: &Flight<'_>| match order {
        Order::Any => true,
        Order::Kept(tolerance) => flight.at <= sighting.at.saturating_add(tolerance),
    };
    let fits = |flight: &Flight<'_>| possible(flight) && holds(flight.message, sighting.message);
    let is_copy = |flight: &Flight<'_>| flight.copies.contains(&sighting.message);
    let awaited = |flight: &Flight<'_>| (flight.missing > 0 || is_copy(flight)) && fits(flight);
    if let Seen::Lost(_) = sighting.what {
        // A later message can repeat the entries of this one, together with others.
        let whole = flights.iter().rposition(|flight| awaited(flight) && flight.message == sighting.message);
        let newest = whole.or_else(|| flights.iter().rposition(awaited))?;
        return Some((newest, is_copy(flights.get(newest)?)));
    }
    if let Some(oldest) = flights.iter().position(awaited) {
        return Some((oldest, flights.get(oldest)?.missing == 0));
    }
    // The network may duplicate messages without recording it.
    let again = || flights.iter().position(|flight| flight.missing == 0 && fits(flight));
    (order == Order::Any).then(again).flatten().map(|place| (place, true))
}

fn arrow(
    (from, to, kind): Way<'_>,
    sent: Option<usize>,
    came: Option<usize>,
    message: &Value,
    fate: Fate,
    copy: bool,
) -> Found {
    let arrow =
        Arrow { from: (0, sent), to: (0, came), fate, copy, kind: kind.to_owned(), brief: brief(message) };
    Found { from: (from, sent), to: (to, came), arrow }
}

fn kind(message: &Value) -> &str {
    message.get("kind").and_then(Value::as_text).unwrap_or("")
}

/// Whether a received message is the sent one or a part of it. Hosts split messages that are too long for a frame.
fn holds(sent: &Value, came: &Value) -> bool {
    if sent == came {
        return true;
    }
    let (Some(first), Some(after)) = (after(sent), after(came)) else { return false };
    let inside = after >= first && after.saturating_add(entries(came)) <= first.saturating_add(entries(sent));
    let rest = |message: &Value| match message {
        Value::Record(fields) => {
            let plain = |name: &str| !matches!(name, "after" | "runs");
            fields.iter().filter(|(name, _)| plain(name)).cloned().collect::<Vec<_>>()
        }
        _ => Vec::new(),
    };
    inside && rest(sent) == rest(came)
}

#[cfg(test)]
#[path = "flights/tests.rs"]
mod tests;
