//! Writes a copy of `synod-clock` that contains the planted faults.

#[path = "src/fault.rs"]
mod fault;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The copy mentions these features, but only needs `ntp`.
    println!(
        "cargo::rustc-check-cfg=cfg(feature, values(\"durable\", \"kernel\", \"ntp\", \"serde\", \"smear\", \"std\", \"testing\"))"
    );
    println!("cargo::rustc-cfg=feature=\"ntp\"");
    let edits: Vec<_> = fault::Fault::ALL.iter().flat_map(|fault| fault.edits()).copied().collect();
    synod_plant::SourceCopy { source: "../src", module: "crate::planted", edits: &edits }.write("planted.rs")
}
