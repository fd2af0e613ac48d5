//! Serialization: readable text, a lossless round trip, and errors for invalid input.

use serde::de::DeserializeOwned;
use serde_test::{Configure as _, Token, assert_tokens};
use synod_clock::Causality;
use synod_clock::UnixTime;
use synod_clock::bloom::BloomClock;
use synod_clock::drift::{DriftMonitor, DriftOptions, Level, Observation, Report};
use synod_clock::hybrid::Timestamp;
use synod_clock::interval::Interval;
use synod_clock::itc::{History, Stamp};
use synod_clock::lamport::{LamportClock, LamportStamp};
use synod_clock::smear::{LeapTable, Smeared, TaiTime};
use synod_clock::vector::{DenseClock, Dot, Epoch, PrunedClock, Siblings, VectorClock};

use crate::text_formats::{check_key, check_row, from_csv, to_csv};
use crate::vector::clock;

/// The value is written as this text, and the text is read back as this value.
fn check<T: serde::Serialize + DeserializeOwned + std::fmt::Debug>(value: &T, text: &str) {
    assert_eq!(serde_json::to_string(value).unwrap(), text);
    let back: T = serde_json::from_str(text).unwrap();
    assert_eq!(format!("{back:?}"), format!("{value:?}"));
}

fn rejected<T: DeserializeOwned + std::fmt::Debug>(texts: &[&str]) {
    for text in texts {
        let outcome = serde_json::from_str::<T>(text);
        assert!(outcome.is_err(), "{text}: {outcome:?}");
    }
}

/// How binary formats get a number.
fn wrapped(number: Token) -> [Token; 3] {
    [Token::Tuple { len: 1 }, number, Token::TupleEnd]
}

