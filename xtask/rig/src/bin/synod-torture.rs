//! `cargo xtask torture`.

fn main() -> std::process::ExitCode {
    synod_rig::torture::main()
}
