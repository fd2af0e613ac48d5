//! NTP: the rules of RFC 5905, and whole clients in simulated networks.

mod association;
mod client;
mod diagnosis;
mod discipline;
mod honest_servers;
mod leap;
mod rules;

use synod_clock::UnixTime;
use synod_clock::ntp::{NtpShort, NtpTimestamp, Packet};

#[test]
fn clock_p29_every_rule_holds() {
    for (rule, holds) in rules::RULES {
        assert!(holds(), "{rule}: this does not hold");
    }
}

/// The answer of a server that receives and answers the question at `now` by its own clock.
fn answer(question: &[u8], now: UnixTime) -> Packet {
    let now = NtpTimestamp::from_unix(now);
    Packet {
        root_delay: NtpShort::from_bits(66),
        reference: now,
        origin: Packet::parse(question).unwrap().transmit,
        receive: now,
        transmit: now,
        ..rules::answers::reply(0, 0)
    }
}
