//! What the tests of `synod-clock` and `synod-idgen` share: threads, specifications, and packages that use the crate under test.
#![allow(dead_code, reason = "each test program uses a part")]

use std::collections::HashSet;
use std::fs;
use std::hash::Hash;
use std::path::{Path, PathBuf};
use std::process::Command;

const CRATE: &str = env!("CARGO_MANIFEST_DIR");

/// Runs this in several threads at once, and returns their results.
pub(crate) fn in_threads<T: Send>(count: usize, run: impl Fn() -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|_| scope.spawn(&run)).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// A configuration file in the crate's folder `spec`.
pub(crate) struct Cfg(String);

impl Cfg {
    pub(crate) fn read(name: &str) -> Self {
        Self(fs::read_to_string(format!("{CRATE}/spec/{name}.cfg")).unwrap())
    }

    /// The file has several constants per line, with two spaces in between.
    pub(crate) fn value(&self, constant: &str) -> &str {
        let (_, rest) = self.0.split_once(&format!(" {constant} = ")).unwrap();
        rest.lines().next().unwrap().split("  ").next().unwrap()
    }

    pub(crate) fn number(&self, constant: &str) -> u64 {
        self.value(constant).parse().unwrap()
    }

    /// Visits all states. As many as the file expects must differ in their `key`.
    pub(crate) fn explore<S, K: Hash + Eq>(&self, first: S, key: fn(&S) -> K, visit: impl Fn(&S) -> Vec<S>) {
        let mut seen = HashSet::from([key(&first)]);
        let mut open = vec![first];
        while let Some(state) = open.pop() {
            open.extend(visit(&state).into_iter().filter(|next| seen.insert(key(next))));
        }
        let expected = self.0.lines().find_map(|line| line.strip_prefix("\\* expect: states ")).unwrap();
        assert_eq!(seen.len().to_string(), expected, "the number of states differs from:\n{}", self.0);
    }
}

/// A package outside the workspace, which therefore chooses its own features.
pub(crate) struct Package(PathBuf);

impl Package {
    /// `tables` are the targets and dependencies of its manifest.
    pub(crate) fn new(name: &str, tables: &str) -> Self {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        fs::create_dir_all(&folder).unwrap();
        // These versions are already downloaded.
        fs::copy(format!("{CRATE}/../Cargo.lock"), folder.join("Cargo.lock")).unwrap();
        let manifest = format!("[package]\nname = '{name}'\nedition = '2024'\n[workspace]\n{tables}");
        fs::write(folder.join("Cargo.toml"), manifest).unwrap();
        Self(folder)
    }

    /// Returns the output, or the messages of a failure. Panics if Cargo succeeds with a warning.
    pub(crate) fn cargo(&self, arguments: &str) -> Result<String, String> {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(arguments.split(' ')).args(["--quiet", "--offline", "--color=never"]).current_dir(&self.0);
        // The second tier sets this, but a user does not.
        cargo.env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION");
        // All packages use one folder, so that dependencies are compiled once.
        let output = cargo.env_remove("RUSTFLAGS").env("CARGO_TARGET_DIR", "../packages").output().unwrap();
        let [printed, said] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        assert_eq!(output.status.success(), said.is_empty(), "{said}");
        if said.is_empty() { Ok(printed) } else { Err(said) }
    }
}

/// Checks `tests/no_std/lib.rs` with these features of the crate. Returns the compiler's messages if it fails.
///
/// That library has its own panic handler. If any dependency used the standard library, there would be two, which is an error.
pub(crate) fn no_std_error(name: &str, features: &str) -> Option<String> {
    let ours = env!("CARGO_PKG_NAME");
    let tables = format!(
        "[lib]\npath = '{CRATE}/tests/no_std/lib.rs'\n\
         [dependencies.{ours}]\npath = '{CRATE}'\ndefault-features = false\nfeatures = [{features}]\n"
    );
    Package::new(name, &tables).cargo("check").err()
}
