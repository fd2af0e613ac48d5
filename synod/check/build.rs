//! Writes a copy of `synod` that contains the planted faults.

#[path = "src/fault.rs"]
mod fault;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let edits: Vec<_> = fault::Fault::ALL.iter().flat_map(|fault| fault.edits()).copied().collect();
    synod_plant::SourceCopy { source: "../src", module: "crate::planted", edits: &edits }
        .write("planted.rs")?;
    println!(r#"cargo::rustc-check-cfg=cfg(feature, values("config", "fuzzing", "http", "idgen", "tls"))"#);
    let copy = std::path::Path::new(&std::env::var("OUT_DIR")?).join("planted");
    std::fs::copy("../src/services/locks/recipes.md", copy.join("services/locks/recipes.md"))?;
    let memory = copy.join("storage/memory.rs");
    std::fs::write(&memory, std::fs::read_to_string(&memory)? + include_str!("src/replicas.rs.in"))?;
    Ok(())
}
