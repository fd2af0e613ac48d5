//! `cargo xtask gallery`: draws scripts, simulations and models. The pictures go to docs/gallery and are committed. The
//! interactive pages go to target/pages/gallery.

mod entries;
mod uploader;

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use synod_picture::{Kind, Look, Run, page, read_lines, svg};
use synod_sim::SharedBuffer;
use synod_transport::trace::read;

use xtask::{Verdict, page_path, workspace_root, write_file};

use entries::{ENTRIES, Entry, Source};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Write nothing, but check that the files in docs/gallery are up to date.
    #[arg(long)]
    check: bool,
}

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    let folder = workspace_root()?.join("docs/gallery");
    let mut files = vec![("README.md".to_owned(), index())];
    for entry in ENTRIES {
        let run = draw(entry).with_context(|| entry.name)?;
        let look = look(entry, &run);
        files.push((format!("{}.svg", entry.name), svg(&run, &look, &entry.frame())?));
        if !args.check {
            write_file(&page_path(&format!("gallery/{}", entry.name))?, &page(&run, &look))?;
        }
    }
    let (count, mut stale) = (files.len(), Vec::new());
    for (name, text) in files {
        let path = folder.join(&name);
        if fs::read_to_string(&path).is_ok_and(|there| there == text) {
            continue;
        }
        stale.push(name);
        if !args.check {
            write_file(&path, &text)?;
        }
    }
    let unknown = unknown_files(&folder)?;
    ensure!(unknown.is_empty(), "these files do not belong to the gallery: {}", unknown.join(", "));
    println!(
        "{count} files in {}, {} {}",
        folder.display(),
        stale.len(),
        if args.check { "out of date" } else { "written" }
    );
    if args.check && !stale.is_empty() {
        println!("Out of date: {}. Update them with: cargo xtask gallery", stale.join(", "));
        return Ok(Verdict::Broken);
    }
    Ok(Verdict::Holds)
}

/// Files in the folder that are not generated.
fn unknown_files(folder: &Path) -> Result<Vec<String>> {
    let mut unknown = Vec::new();
    for file in fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))? {
        let name = file?.file_name().to_string_lossy().into_owned();
        let known = |entry: &Entry| format!("{}.svg", entry.name) == name;
        if name != "README.md" && !ENTRIES.iter().any(known) {
            unknown.push(name);
        }
    }
    Ok(unknown)
}

/// The run of an entry.
fn draw(entry: &Entry) -> Result<Run> {
    match entry.source {
        Source::Script(name) => {
            let path = workspace_root()?.join("raft/tests/scripts").join(name).with_extension("txt");
            let text =
                fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
            let kept = SharedBuffer::default();
            synod_verify::raft::script::trace(&text, Box::new(kept.clone()))?;
            Ok(read_lines(read(&*kept.take()).collect::<Result<_, _>>()?, name)?)
        }
        Source::Simulation(seed, nodes, plant) => {
            crate::pages::Simulation { seed, nodes, plant }.run(entry.name)
        }
        Source::Uploader(stage, property) => {
            let run = read_lines(uploader::trace(stage, property)?, entry.name)?;
            Ok(Run { kind: Kind::Explored, ..run })
        }
    }
}

fn look(entry: &Entry, run: &Run) -> Look {
    Look {
        title: entry.title.to_owned(),
        story: entry.story.map(str::to_owned).to_vec(),
        command: "cargo xtask gallery".to_owned(),
        names: if let Source::Uploader(..) = entry.source { uploader::names() } else { Vec::new() },
        open_at: entry.open_at(run),
    }
}

/// The index page.
fn index() -> String {
    let mut text = "# Gallery\n\nEach picture shows a real execution of our code. `cargo xtask gallery` writes an interactive page for each to \
        `target/pages/gallery`,\nwhich also explains the run. For runs of your own, see [traces](../trace.md#drawing).\n"
        .to_owned();
    for Entry { name, title, .. } in ENTRIES {
        // Writing to a string cannot fail.
        let _ = write!(text, "\n## {title}\n\n![{title}]({name}.svg)\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gallery_is_up_to_date() {
        let verdict = run(&Args { check: true }).expect("cannot generate the gallery");
        assert!(verdict == Verdict::Holds, "the gallery is out of date; run: cargo xtask gallery");
    }

    #[test]
    fn every_entry_has_a_unique_name_and_three_sentences() {
        for (at, entry) in ENTRIES.iter().enumerate() {
            assert!(ENTRIES.iter().take(at).all(|other| other.name != entry.name), "{}", entry.name);
            assert!(entry.story.iter().all(|sentence| sentence.ends_with('.')), "{}", entry.name);
        }
    }
}
