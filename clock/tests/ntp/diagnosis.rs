//! A client that has no time says why, and the option that it names helps.

use std::time::Duration;

use synod_clock::ntp::{
    Client, ClientOptions, DistanceTerm, Kiss, Leap, NtpShort, NtpTimestamp, Packet, ReferenceId, Rejection,
    ServerProblem, SyncError,
};

use super::answer;
use super::rules::correction::{MILLISECOND, SECOND, START, local};

/// Changes the answer of a server to the question with this number. `None` loses it.
type Server = fn(Packet, i64) -> Option<Packet>;

const GOOD: Server = |packet, _| Some(packet);
const SILENT: Server = |_, _| None;
/// It states a root dispersion of 10.7 s.
const VAGUE: Server = |packet, _| Some(Packet { root_dispersion: NtpShort::from_bits(701_235), ..packet });
const AHEAD: Server = |packet, _| Some(shifted(packet, 5 * SECOND));

fn shifted(packet: Packet, by_ns: i64) -> Packet {
    let time =
        NtpTimestamp::from_bits(packet.receive.to_bits() + (u64::try_from(by_ns / SECOND).unwrap() << 32));
    Packet { receive: time, transmit: time, ..packet }
}

/// Asks every server this many times, and returns why there is no time then.
fn run(change: fn(&mut ClientOptions), servers: &[Server], questions: i64) -> Option<SyncError> {
    let mut options = ClientOptions::default();
    change(&mut options);
    let (mut client, mut now) = (Client::new(options, servers.len(), 0, START), 0);
    for number in 0..questions {
        now = client.next_question_at_ns(now).unwrap_or(now);
        while let Some((server, question)) = client.question(now, now + 1) {
            let honest = answer(&question, START.shifted(now.try_into().unwrap()));
            if let Some(packet) = servers[server](honest, number) {
                let is_changed = packet != honest;
                assert!(client.answer(server, &packet.encode(), now).is_ok() || is_changed);
            }
        }
    }
    let interval = client.try_interval(now);
    assert_eq!(interval.clone().ok(), client.interval(now));
    interval.err()
}

/// The problem of a single server, whose message must contain `names`.
fn problem(change: fn(&mut ClientOptions), server: Server, questions: i64, names: &str) -> ServerProblem {
    let error = run(change, &[server], questions).unwrap();
    assert!(error.to_string().contains(names), "{error}");
    let SyncError::TooFewQualify { qualified: 0, needed: 1, problems, .. } = error else { panic!("{error}") };
    let [(0, problem)] = problems[..] else { panic!("{problems:?}") };
    problem
}

fn largest(change: fn(&mut ClientOptions), server: Server, names: &str) -> DistanceTerm {
    match problem(change, server, 16, names) {
        ServerProblem::TooDistant { largest, .. } => largest,
        other => panic!("{other}"),
    }
}

#[test]
fn a_large_root_dispersion_is_reported_from_the_first_answer_on() {
    for questions in [1, 20] {
        let names = "exceeds `SelectOptions::maximum_distance_ns` (1500000000), mostly because of the root dispersion";
        let found = problem(|_| {}, VAGUE, questions, names);
        let ServerProblem::TooDistant { distance_ns, .. } = found else { panic!("{found}") };
        assert_eq!(distance_ns / (100 * MILLISECOND), 107);
    }
    assert_eq!(run(|it| it.select.maximum_distance_ns = 12 * SECOND, &[VAGUE], 4), None);
    assert_eq!(run(|_| {}, &[VAGUE, GOOD, GOOD], 4), None);
}

#[test]
fn the_largest_term_of_a_root_distance_is_named() {
    let far: Server = |packet, _| Some(Packet { root_delay: NtpShort::from_bits(4 << 16), ..packet });
    assert_eq!(largest(|_| {}, far, "closer server"), DistanceTerm::Delay);
    let unsteady: Server = |packet, number| Some(shifted(packet, number % 2 * 9 * SECOND));
    assert_eq!(largest(|_| {}, unsteady, "jitter"), DistanceTerm::Jitter);
    let wide = largest(|it| it.select.minimum_distance_ns = 4 * SECOND, GOOD, "minimum_distance_ns");
    assert_eq!(wide, DistanceTerm::MinimumDistance);
    let rarely =
        |it: &mut ClientOptions| (it.poll.burst, it.poll.interval) = (0, Duration::from_secs(1 << 17));
    assert_eq!(largest(rarely, GOOD, "`PollOptions::interval`"), DistanceTerm::Dispersion);
}

#[test]
fn a_server_without_enough_valid_answers_is_reported() {
    assert_eq!(problem(|_| {}, GOOD, 0, "address"), ServerProblem::Silent);
    assert_eq!(problem(|_| {}, GOOD, 3, "burst"), ServerProblem::TooFewAnswers(3));
    assert_eq!(run(|_| {}, &[GOOD], 4), None);
    let unset: Server = |packet, _| Some(Packet { leap: Leap::Unsynchronised, ..packet });
    assert_eq!(
        problem(|_| {}, unset, 9, "another server"),
        ServerProblem::Rejected(Rejection::Unsynchronised)
    );
    let late: Server = |packet, _| Some(Packet { origin: packet.receive, ..packet });
    assert_eq!(problem(|_| {}, late, 9, "burst_interval"), ServerProblem::Rejected(Rejection::Origin));
    let denies: Server = |packet, number| {
        Some(if number == 0 {
            packet
        } else {
            Packet { stratum: 0, reference_id: ReferenceId(*b"DENY"), ..packet }
        })
    };
    assert_eq!(problem(|_| {}, denies, 9, "stop asking"), ServerProblem::Refused(Kiss::Deny));
    // A valid answer supersedes a rejected one.
    let ends: Server = |packet, number| {
        (number < 2).then_some(Packet { stratum: if number == 0 { 16 } else { 2 }, ..packet })
    };
    assert_eq!(problem(|_| {}, ends, 12, "address"), ServerProblem::Silent);
}

#[test]
fn too_few_servers_that_agree_are_reported() {
    let impossible = run(|it| it.select.agreeing = 2, &[GOOD], 8);
    assert!(matches!(impossible, Some(SyncError::TooFewServers { servers: 1, needed: 2, .. })));
    assert!(matches!(run(|_| {}, &[], 1), Some(SyncError::TooFewServers { servers: 0, needed: 1, .. })));
    let error = run(|_| {}, &[SILENT, GOOD, VAGUE], 8).unwrap();
    let SyncError::TooFewQualify { qualified: 1, needed: 2, problems, .. } = error else { panic!("{error}") };
    assert!(matches!(problems[..], [(0, ServerProblem::Silent), (2, ServerProblem::TooDistant { .. })]));
    assert_eq!(run(|it| it.select.agreeing = 1, &[SILENT, GOOD, VAGUE], 8), None);
    let split = run(|_| {}, &[GOOD, AHEAD], 8);
    assert!(matches!(split, Some(SyncError::Disagreement { qualified: 2, needed: 2, .. })), "{split:?}");
}

#[test]
fn an_offset_beyond_the_panic_threshold_is_reported() {
    let later: Server = |packet, _| Some(shifted(packet, 2000 * SECOND));
    let error = run(|_| {}, &[later], 8).unwrap();
    assert!(error.to_string().contains("first_may_be_any"), "{error}");
    let SyncError::Panicked { offset_ns, .. } = error else { panic!("{error}") };
    assert!(offset_ns.abs_diff(2000 * SECOND) < local(MILLISECOND));
    assert_eq!(run(|it| it.discipline.first_may_be_any = true, &[later], 8), None);
}
