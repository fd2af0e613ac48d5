//! Writes copies of the four protocols that contain the planted faults.

#[path = "src/lease/fault.rs"]
mod lease;
#[path = "src/membership/fault.rs"]
mod membership;
#[path = "src/paxos/fault.rs"]
mod paxos;
#[path = "src/raft/fault.rs"]
mod raft;

use synod_plant::SourceCopy;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The copy of `synod-lease` mentions this feature, but does not need it.
    println!(r#"cargo::rustc-check-cfg=cfg(feature, values("serde"))"#);
    for (name, edits) in [
        ("lease", lease::Fault::all_edits()),
        ("membership", membership::Fault::all_edits()),
        ("paxos", paxos::Fault::all_edits()),
        ("raft", raft::Fault::all_edits()),
    ] {
        let (source, module) = (format!("../../{name}/src"), format!("crate::{name}::planted"));
        let copy = SourceCopy { source: &source, module: &module, edits: &edits };
        let (file, product) = (format!("{name}.rs"), format!("synod_{name}"));
        match name {
            "raft" => copy.write_with_replica(&file, &product, &["ballot", "message"])?,
            "paxos" => copy.write_with_replica(&file, &product, &[])?,
            "lease" => {
                copy.write(&file)?;
                copy.write_tests("lease_rules.rs", &product, "../../lease/tests/rules")?;
            }
            _ => {
                copy.write_with_user(&file, &product, "../../synod/src/membership/autopilot.rs".as_ref())?;
                copy.write_tests("membership_rules.rs", &product, "../../membership/tests/rules")?;
                let rules = "../../synod/tests/membership/autopilot";
                copy.write_tests("autopilot_rules.rs", "synod::membership", rules)?;
            }
        }
    }
    Ok(())
}
