//! `cargo xtask deploy`.

fn main() -> std::process::ExitCode {
    synod_rig::deploy::main()
}
