//! Writes a copy of `synod-service` that contains the planted faults.

#[path = "src/fault.rs"]
mod fault;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let edits: Vec<_> = fault::Fault::ALL.iter().flat_map(|fault| fault.edits()).copied().collect();
    synod_plant::SourceCopy { source: "../src", module: "crate::planted", edits: &edits }.write("planted.rs")
}
