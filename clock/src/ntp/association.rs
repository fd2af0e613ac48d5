//! One server as the client sees it: when to ask it, and which answers to accept (RFC 5905 §8 and §9.2).

use core::time::Duration;

use super::filter::{Estimate, Filter, MAXIMUM_DISPERSION_NS, Sample};
use super::packet::{Kiss, Leap, Mode, Packet, PacketError};
use super::round_trip::RoundTrip;
use super::timestamp::NtpTimestamp;
use crate::unix::{UnixTime, drift_ns, nanos_of};

/// The longest interval between questions that a server can ask for (MAXPOLL): 36 hours.
const SLOWEST_POLL: Duration = Duration::from_secs(1 << 17);
/// The assumed precision of the client's own clock.
const OWN_PRECISION_NS: i64 = 1000;

/// How often to ask a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PollOptions {
    /// Time between two questions. Public servers expect at least 64 s. With longer intervals, learning the frequency
    /// takes longer (days from 512 s on), and the best of the last eight answers is older. The stated error then grows,
    /// but still holds.
    pub interval: Duration,
    /// Number of questions sent at the start in quick succession, to fill the filter.
    pub burst: u8,
    /// Time between these questions.
    pub burst_interval: Duration,
    /// The largest drift of the client's free-running clock, in parts per billion.
    pub drift_bound_ppb: i64,
}

impl Default for PollOptions {
    /// Every 64 s, after eight questions 2 s apart; 15 ppm (RFC 5905's MINPOLL, BCOUNT, BTIME and PHI).
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(64),
            burst: 8,
            burst_interval: Duration::from_secs(2),
            drift_bound_ppb: 15_000,
        }
    }
}

/// The client's side of the exchange with one server. It produces questions and takes answers, both as bytes.
///
/// All times are readings of a *free-running* clock, which was set once and has not been stepped, slewed or otherwise
/// corrected since. The [discipline](super::Discipline) keeps such a clock.
#[derive(Clone, Debug)]
pub struct Association {
    interval: Duration,
    burst_left: u8,
    options: PollOptions,
    next_at: UnixTime,
    pending: Option<Pending>,
    last_transmit: Option<NtpTimestamp>,
    /// One bit per question, set if it was answered. The newest is the lowest bit.
    reach: u8,
    farewell: Option<Kiss>,
    filter: Filter,
}

/// A question that has not been answered yet.
#[derive(Clone, Copy, Debug)]
struct Pending {
    cookie: NtpTimestamp,
    sent: UnixTime,
}

impl Association {
    /// An association whose first question is due at `start`.
    pub const fn new(options: PollOptions, start: UnixTime) -> Self {
        Self {
            interval: options.interval,
            burst_left: options.burst,
            options,
            next_at: start,
            pending: None,
            last_transmit: None,
            reach: 0,
            farewell: None,
            filter: Filter::new(options.drift_bound_ppb),
        }
    }

    /// When the next question is due. `None` if the server has told us to stop.
    pub fn next_question_at(&self) -> Option<UnixTime> {
        self.farewell.is_none().then_some(self.next_at)
    }

    /// The kiss-o'-death packet that told us to stop asking, if there was one.
    pub const fn farewell(&self) -> Option<Kiss> {
        self.farewell
    }

    /// The next question, if it is due. Send it immediately: `now` counts as the time of sending.
    ///
    /// `cookie` takes the place of the transmit time, and the answer must repeat it. Use an unpredictable random
    /// number: anyone who guesses it can set this clock without seeing the question.
    pub fn question(&mut self, now: UnixTime, cookie: u64) -> Option<[u8; Packet::LENGTH]> {
        if now < self.next_question_at()? {
            return None;
        }
        let wait = if self.burst_left > 0 { self.options.burst_interval } else { self.interval };
        self.burst_left = self.burst_left.saturating_sub(1);
        self.next_at = now.shifted(nanos_of(wait.max(Duration::from_nanos(1))));
        self.reach <<= 1;
        let cookie = NtpTimestamp::from_bits(cookie.max(1));
        self.pending = Some(Pending { cookie, sent: now });
        Some(Packet::question(cookie).encode())
    }

    /// Processes a datagram that arrived from the server's address at `now`.
    ///
    /// # Errors
    /// A [`Rejection`] says why the datagram gives no time. A kiss-o'-death packet that answers our question still
    /// takes effect. After any other rejection, the question stays open and a later valid answer is accepted.
    pub fn answer(&mut self, bytes: &[u8], now: UnixTime) -> Result<Sample, Rejection> {
        let packet = Packet::parse(bytes)?;
        if packet.mode != Mode::Server {
            return Err(Rejection::Mode);
        }
        let asked = self.pending.filter(|it| it.cookie == packet.origin);
        if packet.stratum == 0 && asked.is_some() {
            self.pending = None;
            return Err(self.kissed(packet.reference_id.kiss()));
        }
        let Some(asked) = asked else {
            let again = self.last_transmit == Some(packet.transmit);
            return Err(if again { Rejection::Replay } else { Rejection::Origin });
        };
        check_server(&packet)?;
        let sample = self.measure(&packet, asked.sent, now)?;
        self.pending = None;
        self.last_transmit = Some(packet.transmit);
        self.reach |= 1;
        self.filter.push(sample);
        Ok(sample)
    }

