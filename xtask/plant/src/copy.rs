//! Copies the source of a crate into a module of another crate.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use crate::edit::{Edit, apply};

/// Set this variable to skip edits that no longer match, as mutation testing needs: it changes the product's text.
const LENIENT: &str = "SYNOD_PLANT_LENIENT";

/// The rules that Raft and Multi-Paxos share: their module, and the folder of its submodules as seen from a package in `xtask`.
const REPLICA: &str = "synod_traits::replication::replica";
const REPLICA_FOLDER: &str = "../../transport/traits/src/replication/replica";

/// An edited copy of a crate's source, for a build script:
///
/// ```no_run
/// # synod_plant::faults! { /// Something.
/// # Something = "something" breaks "it" edit("a::b", "c", "d"); }
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let edits = Fault::all_edits();
/// synod_plant::SourceCopy { source: "../src", module: "crate::planted", edits: &edits }.write("planted.rs")
/// # }
/// ```
///
/// The crate then declares the module with the copy of `lib.rs` in it:
///
/// ```text
/// mod planted { include!(concat!(env!("OUT_DIR"), "/planted.rs")); }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct SourceCopy<'a> {
    /// The folder with the product's `lib.rs`, relative to the package that is being built.
    pub source: &'a str,
    /// Where the copy will live. `crate::` in the product becomes this path.
    pub module: &'a str,
    /// What to change. Each edit names its function by module path: `ntp::filter::estimate` is in `ntp/filter.rs`.
    pub edits: &'a [Edit],
}

/// Changes the text of the module with this path.
type Change<'a> = &'a dyn Fn(&str, String) -> String;

