//! Without the feature `std`, the crate needs only `core` and `alloc`.
//!
//! We compile a crate that depends on it and has its own panic handler. If any dependency used the standard library,
//! there would be two panic handlers, which is a compile error.

use std::fs;
use std::path::Path;
use std::process::Command;

/// Checks `no_std/lib.rs` with these features of `synod-clock`. Returns the compiler's message if it fails.
fn compile_error(name: &str, features: &str) -> Option<String> {
    let ours = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    fs::create_dir_all(folder.join("src")).unwrap();
    fs::copy(ours.join("tests/no_std/lib.rs"), folder.join("src/lib.rs")).unwrap();
    // These versions are already downloaded.
    fs::copy(ours.join("../Cargo.lock"), folder.join("Cargo.lock")).unwrap();
    let path = ours.display();
    let manifest = format!(
        "[package]\nname = \"{name}\"\nversion = \"0.0.0\"\nedition = \"2024\"\npublish = false\n\n[workspace]\n\n\
         [dependencies]\n\
         synod-clock = {{ path = '{path}', default-features = false, features = [{features}] }}\n"
    );
    fs::write(folder.join("Cargo.toml"), manifest).unwrap();
    let output = Command::new(env!("CARGO"))
        // The same test of `synod-idgen` uses this folder too, so that dependencies are compiled once.
        .args(["check", "--quiet", "--offline", "--color=never", "--target-dir", "../no_std"])
        .current_dir(&folder)
        .env_remove("RUSTFLAGS")
        .env_remove("CARGO_TARGET_DIR")
        .output()
        .unwrap();
    (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn the_crate_compiles_without_the_standard_library() {
    assert_eq!(compile_error("synod-clock-no-std", ""), None);
    assert_eq!(compile_error("synod-clock-no-std-serde", "'ntp', 'serde', 'smear'"), None);
}

#[synod_slow::slow]
#[test]
fn the_check_finds_the_standard_library() {
    let said = compile_error("synod-clock-with-std", "'std'").expect("the standard library was not found");
    assert!(said.contains("found duplicate lang item `panic_impl`"), "{said}");
}
