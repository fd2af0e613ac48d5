//! `cargo xtask demo`.

fn main() -> std::process::ExitCode {
    synod_rig::demo::main()
}