impl SourceCopy<'_> {
    /// Writes the copy into the build script's output folder. `name` is the file to include. Unit tests are left out.
    ///
    /// # Errors
    /// When a file cannot be read or written, when an edit does not match, or when it names a module that is not there.
    pub fn write(&self, name: &str) -> Result<(), Box<dyn Error>> {
        self.write_all(name, "", &[], |to| self.copy(Path::new(self.source), to, "", &|_, text| text))
    }

    /// Like [`write`](Self::write), but the copy also gets this module of a crate that uses `product`. Edits name it as if it were in the
    /// product's root.
    ///
    /// # Errors
    /// As [`write`](Self::write).
    pub fn write_with_user(&self, name: &str, product: &str, file: &Path) -> Result<(), Box<dyn Error>> {
        println!("cargo::rerun-if-changed={}", file.display());
        let user = file.file_stem().unwrap_or_default().display();
        let declare =
            |module: &str, text| if module.is_empty() { format!("{text}pub mod {user};\n") } else { text };
        // The examples in the module's documentation would need its own crate.
        let use_copy =
            |_: &str, text: String| text.replace(&format!("{product}::"), "crate::").replace("//!", "//");
        self.write_all(name, product, &[], |to| {
            Ok(self.copy(Path::new(self.source), to, "", &declare)?
                + self.copy_file(file, to, "", &use_copy)?)
        })
    }

    /// Like [`write`](Self::write), but the copy also gets its own version of the module `replica` of `synod-traits`, so that faults can be planted there. Edits name
    /// it as if it were in the product's root. It must use only public items of its crate.
    ///
    /// The `modules` of the crate `product` are not copied. The copy uses the product's public items instead, so both have the same messages, for example.
    ///
    /// # Errors
    /// As [`write`](Self::write), or when an edit names one of `modules`.
    pub fn write_with_replica(
        &self,
        name: &str,
        product: &str,
        modules: &[&str],
    ) -> Result<(), Box<dyn Error>> {
        self.write_all(name, product, modules, |to| self.copy_with_replica(to))
    }

    /// Copies a folder of the product's tests, whose root is `mod.rs`. Where they name the crate `product`, they get the edited copy.
    ///
    /// # Errors
    /// When a file cannot be read or written.
    pub fn write_tests(&self, name: &str, product: &str, tests: &str) -> Result<(), Box<dyn Error>> {
        println!("cargo::rerun-if-changed={tests}");
        let file = out_dir()?.join(name);
        let folder = file.with_extension("");
        let use_copy = |_: &str, text: String| text.replace(&format!("{product}::"), "crate::");
        Self { edits: &[], ..*self }.copy(Path::new(tests), &folder, "", &use_copy)?;
        Ok(fs::rename(folder.join("mod.rs"), file)?)
    }

    fn write_all(
        &self,
        name: &str,
        product: &str,
        modules: &[&str],
        copy: impl FnOnce(&Path) -> Result<usize, Box<dyn Error>>,
    ) -> Result<(), Box<dyn Error>> {
        let out = out_dir()?;
        println!("cargo::rerun-if-changed={}", self.source);
        println!("cargo::rerun-if-env-changed={LENIENT}");
        let folder = out.join(name).with_extension("");
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        let applied = copy(&folder)?;
        if applied < self.edits.len() {
            let modules: Vec<_> = self.edits.iter().map(|edit| edit.function).collect();
            return Err(format!("some of these modules do not exist: {modules:?}").into());
        }
        for module in modules {
            if let Some(edit) =
                self.edits.iter().find(|edit| edit.function.starts_with(&format!("{module}::")))
            {
                return Err(format!("{} is in a shared module", edit.function).into());
            }
            fs::write(folder.join(module).with_extension("rs"), format!("pub use ::{product}::*;\n"))?;
        }
        fs::rename(folder.join("lib.rs"), out.join(name))?;
        Ok(())
    }

    fn copy_with_replica(&self, to: &Path) -> Result<usize, Box<dyn Error>> {
        let (folder, file) = (Path::new(REPLICA_FOLDER), Path::new(REPLICA_FOLDER).with_extension("rs"));
        println!("cargo::rerun-if-changed={}", folder.display());
        println!("cargo::rerun-if-changed={}", file.display());
        let use_copy = |module: &str, text: String| {
            let declaration = if module.is_empty() { "mod replica;\n" } else { "" };
            text.replace(REPLICA, "crate::replica") + declaration
        };
        let use_owner = |_: &str, text: String| text.replace("crate::", "synod_traits::");
        Ok(self.copy(Path::new(self.source), to, "", &use_copy)?
            + self.copy_file(&file, to, "", &use_owner)?
            + self.copy(folder, &to.join("replica"), "replica::", &use_owner)?)
    }

    /// Copies a folder. `path` is the module path of its files, ending in `::` unless it is the root. Returns the number of edits in them.
    fn copy(&self, from: &Path, to: &Path, path: &str, change: Change<'_>) -> Result<usize, Box<dyn Error>> {
        fs::create_dir_all(to)?;
        let mut applied = 0;
        for entry in fs::read_dir(from)? {
            let entry = entry?.path();
            let Some(stem) = entry.file_stem().and_then(|stem| stem.to_str()) else { continue };
            if entry.is_dir() {
                applied += self.copy(&entry, &to.join(stem), &format!("{path}{stem}::"), change)?;
            } else if entry.extension().is_some_and(|extension| extension == "rs") {
                applied += self.copy_file(&entry, to, path, change)?;
            }
        }
        Ok(applied)
    }

    fn copy_file(
        &self,
        file: &Path,
        to: &Path,
        path: &str,
        change: Change<'_>,
    ) -> Result<usize, Box<dyn Error>> {
        let stem = file.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default();
        let is_root = path.is_empty() && matches!(stem, "lib" | "mod");
        let module = if is_root { String::new() } else { format!("{path}{stem}") };
        let is_here =
            |edit: &&Edit| edit.function.rsplit_once("::").map_or("", |(module, _)| module) == module;
        let edits: Vec<Edit> = self.edits.iter().filter(is_here).copied().collect();
        let text = apply(&fs::read_to_string(file)?, &edits, std::env::var_os(LENIENT).is_some())
            .map_err(|error| format!("{}: {error}", file.display()))?;
        let children = if module.is_empty() { to.to_owned() } else { to.join(stem) };
        let text = self.adapt(&change(&module, text), &children, module.is_empty());
        fs::write(to.join(stem).with_extension("rs"), text)?;
        Ok(edits.len())
    }

    /// Makes a file fit its new place: paths of the crate, folders of its modules, no unit tests.
    fn adapt(&self, text: &str, children: &Path, is_root: bool) -> String {
        let mut result = String::with_capacity(text.len());
        for line in text.replace("crate::", &format!("{}::", self.module)).lines() {
            let line = line.replace("#[cfg(test)]", "#[cfg(any())]");
            // An included file cannot have inner attributes or inner docs.
            if is_root && (line.starts_with("//!") || line.starts_with("#![")) {
                continue;
            }
            if let Some(module) = declared_module(&line) {
                result.push_str(&format!("#[path = {:?}]\n", children.join(module).with_extension("rs")));
            }
            result.push_str(&line);
            result.push('\n');
        }
        result
    }
}

fn out_dir() -> Result<PathBuf, Box<dyn Error>> {
    Ok(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is not set: call this in a build script")?.into())
}

/// The name in `mod name;`, with any visibility.
fn declared_module(line: &str) -> Option<&str> {
    let name = line.trim_start().strip_suffix(';')?;
    let (before, name) = name.rsplit_once("mod ")?;
    let is_declaration = before.is_empty() || before.starts_with("pub");
    (is_declaration && name.chars().all(|letter| letter.is_alphanumeric() || letter == '_')).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_adapted_to_its_new_place() {
        let copy = SourceCopy { source: "", module: "crate::planted", edits: &[] };
        let text = "//! About.\npub(crate) mod log;\n#[cfg(test)]\nmod tests;\nuse crate::log::Log;\n";
        let adapted = copy.adapt(text, Path::new("/out"), true);
        assert_eq!(
            adapted,
            "#[path = \"/out/log.rs\"]\npub(crate) mod log;\n#[cfg(any())]\n#[path = \"/out/tests.rs\"]\nmod tests;\n\
             use crate::planted::log::Log;\n"
        );
        assert_eq!(declared_module("    let a = mod b;"), None);
    }
}
