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
    // The client of a backup writes its file on other threads, whose timing no seed repeats.
    let environment = copy.join("base/environment.rs");
    let (text, condition) = (std::fs::read_to_string(&environment)?, "if self.is_simulated() {");
    if text.matches(condition).count() != 1 {
        return Err(format!("`Environment::blocking` must be the only `{condition}` in its file").into());
    }
    std::fs::write(&environment, text.replace(condition, "if true {"))?;
    Ok(())
}
