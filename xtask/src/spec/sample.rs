//! Chooses the models of `--sample`. The result of a model depends only on the files in its folder.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::model::Model;

const SHARES: usize = 16;

/// The files that differ from this commit.
pub(super) fn changed(root: &Path, commit: &str) -> Result<Vec<PathBuf>> {
    let diff = ["diff", "--name-only", "--no-renames", "-z", "--end-of-options", commit, "--"];
    let output = Command::new("git").args(diff).current_dir(root).output().context("cannot start git")?;
    ensure!(output.status.success(), "git diff: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8(output.stdout)?.split_terminator('\0').map(|path| root.join(path)).collect())
}

/// One share of the models, and those that a changed file may affect.
pub(super) fn choose(models: Vec<Model>, number: usize, changed: &[PathBuf]) -> Vec<Model> {
    let is_affected = |model: &Model| {
        let is_its_module = |file: &PathBuf| {
            file.extension().is_some_and(|it| it == "tla") && file.parent() == model.cfg.parent()
        };
        changed.iter().any(|file| *file == model.cfg || is_its_module(file))
    };
    let is_chosen = |(at, model): &(usize, Model)| at % SHARES == number % SHARES || is_affected(model);
    models.into_iter().enumerate().filter(is_chosen).map(|(_, model)| model).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(number: usize, changed: &[&str]) -> String {
        let model =
            |cfg: &str| Model::parse(cfg.as_ref(), "\\* module: M\n\\* expect: states 1").expect("a model");
        let models = ["x/a.cfg", "x/b.cfg", "x/c.cfg", "y/d.cfg", "y/e.cfg"].map(model).into();
        let changed: Vec<_> = changed.iter().map(PathBuf::from).collect();
        choose(models, number, &changed).into_iter().map(|model| model.name).collect()
    }

    #[test]
    fn samples_in_a_row_cover_each_model_once() {
        assert_eq!((SHARES..2 * SHARES).map(|number| chosen(number, &[])).collect::<String>(), "abcde");
    }

    #[test]
    fn a_sample_has_all_models_that_a_change_affects() {
        assert_eq!(chosen(1, &["x/c.cfg"]), "bc");
        assert_eq!(chosen(1, &["y/Other.tla"]), "bde");
        assert_eq!(chosen(1, &["y/README.md", "z/M.tla"]), "b");
    }
}
