//! Tells Cargo that the build dependency is wanted. `Cargo.toml` says what it is for.

use syn as _;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
