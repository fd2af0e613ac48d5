//! A complete NTP client, apart from the socket: several servers and one disciplined clock.

use alloc::vec::Vec;

use super::association::{Association, PollOptions, Rejection};
use super::diagnosis::{ServerProblem, SyncError, explain_distance};
use super::discipline::{Correction, Discipline, DisciplineOptions, Outcome};
use super::filter::{Estimate, Sample};
use super::leap::Leaps;
use super::packet::Packet;
use super::select::{Candidate, SelectOptions, Selection, select};
use crate::interval::Interval;
use crate::unix::{UnixTime, drift_ns, scaled};

/// The options of a client. The defaults are those of RFC 5905.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClientOptions {
    /// How often to ask each server. The larger of this drift bound and the discipline's applies to both.
    pub poll: PollOptions,
    /// Which servers to believe.
    pub select: SelectOptions,
    /// How to correct the clock.
    pub discipline: DisciplineOptions,
}

/// An NTP client for several servers. It has neither a socket nor a clock: you pass in your counter and the datagrams
/// that arrive, and it returns the datagrams to send.
///
/// - **Ask** [`next_question_at_ns`](Self::next_question_at_ns), [`reading`](Self::reading),
///   [`monotone`](Self::monotone), [`interval`](Self::interval), [`try_interval`](Self::try_interval).
/// - **Tell** [`answer`](Self::answer).
/// - **Take** [`question`](Self::question).
///
/// An accepted answer doesn't always lead to a time. For example, a server that states an error of several seconds never qualifies.
/// [`try_interval`](Self::try_interval) returns the reason.
///
/// If the first reading is off by more than the panic threshold of 1000 s, it is never corrected: every answer ends in
/// [`Outcome::Panicked`], and there is no interval. On machines without a battery-backed clock, set
/// [`first_may_be_any`](DisciplineOptions::first_may_be_any).
#[derive(Clone, Debug)]
pub struct Client {
    servers: Vec<Association>,
    select: SelectOptions,
    drift_bound_ppb: i64,
    discipline: Discipline,
    leaps: Leaps,
    /// For each server, why its latest datagram was rejected, if it was.
    rejections: Vec<Option<Rejection>>,
    /// The offset that exceeded the panic threshold.
    panic_offset_ns: Option<i64>,
}

/// What an accepted answer led to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Accepted {
    /// The measurements from this answer.
    pub sample: Sample,
    /// What the servers agree on now. `None` while too few qualify or agree: [`Client::try_interval`] says why.
    pub selection: Option<Selection>,
    /// How the reading was corrected.
    pub outcome: Option<Outcome>,
}

impl Client {
    /// A client for this many servers, which are numbered from 0. `reading` is the best guess of the current time.
    pub fn new(options: ClientOptions, servers: usize, local_ns: u64, reading: UnixTime) -> Self {
        let drift_bound_ppb = options.poll.drift_bound_ppb.max(options.discipline.drift_bound_ppb);
        let server = Association::new(PollOptions { drift_bound_ppb, ..options.poll }, reading);
        let discipline = DisciplineOptions { drift_bound_ppb, ..options.discipline };
        Self {
            servers: core::iter::repeat_n(server, servers).collect(),
            select: options.select,
            drift_bound_ppb,
            discipline: Discipline::new(discipline, local_ns, reading),
            leaps: Leaps::new(servers),
            rejections: alloc::vec![None; servers],
            panic_offset_ns: None,
        }
    }

