//! CPU time and messages of consensus protocols.

fn main() -> anyhow::Result<()> {
    synod_benches::raft::suite::run(None)
}
