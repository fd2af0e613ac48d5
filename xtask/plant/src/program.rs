//! Copies the source of a whole program, whose fault is chosen when its process starts.

use std::error::Error;
use std::fs;
use std::path::Path;

use crate::edit::{Edit, apply};

/// Has the number of the fault that is active in a program from [`copy_program`], on all its threads.
pub const FAULT_VARIABLE: &str = "PLANTED_FAULT";

/// Writes an edited copy of the folder with a package's `lib.rs`. The copy needs no further dependency, and edits must be in the library.
///
/// # Errors
/// When a file cannot be read or written, when an edit does not match, or when it names a module that is not there.
pub fn copy_program(from: &Path, to: &Path, edits: &[Edit]) -> Result<(), Box<dyn Error>> {
    if copy(from, to, "", edits)? < edits.len() {
        let modules: Vec<_> = edits.iter().map(|edit| edit.function).collect();
        return Err(format!("some of these modules do not exist: {modules:?}").into());
    }
    let root = fs::read_to_string(to.join("lib.rs"))?;
    let switch = format!(
        "extern crate self as synod_plant;
fn is_active(fault: u32) -> bool {{
    static ACTIVE: std::sync::OnceLock<Option<u32>> = std::sync::OnceLock::new();
    *ACTIVE.get_or_init(|| std::env::var({FAULT_VARIABLE:?}).ok()?.parse().ok()) == Some(fault)
}}"
    );
    Ok(fs::write(to.join("lib.rs"), format!("#![allow(warnings)]\n{root}\n{switch}\n"))?)
}

/// `path` is the module path of the folder's files, ending in `::` unless it is the root. Returns the number of edits in them.
fn copy(from: &Path, to: &Path, path: &str, edits: &[Edit]) -> Result<usize, Box<dyn Error>> {
    fs::create_dir_all(to)?;
    let mut applied = 0;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        let module = format!("{path}{}", source.file_stem().unwrap_or_default().to_string_lossy());
        if source.is_dir() {
            applied += copy(&source, &target, &format!("{module}::"), edits)?;
            continue;
        }
        let is_here = |edit: &&Edit| edit.function.rsplit_once("::").map_or("lib", |(it, _)| it) == module;
        let here: Vec<Edit> = edits.iter().filter(is_here).copied().collect();
        let text = apply(&fs::read_to_string(&source)?, &here, false);
        fs::write(target, text.map_err(|error| format!("{}: {error}", source.display()))?)?;
        applied += here.len();
    }
    Ok(applied)
}
