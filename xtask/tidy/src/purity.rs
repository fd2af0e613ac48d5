//! Protocols contain no I/O. Time is an argument, randomness comes from a seed, and containers have a fixed order.

use super::Findings;
use super::dependencies::PROTOCOLS;
use super::tree::Tree;

/// Code that is banned in protocols, except in their tests.
const IMPURE: &[(&str, &str)] = &[
    ("Instant::now", "take `now` as an argument"),
    ("SystemTime::now", "take `now` as an argument"),
    ("std::time::Instant", "use `synod_traits::time::Instant`"),
    ("std::time::SystemTime", "use `synod_traits::time::TimeSource`"),
    ("std::thread", "step on inputs, and leave threads to a driver"),
    ("std::fs", "ask for a write in the effects"),
    ("std::net", "ask for a message in the effects"),
    ("std::process", "return `Fatal`"),
    ("std::env", "take a configuration"),
    ("tokio::", "step on inputs, and leave waiting to a driver"),
    ("async fn", "step on inputs, and leave waiting to a driver"),
    ("async move", "step on inputs, and leave waiting to a driver"),
    ("async {", "step on inputs, and leave waiting to a driver"),
    ("rand::", "use `synod_traits::rng::Rng` with a seed from the configuration"),
    ("HashMap", "use `BTreeMap`, or a vector by slot"),
    ("HashSet", "use `BTreeSet`, or `NodeSet`"),
    ("RandomState", "use ordered containers"),
    ("thread_local!", "keep state in the machine"),
    ("static mut", "keep state in the machine"),
];

/// Exceptions for files that have to use the system.
const EXCEPTIONS: &[(&str, &str)] = &[
    // `next` blocks a thread or a task until the next tick.
    ("idgen/src/generator/wait.rs", "std::thread"),
    ("idgen/src/generator/wait.rs", "async fn"),
    // `NodeLock`.
    ("idgen/src/machine/lock/windows.rs", "std::fs"),
    // A process claims its node on the host.
    ("idgen/src/machine/host.rs", "std::env"),
    ("idgen/src/machine/host.rs", "std::process"),
    ("idgen/src/machine/host.rs", "std::thread"),
    // With `fast-rng`, each thread buffers random bytes.
    ("idgen/src/random/stream.rs", "thread_local!"),
    // Conversions, which read no clock.
    ("clock/src/system_time.rs", "std::time::SystemTime"),
    // One-liners read the clock themselves, so that they don't need `synod-transport`.
    ("idgen/src/shared.rs", "SystemTime::now"),
    ("idgen/src/shared.rs", "std::time::SystemTime"),
    // `Snowflake::new("$NODE_ID")`.
    ("idgen/src/snowflake.rs", "std::env"),
];

pub(super) fn check(tree: &Tree, findings: &mut Findings) {
    let pure = |path: &str| PROTOCOLS.iter().any(|folder| path.starts_with(&format!("{folder}/src/")));
    for file in tree.rust.iter().filter(|file| pure(&file.path)) {
        let is_exception = |pattern: &str| EXCEPTIONS.contains(&(file.path.as_str(), pattern));
        for (pattern, instead) in IMPURE.iter().filter(|(pattern, _)| !is_exception(pattern)) {
            for line in file.find(pattern).into_iter().filter(|line| !file.is_test(*line)) {
                findings.add((&file.path, line), format!("`{pattern}` in a protocol"), *instead);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::findings;

    #[test]
    fn io_is_found() {
        let text = "use std::{fs, net::TcpStream};\nfn f() { let a = Instant::now(); }\nfn g() { std::thread::spawn(|| ()); }\n\
                    async fn h() {}\nfn i(m: HashMap<u8, u8>, s: HashSet<u8>) {}\nfn j() -> u8 { rand::random() }\n";
        let found = findings(super::check, &[("raft/src/core.rs", text)]);
        let expected = [
            "raft/src/core.rs:1: `std::fs` in a protocol",
            "raft/src/core.rs:1: `std::net` in a protocol",
            "raft/src/core.rs:2: `Instant::now` in a protocol",
            "raft/src/core.rs:3: `std::thread` in a protocol",
            "raft/src/core.rs:4: `async fn` in a protocol",
            "raft/src/core.rs:5: `HashMap` in a protocol",
            "raft/src/core.rs:5: `HashSet` in a protocol",
            "raft/src/core.rs:6: `rand::` in a protocol",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn exceptions_only_allow_one_pattern() {
        let text = "async fn f() { std::thread::yield_now(); std::fs::read(\"x\"); }\n";
        let found =
            findings(super::check, &[("idgen/src/generator/wait.rs", text), ("idgen/src/node.rs", text)]);
        let expected = [
            "idgen/src/generator/wait.rs:1: `std::fs` in a protocol",
            "idgen/src/node.rs:1: `async fn` in a protocol",
            "idgen/src/node.rs:1: `std::fs` in a protocol",
            "idgen/src/node.rs:1: `std::thread` in a protocol",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn io_is_allowed_in_drivers_tests_and_comments() {
        let impure = "fn f() { std::thread::yield_now(); }\n";
        let pure = "//! No std::thread here.\nuse core::time::Duration;\nfn f(now: Instant) -> Instant { now }\n\
                    #[cfg(test)]\nmod tests { use std::collections::HashMap; }\n";
        let files = [
            ("adapters/node/src/lib.rs", impure),
            ("raft/tests/threads.rs", impure),
            ("raft/check/src/lib.rs", impure),
            ("raft/src/lib.rs", pure),
        ];
        assert_eq!(findings(super::check, &files), Vec::<String>::new());
    }
}
