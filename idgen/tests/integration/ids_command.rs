//! The command in `examples/ids`: what it prints for known ids, and its errors.

#[path = "../../examples/ids/command.rs"]
mod command;
#[path = "../../examples/ids/decode.rs"]
mod decode;
#[path = "../../examples/ids/finding.rs"]
mod finding;
#[path = "../../examples/ids/make.rs"]
mod make;
#[path = "../../examples/ids/numbers.rs"]
mod numbers;
#[path = "../../examples/ids/texts.rs"]
mod texts;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Parser as _;
use expect_test::{Expect, expect, expect_file};

/// 2026-01-01. The command uses this as the current time.
const NOW: Duration = Duration::from_secs(1_767_225_600);

fn run(arguments: &str) -> Result<String, String> {
    run_at(arguments, NOW)
}

fn run_at(arguments: &str, now: Duration) -> Result<String, String> {
    let arguments = ["ids"].into_iter().chain(arguments.split_whitespace());
    let command = command::Command::try_parse_from(arguments).map_err(|error| error.to_string())?;
    let mut out = Vec::new();
    command.run(now, &mut out)?;
    Ok(String::from_utf8(out).unwrap())
}

/// Runs the commands of a transcript, which must print what follows them there. `UPDATE_EXPECT=1` rewrites it.
fn replay(name: &str) {
    let path = format!("{}/tests/transcripts/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    let mut printed = String::new();
    for line in std::fs::read_to_string(&path).unwrap().lines().filter_map(|line| line.strip_prefix("$ ids "))
    {
        printed += &format!("$ ids {line}\n{}", run(line.split(" # ").next().unwrap()).unwrap());
    }
    assert!(!printed.is_empty(), "{path} has no command");
    expect_file![path].assert_eq(&printed);
}

fn fails(arguments: &str, expected: &Expect) {
    expected.assert_eq(&run(arguments).unwrap_err());
}

#[test]
fn text_with_only_one_meaning_is_explained() {
    replay("texts");
}

#[test]
fn uuids_are_explained() {
    replay("uuids");
    for same in ["017F22E279B07CC398C4DC0C0C07398F", "urn:uuid:017F22E2-79B0-7CC3-98C4-DC0C0C07398F"] {
        assert_eq!(run(&format!("decode {same}")), run("decode 017F22E2-79B0-7CC3-98C4-DC0C0C07398F"));
    }
}

/// The worked example of the project.
#[test]
fn a_snowflake_with_another_epoch_is_explained() {
    replay("epoch");
}

#[test]
fn a_number_can_be_of_many_kinds() {
    replay("numbers");
}

#[test]
fn text_of_13_characters_is_a_tsid_and_sometimes_also_a_number() {
    replay("tsids");
}

#[test]
fn invalid_ids_are_errors_with_a_reason() {
    fails("decode 8ZZZZZZZZZZZZZZZZZZZZZZZZZ", &expect!["not a ULID: the number is too large."]);
    fails("decode 01ARZ3NDEKTSV4RRFFQ69G5FAU", &expect!["not a ULID: invalid character 'U' at byte 25."]);
    fails("decode aWgEPTl1tmebfsQzFP4bxwgy80W", &expect!["not a KSUID: the number is too large."]);
    fails("decode zzzzzzzzzzzzz", &expect!["not a TSID: the number is too large."]);
    fails("decode 0DRFMHC8ZRKU8", &expect!["not a TSID: invalid character 'U' at byte 11."]);
    fails(
        "decode 550e8400-e29b-41d4-a716-44665544000g",
        &expect!["not a UUID: invalid character 'g' at byte 35."],
    );
    fails(
        "decode hello",
        &expect![
            "not an id: it has 5 characters. UUIDs have 36 or 32, KSUIDs 27, ULIDs 26, and TSIDs 13. Other ids are decimal numbers below 2^64."
        ],
    );
    fails("decode 18446744073709551616", &expect!["not an id: the number has more than 64 bits."]);
    for negative in ["decode -- -5", "decode -- -123456789012"] {
        fails(
            negative,
            &expect![
                "not an id: it is negative. If it comes from a signed column, interpret the same bits as unsigned."
            ],
        );
    }
    fails("decode hello --epoch-ms 0", &expect!["--epoch-ms needs a decimal number of up to 64 bits"]);
    fails(
        "decode 9223372036854775808 --epoch-ms 0",
        &expect!["an id of Snowflake has 63 bits; this number is larger or negative"],
    );
}

#[test]
fn wrong_arguments_are_errors() {
    fails("snowflake --node 1024", &expect!["node 1024 is out of range: Snowflake has nodes 0 to 1023"]);
    fails("javascript --node 32", &expect!["node 32 is out of range: JavaScript has nodes 0 to 31"]);
    fails("uuid v5", &expect!["versions 3 and 5 need a --name"]);
    fails("uuid v4 --name example", &expect!["only versions 3 and 5 have a --name"]);
    assert!(run("uuid v2").unwrap_err().contains("possible values: v1, v3, v4, v5, v6, v7"));
    assert!(run("snowflake --node x").unwrap_err().contains("invalid digit"));
    assert!(run("fnord").unwrap_err().contains("unrecognized subcommand"));
}

/// An output that accepts some bytes and then returns an error.
struct Full(usize, std::io::ErrorKind);

impl std::io::Write for Full {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0 = self.0.checked_sub(bytes.len()).ok_or(self.1)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// There are too many ids for any memory, so they must be printed one by one.
#[test]
fn the_command_stops_when_nobody_reads_and_reports_other_errors() {
    let out = |kind| {
        let command =
            command::Command::try_parse_from(["ids", "ulid", "-n", "18446744073709551615"]).unwrap();
        command.run(NOW, &mut Full(27 * 1000, kind))
    };
    assert_eq!(out(std::io::ErrorKind::BrokenPipe), Ok(()));
    assert_eq!(out(std::io::ErrorKind::StorageFull), Err("can't write: no storage space".to_owned()));
}

/// The command recognises all ids that it makes, and they are all different.
#[test]
fn new_ids_are_recognised() {
    let kinds = [
        ("snowflake --node 7", "Twitter (X)"),
        ("discord --node 7", "Discord"),
        ("instagram --node 7", "Instagram"),
        ("sonyflake --node 7", "Sonyflake"),
        ("tsid --node 7", "TSID"),
        ("mastodon", "Mastodon"),
        ("javascript --node 7", "53 bits"),
        ("uuid v1", "UUID, version 1"),
        ("uuid v4", "UUID, version 4"),
        ("uuid v6", "UUID, version 6"),
        ("uuid v7", "UUID, version 7"),
        ("ulid", "ULID"),
        ("ksuid", "KSUID"),
    ];
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap();
    for (question, kind) in kinds {
        let made = run(&format!("{question} -n 5")).unwrap();
        assert_eq!(made.lines().collect::<BTreeSet<_>>().len(), 5, "{question}: {made}");
        for id in made.lines() {
            let shown = run_at(&format!("decode {id}"), now).unwrap();
            assert!(shown.lines().any(|line| line.starts_with(kind)), "{question}: {id}: {shown}");
        }
    }
}

#[cfg(feature = "name-based")]
#[test]
fn ids_of_names_are_always_the_same() {
    replay("names");
}
