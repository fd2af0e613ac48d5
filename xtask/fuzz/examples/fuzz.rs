//! Prepares and repeats fuzzing without libFuzzer: `seeds FOLDER` writes the seeds of each target to `FOLDER/TARGET/`, and
//! `run TARGET FILE` runs a target on one input.

use std::error::Error;
use std::fs;
use std::path::Path;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        ["seeds", folder] => write_seeds(Path::new(folder)),
        ["run", name, file] => {
            let target =
                synod_fuzz::target(name).ok_or_else(|| format!("there is no target called {name}"))?;
            (target.run)(&fs::read(file)?);
            println!("{name} passes with {file}");
            Ok(())
        }
        _ => Err("usage: seeds FOLDER, or run TARGET FILE".into()),
    }
}

fn write_seeds(folder: &Path) -> Result<(), Box<dyn Error>> {
    for target in synod_fuzz::TARGETS {
        let folder = folder.join(target.name);
        fs::create_dir_all(&folder)?;
        for (number, seed) in (target.seeds)().iter().enumerate() {
            fs::write(folder.join(format!("seed-{number}")), seed)?;
        }
    }
    Ok(())
}
