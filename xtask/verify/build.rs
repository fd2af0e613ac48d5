//! Copies the source of `synod-raft` and plants the faults of `src/fault.rs` in the copy.

#[path = "src/fault.rs"]
mod fault;

use std::error::Error;

use fault::Fault;

fn main() -> Result<(), Box<dyn Error>> {
    let edits: Vec<_> = Fault::ALL.iter().flat_map(|fault| fault.edits()).copied().collect();
    let copy = synod_plant::SourceCopy { source: "../src", module: "crate::planted", edits: &edits };
    copy.write_including("planted.rs", "synod_raft", &["ballot", "message"], synod_plant::Included::REPLICA)
}