#[test]
fn clock_lamport_stamps_are_read_back() {
    check(&LamportStamp { time: 3, node: "b".to_owned() }, r#"{"time":"3","node":"b"}"#);
    let time = u64::MAX - 1;
    check(&LamportStamp { time, node: 1 }, r#"{"time":"18446744073709551614","node":1}"#);
    check(&LamportClock::after(time), "\"18446744073709551614\"");
    let clock: LamportClock = serde_json::from_str("7").unwrap();
    assert_eq!(clock.tick(), Ok(8));
    rejected::<LamportClock>(&["-1", "\"-1\"", "\"\"", "18446744073709551616", "1.5", "null", "{}"]);
}

#[test]
fn clock_vector_clocks_are_read_back() {
    check(&clock(&[(2, 3), (1, 4)]), r#"[[1,"4"],[2,"3"]]"#);
    let zero: VectorClock<u8> = serde_json::from_str("[[2,3],[1,0]]").unwrap();
    assert_eq!(zero, clock(&[(2, 3)]), "absent is zero");
    rejected::<VectorClock<u8>>(&["[[2,3],[2,4]]", "[[2,-1]]", "{}"]);
    let mut dense = DenseClock::new(Epoch(7), 2);
    dense.tick(1).unwrap();
    check(&dense, r#"{"epoch":"7","counters":["0","1"]}"#);
}

#[test]
fn clock_p25_pruned_clocks_are_read_back() {
    let mut pruned = clock(&[(1, 4), (2, 3), (3, 1)]).prune(|id, _| *id != 2);
    pruned.merge(&PrunedClock::from(clock(&[(4, 1)])));
    check(&pruned, r#"{"entries":[[1,"4","4"],[3,"1","1"],[4,"1","3"]],"ceiling":"3"}"#);
    rejected::<PrunedClock<u8>>(&[
        r#"{"entries":[[2,1,1],[1,1,1]],"ceiling":0}"#,
        r#"{"entries":[[1,1,1],[1,1,1]],"ceiling":0}"#,
        r#"{"entries":[[1,2,1]],"ceiling":0}"#,
        r#"{"entries":[[1,0,1]],"ceiling":0}"#,
    ]);
}

#[test]
fn clock_dotted_siblings_are_read_back() {
    let mut siblings = Siblings::new();
    for value in ["milk", "bread"] {
        siblings.write(&1u8, &VectorClock::new(), value.to_owned()).unwrap();
    }
    let versions = r#"[[{"id":1,"counter":"1"},"milk"],[{"id":1,"counter":"2"},"bread"]]"#;
    check(&siblings, &format!(r#"{{"context":[[1,"2"]],"versions":{versions}}}"#));
    rejected::<Siblings<u8, String>>(&[
        &format!(r#"{{"context":[[1,1]],"versions":{versions}}}"#),
        r#"{"context":[[1,1]],"versions":[[{"id":1,"counter":0},"milk"]]}"#,
        r#"{"context":[[1,1]],"versions":[[{"id":1,"counter":1},"a"],[{"id":1,"counter":1},"b"]]}"#,
        r#"{"context":[[1,2]],"versions":[[{"id":1,"counter":2},"a"],[{"id":1,"counter":1},"b"]]}"#,
    ]);
}

#[test]
fn clock_itc_stamps_are_read_back() {
    let mut one = Stamp::seed();
    let two = one.fork().unwrap();
    one.event().unwrap();
    check(&one, "\"8990\"");
    check(&two, "\"4c00\"");
    check(one.peek(), "\"0640\"");
    rejected::<Stamp>(&["\"0640\"", "\"899\"", "\"8990 \"", "\"8G\"", "\"899000\"", "\"\"", "[137,144]"]);
    rejected::<History>(&["\"8990\"", "\"3\"", "7"]);
}

#[test]
fn clock_numbers_from_older_versions_are_still_read() {
    fn old<T: serde::Serialize + DeserializeOwned>(old: &str, now: &str) {
        assert_eq!(serde_json::to_string(&serde_json::from_str::<T>(old).unwrap()).unwrap(), now);
    }
    old::<LamportStamp<String>>(r#"{"time":3,"node":"b"}"#, r#"{"time":"3","node":"b"}"#);
    old::<VectorClock<u8>>("[[1,4],[2,3]]", r#"[[1,"4"],[2,"3"]]"#);
    old::<DenseClock>(r#"{"epoch":7,"counters":[0,1]}"#, r#"{"epoch":"7","counters":["0","1"]}"#);
    old::<PrunedClock<u8>>(
        r#"{"entries":[[1,4,4],[4,1,3]],"ceiling":3}"#,
        r#"{"entries":[[1,"4","4"],[4,"1","3"]],"ceiling":"3"}"#,
    );
    let dot = r#"{"context":[[1,2]],"versions":[[{"id":1,"counter":2},"a"]]}"#;
    let now = r#"{"context":[[1,"2"]],"versions":[[{"id":1,"counter":"2"},"a"]]}"#;
    old::<Siblings<u8, String>>(dot, now);
}

#[test]
fn clock_numbers_are_numbers_in_binary_formats() {
    assert_tokens(&Epoch(7).compact(), &wrapped(Token::U64(7)));
    assert_tokens(&Epoch(7).readable(), &[Token::Str("7")]);
    assert_tokens(&TaiTime::from_nanos(-7).compact(), &wrapped(Token::I64(-7)));
    let counted = |counter: &[Token]| {
        let (seq, pair) = (Token::Seq { len: Some(1) }, Token::Tuple { len: 2 });
        [&[seq, pair, Token::U8(1)], counter, &[Token::TupleEnd, Token::SeqEnd]].concat()
    };
    assert_tokens(&clock(&[(1, 4)]).compact(), &counted(&wrapped(Token::U64(4))));
    assert_tokens(&clock(&[(1, 4)]).readable(), &counted(&[Token::Str("4")]));
}

#[test]
fn clock_causality_is_a_word() {
    for causality in [Causality::Equal, Causality::Before, Causality::After, Causality::Concurrent] {
        check(&causality, &format!("\"{causality}\""));
    }
    rejected::<Causality>(&["\"Before\"", "\"\"", "1"]);
}

#[test]
fn clock_bloom_clocks_are_read_back() {
    let mut clock = BloomClock::<3, 2>::new();
    clock.tick(&Dot { id: 1, counter: 1 }).unwrap();
    let text = serde_json::to_string(&clock).unwrap();
    check(&clock, &text);
    check(&BloomClock::<2, 1>::new(), r#"{"hashes":1,"cells":["0","0"]}"#);
    let old: BloomClock<2, 1> =
        serde_json::from_str(r#"{"hashes":1,"cells":[5,"18446744073709551615"]}"#).unwrap();
    check(&old, r#"{"hashes":1,"cells":["5","18446744073709551615"]}"#);
    rejected::<BloomClock<3, 3>>(&[&text]);
    rejected::<BloomClock<4, 2>>(&[&text]);
    rejected::<BloomClock<2, 2>>(&[&text, r#"{"hashes":2,"cells":["0",-1]}"#, "[]"]);
}

#[test]
fn clock_intervals_and_smears_are_read_back() {
    let at = UnixTime::from_nanos;
    check(&Interval::new(at(-1), at(5)), r#"{"earliest":"-1","latest":"5"}"#);
    rejected::<Interval>(&[r#"{"earliest":"5","latest":"-1"}"#, r#"{"earliest":"5"}"#]);

    let tai = TaiTime::from_nanos(1_483_228_836_500_000_001);
    check(&tai, "\"1483228836500000001\"");
    let smeared = LeapTable::published().smear(tai);
    check(&smeared, r#"{"time":"1483228800000000000","part":86400,"parts":86401}"#);
    check(&Smeared::from(at(3)), r#"{"time":"3","part":0,"parts":1}"#);
    rejected::<Smeared>(&[
        r#"{"time":"3","part":1,"parts":1}"#,
        r#"{"time":"3","part":86401,"parts":86401}"#,
        r#"{"time":"3","part":0,"parts":0}"#,
        r#"{"time":"3","part":5,"parts":86400}"#,
    ]);
}

#[test]
fn clock_drift_reports_are_read_back() {
    let mut monitor = DriftMonitor::new(DriftOptions::default());
    let report = |monitor: &DriftMonitor<u8>| monitor.report(&1).unwrap();
    for second in 0..3 {
        let at = UnixTime::from_secs(second);
        monitor.observe(1, Observation { at, offset_ns: second * 80_000, error_ns: 500 });
        if second == 0 {
            let last = r#"{"at":"0","offset_ns":"0","error_ns":"500"}"#;
            let none = r#""drift_ppb":null,"drift_error_ppb":null"#;
            check(&report(&monitor), &format!(r#"{{"last":{last},"observations":1,{none},"level":"good"}}"#));
        }
    }
    let last = r#"{"at":"2000000000","offset_ns":"160000","error_ns":"500"}"#;
    let drift = r#""drift_ppb":"80000","drift_error_ppb":"0""#;
    check(&report(&monitor), &format!(r#"{{"last":{last},"observations":3,{drift},"level":"good"}}"#));
    let numbers = r#"{"last":{"at":0,"offset_ns":-5,"error_ns":1},"observations":3,"drift_ppb":-7,"drift_error_ppb":1,"level":"alert"}"#;
    let read: Report = serde_json::from_str(numbers).unwrap();
    assert_eq!((read.last.offset_ns, read.drift_ppb, read.level), (-5, Some(-7), Level::Alert));
}

#[test]
fn numbers_that_javascript_may_have_rounded_are_rejected() {
    // JavaScript turns 2^53 + 1 into 2^53, so that one is suspect too.
    let rounded = ["9007199254740992", "-9007199254740992", "1483228836500000000", "1.4832288365e18"];
    rejected::<UnixTime>(&rounded);
    rejected::<LamportClock>(&rounded);
    rejected::<Timestamp>(&rounded);
    rejected::<VectorClock<u8>>(&["[[1,9007199254740992]]"]);
    let error = serde_json::from_str::<Timestamp>(rounded[0]).unwrap_err().to_string();
    assert!(error.contains(rounded[0]) && error.contains("string"), "{error}");

    let nanos = |text| serde_json::from_str::<UnixTime>(text).unwrap().as_nanos();
    assert_eq!(nanos("9007199254740991"), (1 << 53) - 1);
    assert_eq!(nanos("-9007199254740991"), 1 - (1 << 53));
    assert_eq!(nanos("\"9007199254740993\""), (1 << 53) + 1);
    assert_tokens(&<Timestamp>::MAX.compact(), &wrapped(Token::U64(u64::MAX)));
}

/// serde treats flattened fields and tagged enums as readable, even if they were written in a binary format.
#[test]
fn what_a_binary_format_wrote_is_not_taken_for_a_rounded_number() {
    let written = wrapped(Token::U64(u64::MAX));
    serde_test::assert_de_tokens(&<Timestamp>::MAX.readable(), &written);
    serde_test::assert_de_tokens(&Epoch(u64::MAX).readable(), &written);
}

#[synod_slow::slow]
#[test]
fn times_are_read_back_from_csv_toml_and_query_strings() {
    #[derive(serde::Serialize, serde::Deserialize, PartialEq, Debug)]
    struct Row {
        unix: UnixTime,
        tai: Option<TaiTime>,
        epoch: Epoch,
        stamp: Timestamp,
        causality: Causality,
    }
    for nanos in [0, -5, (1 << 53) + 1, i64::MIN, i64::MAX] {
        let row = Row {
            unix: UnixTime::from_nanos(nanos),
            tai: Some(TaiTime::from_nanos(nanos)),
            epoch: Epoch(nanos as u64),
            stamp: Timestamp::from_u64(nanos as u64),
            causality: Causality::Before,
        };
        check_row(&row);
        check_key(row.unix);
        check_key(row.stamp);
    }
}

#[synod_slow::slow]
#[test]
fn clocks_are_read_back_from_csv_without_headers() {
    // The text of this history is `0640`, which csv would take for the number 640.
    let history: History = serde_json::from_str("\"0640\"").unwrap();
    let interval = Interval::new(UnixTime::MIN, UnixTime::MAX);
    let row = (history, interval, LamportStamp { time: u64::MAX, node: 1 }, clock(&[(1, u64::MAX), (2, 3)]));
    assert_eq!(from_csv(&to_csv(&row, false), false).ok(), Some(row));
}

/// TOML has no null, so it leaves the drift out.
#[synod_slow::slow]
#[test]
fn a_report_without_a_drift_is_read_back_from_toml() {
    let mut monitor = DriftMonitor::new(DriftOptions::default());
    monitor.observe(1, Observation { at: UnixTime::MAX, offset_ns: -5, error_ns: 500 });
    let report = monitor.report(&1).unwrap();
    assert_eq!(toml::from_str(&toml::to_string(&report).unwrap()), Ok(report));
}

#[synod_slow::slow]
#[test]
fn toml_may_contain_large_numbers() {
    let number = || toml::Value::Integer(i64::MAX);
    assert_eq!(number().try_into(), Ok(UnixTime::MAX));
    assert_eq!(number().try_into(), Ok(<Timestamp>::from_u64(u64::MAX >> 1)));
    assert!(toml::Value::Integer(-1).try_into::<Timestamp>().is_err());
}
