//! Banned packages and code, with alternatives.

use super::Findings;
use super::tree::Tree;

/// Packages that are banned everywhere, even in tests.
const PACKAGES: &[(&str, &str)] = &[
    ("async-std", "use tokio in drivers"),
    ("atty", "use `std::io::IsTerminal`"),
    ("bincode", "it is no longer maintained: use `synod_transport::wire`"),
    ("chrono", "use jiff"),
    ("failure", "use thiserror, and anyhow in programs"),
    ("fs2", "use `std::fs::File::lock`"),
    ("lazy_static", "use `std::sync::LazyLock`"),
    ("num_cpus", "use `std::thread::available_parallelism`"),
    ("once_cell", "use `std::sync::OnceLock` or `LazyLock`"),
    ("openssl", "use rustls"),
    ("protobuf", "use `synod_transport::wire`"),
    ("serde_cbor", "use `synod_transport::wire`"),
    ("serde_yaml", "it is no longer maintained: use toml"),
    ("sled", "use synod-wal"),
    ("structopt", "use clap"),
    ("tempdir", "use tempfile"),
    ("time", "use jiff"),
];

/// Packages that are banned in published crates, because their users would get them too.
const PACKAGES_OF_LIBRARIES: &[(&str, &str)] = &[
    ("anyhow", "define an error enum with thiserror"),
    ("getrandom", "take a seed"),
    ("rand", "take a seed, and use `synod_transport::rng::Rng`"),
];

/// Exceptions for crates that need a package for their purpose.
const EXCEPTIONS: &[(&str, &str)] = &[
    // For unpredictable ids. Callers can also use a seed.
    ("idgen/Cargo.toml", "getrandom"),
    ("synod/Cargo.toml", "getrandom"),
    ("adapters/udp/Cargo.toml", "getrandom"),
    ("stack/locks/Cargo.toml", "getrandom"),
    ("stack/replica/Cargo.toml", "getrandom"),
    // For the seed of `random()` in SQL, where no node passes one.
    ("stack/sqlite/Cargo.toml", "getrandom"),
    // A program, so no other crate gets its dependencies.
    ("synod/ctl/Cargo.toml", "anyhow"),
    // Only with the feature `program`.
    ("etcd/Cargo.toml", "anyhow"),
];

/// Code that is banned everywhere.
const EVERYWHERE: &[(&str, &str)] = &[
    ("todo!", "write it, or leave the feature out"),
    ("unimplemented!", "write it, or return a typed error"),
    ("dbg!", "remove it, or record a trace event"),
    ("#[ignore", "move the test to the second tier with `#[synod_slow::slow]`"),
    ("unsafe", "find the safe way, or a crate that has one"),
    ("lazy_static!", "use `std::sync::LazyLock`"),
];

/// Code that is banned in tests.
const TESTS: &[(&str, &str)] = &[
    ("thread::sleep", "wait for the event itself"),
    ("time::sleep", "wait for the event itself, with a timeout"),
];

/// Code that is banned in published crates, except in their tests.
const LIBRARIES: &[(&str, &str)] = &[
    (".unwrap()", "return a typed error"),
    (".expect(", "return a typed error"),
    (".unwrap_err()", "match on it"),
    (".expect_err(", "match on it"),
    ("panic!", "return a typed error, or `Fatal` for a broken invariant"),
    ("unreachable!", "return `Fatal`"),
    ("process::exit", "return an error"),
    ("println!", "use tracing, or record a trace event"),
    ("eprintln!", "use tracing, or record a trace event"),
];

/// Each may occur once.
const DOCUMENTED_PANICS: &[(&str, &str)] = &[
    // `Uuid::new_v4` and the other one-liners return an id, not a `Result`. They panic if the system has no random bits, which no input can cause.
    ("idgen/src/shared.rs", ".expect("),
    // It is in a `const` block, so it is a compile error for an `App` that implements neither `apply` nor `execute`.
    ("stack/service/src/app.rs", "panic!"),
];

/// Folders with test suites for users. They may panic, because that is how a test fails.
const TEST_SUITES: &[&str] = &["transport/src/testing", "synod/src/api/sim", "synod/src/testing/cluster"];

pub(super) fn check_packages(tree: &Tree, findings: &mut Findings) {
    for package in &tree.packages {
        let at = |line| (package.manifest_path.as_str(), line);
        let dev = package.manifest.get("dev-dependencies").and_then(toml::Value::as_table);
        let of_tests = dev.into_iter().flatten().map(|(key, _)| (key.clone(), package.line_of(key)));
        for (name, line) in package.dependencies().into_iter().chain(of_tests) {
            if let Some((_, instead)) = PACKAGES.iter().find(|(banned, _)| *banned == name) {
                findings.add(at(line), format!("the package {name}"), *instead);
            }
        }
        let is_exception = |name: &str| EXCEPTIONS.contains(&(package.manifest_path.as_str(), name));
        let of_library = package.dependencies().into_iter().filter(|_| package.is_published());
        for (name, line) in of_library.filter(|(name, _)| !is_exception(name)) {
            if let Some((_, instead)) = PACKAGES_OF_LIBRARIES.iter().find(|(banned, _)| *banned == name) {
                findings.add(at(line), format!("the package {name} in a library"), *instead);
            }
        }
    }
}

