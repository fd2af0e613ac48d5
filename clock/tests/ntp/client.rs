//! A simulated client of four servers. One server lies, the network loses, duplicates and delays datagrams, and the
//! client's oscillator drifts.

use synod_clock::UnixTime;
use synod_clock::ntp::{
    Client, ClientOptions, DisciplineOptions, NtpShort, NtpTimestamp, Outcome, Packet, PollOptions,
    Rejection, SelectOptions,
};
use synod_transport::rng::Rng;

use super::rules::correction::{MILLISECOND, SECOND, START};

/// The largest drift of the oscillator, and the largest frequency error that is learned.
const OSCILLATOR_PPB: i64 = 50_000;
const LIAR: usize = 2;

struct Simulation {
    rng: Rng,
    /// True time since the start.
    now_ns: i64,
    counter_ns: i64,
    drift_ppb: i64,
    client: Client,
    /// Datagrams on their way back, with the time of arrival and the server.
    answers: Vec<(i64, usize, [u8; Packet::LENGTH])>,
    held: UnixTime,
    intervals: u32,
    steps: u32,
    replays: u32,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let options = ClientOptions {
            poll: PollOptions { drift_bound_ppb: 2 * OSCILLATOR_PPB, ..PollOptions::default() },
            select: SelectOptions { agreeing: 2, ..SelectOptions::default() },
            discipline: DisciplineOptions {
                drift_bound_ppb: 2 * OSCILLATOR_PPB,
                maximum_frequency_ppb: OSCILLATOR_PPB,
                ..DisciplineOptions::default()
            },
        };
        let wrong_by = between(&mut rng, -100 * SECOND, 100 * SECOND);
        let client = Client::new(options, 4, 0, START.shifted(wrong_by));
        let drift_ppb = between(&mut rng, -OSCILLATOR_PPB, OSCILLATOR_PPB);
        Self {
            rng,
            now_ns: 0,
            counter_ns: 0,
            drift_ppb,
            client,
            answers: Vec::new(),
            held: UnixTime::MIN,
            intervals: 0,
            steps: 0,
            replays: 0,
        }
    }

    fn local(&self) -> u64 {
        u64::try_from(self.counter_ns).unwrap()
    }

    /// Lets time pass, and checks the interval and the monotone reading.
    fn advance(&mut self, by_ns: i64) {
        self.now_ns += by_ns;
        self.counter_ns += by_ns + by_ns * self.drift_ppb / SECOND;
        let local = self.local();
        if let Some(interval) = self.client.interval(local) {
            self.intervals += 1;
            let truth = START.shifted(self.now_ns);
            assert!(interval.contains(truth), "{interval:?} does not contain {truth:?}");
        }
        let monotone = self.client.monotone(local);
        assert!(monotone >= self.held);
        self.held = monotone;
    }

    fn run(&mut self, until_ns: i64) {
        while self.now_ns < until_ns {
            let question_in =
                self.client.next_question_at_ns(self.local()).unwrap().saturating_sub(self.local());
            let answer_in = self.answers.iter().map(|(at, ..)| at - self.now_ns).min().unwrap_or(i64::MAX);
            // At least one nanosecond passes, or a slow counter would never reach the time of the next question.
            let wait = i64::try_from(question_in).unwrap().min(answer_in).clamp(1, 10 * SECOND);
            self.advance(wait);
            self.drift_ppb =
                (self.drift_ppb + between(&mut self.rng, -100, 100)).clamp(-OSCILLATOR_PPB, OSCILLATOR_PPB);
            while let Some((server, question)) = self.client.question(self.local(), self.rng.next_u64()) {
                self.send(server, &question);
            }
            let now_ns = self.now_ns;
            let (due, later): (Vec<_>, Vec<_>) = self.answers.drain(..).partition(|(at, ..)| *at <= now_ns);
            self.answers = later;
            for (_, server, answer) in due {
                self.receive(server, &answer);
            }
        }
    }

    fn send(&mut self, server: usize, question: &[u8]) {
        if self.rng.chance_ppm(100_000) {
            return;
        }
        let out = between(&mut self.rng, MILLISECOND, 40 * MILLISECOND);
        let back = between(&mut self.rng, MILLISECOND, 40 * MILLISECOND);
        let arrives = START.shifted(self.now_ns + out);
        // Honest servers are off by less than they state.
        let wrong_ns =
            if server == LIAR { 3 * SECOND } else { between(&mut self.rng, -MILLISECOND, MILLISECOND) };
        let answer = Packet {
            root_delay: NtpShort::from_bits(0),
            transmit: NtpTimestamp::from_unix(arrives.shifted(wrong_ns + 20_000)),
            ..super::answer(question, arrives.shifted(wrong_ns))
        };
        self.answers.push((self.now_ns + out + 20_000 + back, server, answer.encode()));
        if self.rng.chance_ppm(200_000) {
            self.answers.push((self.now_ns + out + back + SECOND, server, answer.encode()));
        }
    }

    fn receive(&mut self, server: usize, bytes: &[u8]) {
        let local = self.local();
        match self.client.answer(server, bytes, local) {
            Ok(accepted) => {
                let stepped = matches!(accepted.outcome, Some(Outcome::Stepped { .. }));
                self.steps += u32::from(stepped);
                if let Some(selection) = accepted.selection {
                    assert!(!selection.survivors.contains(&LIAR), "{selection:?}");
                }
            }
            Err(Rejection::Replay | Rejection::Origin) => self.replays += 1,
            Err(other) => panic!("{other}"),
        }
    }
}

fn between(rng: &mut Rng, low: i64, high: i64) -> i64 {
    let span = u64::try_from(high - low + 1).unwrap();
    low + i64::try_from(rng.below(span)).unwrap()
}

#[synod_slow::slow]
#[test]
fn clock_p28_the_interval_contains_true_time_although_one_server_lies() {
    let mut stepped = 0;
    for seed in 0..40 {
        let mut run = Simulation::new(seed);
        run.run(4 * 3600 * SECOND);
        let error_ns = run.client.reading(run.local()).nanos_since(START.shifted(run.now_ns));
        // The two directions differ by up to 39 ms, which makes an offset wrong by half of that.
        assert!(error_ns.abs() < 25 * MILLISECOND, "seed {seed}: off by {error_ns} ns");
        let width = run.client.interval(run.local()).unwrap().width();
        assert!(width.as_millis() < 250, "seed {seed}: {width:?}");
        assert!(run.intervals > 1000 && run.replays > 10);
        stepped += run.steps;
    }
    assert!(stepped >= 35, "the clocks were up to 100 s off at first, but only {stepped} were stepped");
}