    /// What the answers say together. `None` if none of the last eight questions was answered.
    pub fn estimate(&self, now: UnixTime) -> Option<Estimate> {
        self.estimate_at_rate(now, 0)
    }

    /// Like [`estimate`](Self::estimate), extrapolated at the learned frequency. See [`Filter::estimate_at_rate`].
    pub fn estimate_at_rate(&self, now: UnixTime, frequency_ppb: i64) -> Option<Estimate> {
        if self.reach == 0 { None } else { self.filter.estimate_at_rate(now, frequency_ppb) }
    }

    /// How many answers an estimate is based on.
    pub(super) fn answers(&self) -> usize {
        self.filter.len()
    }

    fn kissed(&mut self, kiss: Kiss) -> Rejection {
        match kiss {
            Kiss::Deny | Kiss::Restrict => self.farewell = Some(kiss),
            Kiss::Rate => {
                self.burst_left = 0;
                let slower = self.interval.saturating_mul(2).clamp(Duration::from_secs(1), SLOWEST_POLL);
                // An interval that is already longer than the limit stays.
                self.interval = slower.max(self.interval);
                self.next_at = self.next_at.shifted(nanos_of(self.interval));
            }
            Kiss::Other(_) => {}
        }
        Rejection::Kiss(kiss)
    }

    fn measure(&self, packet: &Packet, sent: UnixTime, now: UnixTime) -> Result<Sample, Rejection> {
        if packet.receive == NtpTimestamp::ZERO || packet.transmit == NtpTimestamp::ZERO {
            return Err(Rejection::NoTime);
        }
        let stamps =
            [NtpTimestamp::from_unix(sent), packet.receive, packet.transmit, NtpTimestamp::from_unix(now)];
        let trip = RoundTrip::from_timestamps(stamps);
        if trip.server_send < trip.server_receive || trip.client_receive < 0 {
            return Err(Rejection::Backwards);
        }
        let precision_ns = precision_ns(packet.precision) + OWN_PRECISION_NS;
        let drift_ns = drift_ns(now.nanos_since(sent), self.options.drift_bound_ppb);
        Ok(Sample {
            at: now,
            offset_ns: trip.offset_ns(),
            delay_ns: trip.delay_ns().max(precision_ns),
            dispersion_ns: precision_ns.saturating_add(drift_ns),
            root_delay_ns: packet.root_delay.to_nanos(),
            root_dispersion_ns: packet.root_dispersion.to_nanos(),
            stratum: packet.stratum,
            leap: packet.leap,
        })
    }
}

/// Checks that the server knows the time itself (RFC 5905 §9.2, tests 6 and 7).
fn check_server(packet: &Packet) -> Result<(), Rejection> {
    if packet.leap == Leap::Unsynchronised || packet.stratum == 0 || packet.stratum >= 16 {
        return Err(Rejection::Unsynchronised);
    }
    let distance = packet.root_delay.to_nanos() / 2 + packet.root_dispersion.to_nanos();
    if distance >= MAXIMUM_DISPERSION_NS {
        return Err(Rejection::Distance(distance));
    }
    Ok(())
}

/// Why a datagram gives no time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    /// It is not an NTP packet.
    #[error(transparent)]
    Packet(#[from] PacketError),
    /// It is not an answer from a server, but a question or a packet of another NTP mode.
    #[error("not an answer from a server")]
    Mode,
    /// It does not answer an open question of ours: it is forged or too late.
    #[error("does not answer an open question")]
    Origin,
    /// This answer was already accepted once.
    #[error("this answer was already accepted")]
    Replay,
    /// The server sent a kiss-o'-death packet instead of the time. After [`Kiss::Rate`] the client asks half as often,
    /// down to once in 36 hours (a longer interval stays as it is). After [`Kiss::Deny`] and [`Kiss::Restrict`] it
    /// stops asking.
    #[error("the server refuses to give the time: {0:?}")]
    Kiss(Kiss),
    /// The server's clock is not synchronised.
    #[error("the server's clock is not synchronised")]
    Unsynchronised,
    /// The server's own clock may be wrong by this many nanoseconds, which is too much.
    #[error("the server's clock may be wrong by {0} ns")]
    Distance(i64),
    /// The server left its timestamps out.
    #[error("the answer has no timestamps")]
    NoTime,
    /// A clock went backwards between question and answer: the server's, or the client's free-running one.
    #[error("a clock went backwards between question and answer")]
    Backwards,
}

/// 2^`log2` seconds in nanoseconds, limited to between 1 ns and 16 s.
fn precision_ns(log2: i8) -> i64 {
    match u32::from(log2.unsigned_abs()) {
        up if log2 > 0 => (1_000_000_000_i64 << up.min(4)).min(MAXIMUM_DISPERSION_NS),
        down => (1_000_000_000_i64 >> down.min(31)).max(1),
    }
}
