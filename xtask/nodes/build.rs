//! Writes a copy of `synod` that contains the planted faults.

#[path = "src/fault.rs"]
mod fault;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let edits = fault::Fault::all_edits();
    let edits: Vec<_> =
        edits.into_iter().map(|it| synod_plant::Edit { fault: fault::FIRST + it.fault, ..it }).collect();
    synod_plant::SourceCopy { source: "../../synod/src", module: "crate::planted", edits: &edits }
        .write("planted.rs")?;
    println!(
        r#"cargo::rustc-check-cfg=cfg(feature, values("config", "fuzzing", "http", "idgen", "lock-store", "postgres", "redis", "tls"))"#
    );
    let copy = std::path::Path::new(&std::env::var("OUT_DIR")?).join("planted");
    std::fs::copy("../../synod/src/locks/recipes.md", copy.join("locks/recipes.md"))?;
    let memory = copy.join("storage/memory.rs");
    std::fs::write(&memory, std::fs::read_to_string(&memory)? + include_str!("src/replicas.rs.in"))?;
    let environment = copy.join("base/environment.rs");
    let mut text = std::fs::read_to_string(&environment)?;
    for (original, replacement) in [
        // The client of a backup writes its file on other threads, whose timing no seed repeats.
        ("if self.is_simulated() {", "if true {"),
        ("let right = SIMULATED_START", "let right = crate::timers::wrong_wall_clock(SIMULATED_START"),
        ("+ it.origin.elapsed();", "+ it.origin.elapsed());"),
    ] {
        if text.matches(original).count() != 1 {
            return Err(format!("`base/environment.rs` must contain `{original}` exactly once").into());
        }
        text = text.replace(original, replacement);
    }
    std::fs::write(&environment, text)?;
    Ok(())
}