    /// The counter value at which the next question is due. `None` if every server has told us to stop.
    pub fn next_question_at_ns(&self, local_ns: u64) -> Option<u64> {
        let next = self.servers.iter().filter_map(Association::next_question_at).min()?;
        let wait = next.since(self.discipline.free(local_ns));
        Some(local_ns.saturating_add(u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// A question that is due: the server's number and the bytes to send. Send it immediately, and call this again
    /// until it returns `None`. `cookie` must be unpredictable, so that nobody can forge the answer.
    pub fn question(&mut self, local_ns: u64, cookie: u64) -> Option<(usize, [u8; Packet::LENGTH])> {
        let now = self.discipline.free(local_ns);
        self.servers
            .iter_mut()
            .enumerate()
            .find_map(|(server, it)| it.question(now, cookie).map(|bytes| (server, bytes)))
    }

    /// Processes a datagram that arrived from a server's address when the counter was at `local_ns`.
    ///
    /// # Errors
    /// The datagram gives no time, or there is no such server ([`Rejection::Mode`]). The clock does not change.
    pub fn answer(&mut self, server: usize, bytes: &[u8], local_ns: u64) -> Result<Accepted, Rejection> {
        let now = self.discipline.free(local_ns);
        let answered = self.servers.get_mut(server).ok_or(Rejection::Mode)?.answer(bytes, now);
        // A duplicate says nothing about the server.
        if let Some(last) = self.rejections.get_mut(server).filter(|_| answered != Err(Rejection::Replay)) {
            *last = answered.err();
        }
        let sample = answered?;
        let frequency_ppb = self.discipline.frequency_ppb();
        let rate_ppb = self.drift_bound_ppb.max(0).saturating_add(frequency_ppb.saturating_abs());
        self.leaps.observe(server, &sample, self.interval(local_ns), rate_ppb);
        let (selection, newest) = self.select(now);
        let outcome = selection.as_ref().zip(newest).map(|(selection, at)| {
            // Dates the correction back to the best survivor's sample, so that no sample corrects the clock twice.
            let age_ns = now.nanos_since(at);
            let error_ns = selection.error_ns().saturating_add(drift_ns(age_ns, rate_ppb));
            let offset_ns = selection.offset_ns.saturating_sub(scaled(age_ns, frequency_ppb));
            self.discipline.correct(Correction { at, offset_ns, error_ns }, local_ns)
        });
        if outcome.is_some_and(|outcome| outcome != Outcome::Old) {
            self.leaps.corrected(now);
        }
        if let Some(Outcome::Panicked { offset_ns }) = outcome {
            self.panic_offset_ns.get_or_insert(offset_ns);
        }
        Ok(Accepted { sample, selection, outcome })
    }

    /// The disciplined time.
    pub fn reading(&self, local_ns: u64) -> UnixTime {
        self.discipline.reading(local_ns)
    }

    /// The disciplined time, which never goes backwards.
    pub fn monotone(&mut self, local_ns: u64) -> UnixTime {
        self.discipline.monotone(local_ns)
    }

    /// An interval that contains the true time, provided that most servers are truthful and the counter drifts no more
    /// than the drift bound. `None` while the client has no time: [`try_interval`](Self::try_interval) says why.
    ///
    /// It allows for a leap second that any server has announced. Don't use servers that smear leap seconds: they
    /// announce none, and are off by up to half a second.
    pub fn interval(&self, local_ns: u64) -> Option<Interval> {
        let interval = self.discipline.interval(local_ns)?;
        let leap_ns = self.leaps.correction_error_ns(self.discipline.free(local_ns));
        Some(Interval::new(interval.earliest().shifted_back(leap_ns), interval.latest().shifted(leap_ns)))
    }

    /// Like [`interval`](Self::interval), with the reason if there is none.
    ///
    /// # Errors
    /// A [`SyncError`], whose message names the option to change.
    pub fn try_interval(&self, local_ns: u64) -> Result<Interval, SyncError> {
        self.interval(local_ns).ok_or_else(|| self.diagnose(self.discipline.free(local_ns)))
    }

    /// The underlying clock. Its own interval doesn't allow for leap seconds.
    pub const fn discipline(&self) -> &Discipline {
        &self.discipline
    }

    /// What the servers agree on, and when the best survivor's sample was taken.
    fn select(&self, now: UnixTime) -> (Option<Selection>, Option<UnixTime>) {
        let frequency_ppb = self.discipline.frequency_ppb();
        let estimates: Vec<_> =
            self.servers.iter().map(|it| it.estimate_at_rate(now, frequency_ppb)).collect();
        let candidate = |(server, estimate): (usize, &Option<Estimate>)| {
            estimate.map_or(Candidate::absent(server), |estimate| self.candidate(server, &estimate, now))
        };
        let candidates: Vec<_> = estimates.iter().enumerate().map(candidate).collect();
        let selection = select(&candidates, &self.select);
        let best = selection.as_ref().and_then(|it| it.survivors.first().copied());
        let newest = best.and_then(|server| estimates.get(server).copied().flatten()).map(|it| it.sample.at);
        (selection, newest)
    }

    fn candidate(&self, server: usize, estimate: &Estimate, now: UnixTime) -> Candidate {
        Candidate {
            server,
            offset_ns: estimate.offset_ns,
            root_distance_ns: estimate
                .root_distance_ns(self.select.minimum_distance_ns)
                .saturating_add(self.leaps.sample_error_ns(&estimate.sample, now)),
            jitter_ns: estimate.jitter_ns,
            stratum: estimate.sample.stratum,
        }
    }

    /// Why there is no interval. Either the discipline has panicked, or no selection has succeeded yet.
    fn diagnose(&self, now: UnixTime) -> SyncError {
        let servers = self.servers.len();
        let needed = self.select.needed(servers);
        if let Some(offset_ns) = self.panic_offset_ns {
            return SyncError::Panicked { offset_ns };
        }
        if servers < needed {
            return SyncError::TooFewServers { servers, needed };
        }
        let problems: Vec<_> =
            (0..servers).filter_map(|server| Some((server, self.problem(server, now)?))).collect();
        match servers - problems.len() {
            qualified if qualified < needed => SyncError::TooFewQualify { qualified, needed, problems },
            qualified => SyncError::Disagreement { qualified, needed },
        }
    }

    /// Why a server doesn't qualify for the selection, if it doesn't.
    fn problem(&self, server: usize, now: UnixTime) -> Option<ServerProblem> {
        let (association, rejection) = self.servers.get(server).zip(self.rejections.get(server))?;
        let estimate = association.estimate_at_rate(now, self.discipline.frequency_ppb());
        if estimate.is_some_and(|estimate| self.select.qualifies(&self.candidate(server, &estimate, now))) {
            return None;
        }
        Some(match (association.farewell(), estimate) {
            (Some(kiss), _) => ServerProblem::Refused(kiss),
            (None, None) => rejection.map_or(ServerProblem::Silent, ServerProblem::Rejected),
            (None, Some(estimate)) => {
                let leap_ns = self.leaps.sample_error_ns(&estimate.sample, now);
                explain_distance(&estimate, association.answers(), leap_ns, &self.select)
            }
        })
    }
}