pub(super) fn check_sources(tree: &Tree, findings: &mut Findings) {
    for file in &tree.rust {
        for (pattern, instead) in EVERYWHERE {
            for line in file.find(pattern) {
                findings.add((&file.path, line), format!("`{pattern}`"), *instead);
            }
        }
        for (pattern, instead) in TESTS {
            for line in file.find(pattern).into_iter().filter(|line| file.is_test(*line)) {
                findings.add((&file.path, line), format!("`{pattern}` in a test"), *instead);
            }
        }
    }
    for file in
        tree.library_sources().filter(|file| !TEST_SUITES.iter().any(|suite| file.path.starts_with(suite)))
    {
        for (pattern, instead) in LIBRARIES {
            let allowed = usize::from(DOCUMENTED_PANICS.contains(&(file.path.as_str(), *pattern)));
            for line in file.find(pattern).into_iter().filter(|line| !file.is_test(*line)).skip(allowed) {
                findings.add((&file.path, line), format!("`{pattern}` in a library"), *instead);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::findings;

    const LIBRARY: (&str, &str) = ("a/Cargo.toml", "[package]\nname = \"a\"\n");
    const TOOL: (&str, &str) = ("b/Cargo.toml", "[package]\nname = \"b\"\npublish = false\n");

    #[test]
    fn banned_packages_are_found_under_any_table_and_name() {
        let text = "[package]\nname = \"a\"\n[dependencies]\ncodec = { package = \"bincode\", version = \"1\" }\n\
                    rand = \"0.9\"\n[dev-dependencies]\nlazy_static = \"1\"\nrand_core = \"1\"\n";
        let expected = [
            "a/Cargo.toml:4: the package bincode",
            "a/Cargo.toml:5: the package rand in a library",
            "a/Cargo.toml:7: the package lazy_static",
        ];
        assert_eq!(findings(super::check_packages, &[("a/Cargo.toml", text)]), expected);
    }

    #[test]
    fn tools_may_use_packages_that_are_banned_in_libraries() {
        let tool =
            "[package]\nname = \"b\"\npublish = false\n[dependencies]\nanyhow = \"1\"\nrand = \"0.9\"\n";
        assert_eq!(findings(super::check_packages, &[("b/Cargo.toml", tool)]), Vec::<String>::new());
    }

    #[test]
    fn exceptions_only_allow_one_package() {
        let text = "[package]\nname = \"a\"\n[dependencies]\ngetrandom = \"0.4\"\nrand = \"0.9\"\n";
        let expected = [
            "idgen/Cargo.toml:5: the package rand in a library",
            "raft/Cargo.toml:4: the package getrandom in a library",
            "raft/Cargo.toml:5: the package rand in a library",
        ];
        let files = [("idgen/Cargo.toml", text), ("raft/Cargo.toml", text)];
        assert_eq!(findings(super::check_packages, &files), expected);
    }

    #[test]
    fn code_that_is_banned_everywhere_is_also_found_in_tests() {
        let text = "#[test]\n#[ignore]\nfn f() { todo!() }\nfn g() { unsafe { dbg!(1); } }\nfn h() { unimplemented!() }\n";
        let expected = [
            "b/tests/t.rs:2: `#[ignore`",
            "b/tests/t.rs:3: `todo!`",
            "b/tests/t.rs:4: `dbg!`",
            "b/tests/t.rs:4: `unsafe`",
            "b/tests/t.rs:5: `unimplemented!`",
        ];
        assert_eq!(findings(super::check_sources, &[TOOL, ("b/tests/t.rs", text)]), expected);
    }

    #[test]
    fn sleeping_is_only_banned_in_tests() {
        let text =
            "fn f() { std::thread::sleep(d); }\n#[cfg(test)]\nmod tests {\n  use tokio::time::sleep;\n}\n";
        assert_eq!(
            findings(super::check_sources, &[LIBRARY, ("a/src/x.rs", text)]),
            ["a/src/x.rs:4: `time::sleep` in a test"]
        );
    }

    #[test]
    fn tests_and_tools_may_panic_but_libraries_may_not() {
        let text = "/// ```\n/// f().unwrap();\n/// ```\nfn f() { g().unwrap(); h().expect(\"x\"); panic!(\"no\"); }\n\
                    fn ok() { g().unwrap_or_default(); }\n#[cfg(test)]\nmod tests {\n  fn t() { f().unwrap(); }\n}\n";
        let files = [LIBRARY, TOOL, ("a/src/x.rs", text), ("b/src/main.rs", text), ("a/tests/t.rs", text)];
        let expected = [
            "a/src/x.rs:4: `.expect(` in a library",
            "a/src/x.rs:4: `.unwrap()` in a library",
            "a/src/x.rs:4: `panic!` in a library",
        ];
        assert_eq!(findings(super::check_sources, &files), expected);
    }
}
