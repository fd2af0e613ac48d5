//! `cargo xtask ntp`.

fn main() -> std::process::ExitCode {
    synod_rig::ntp::main()
}
