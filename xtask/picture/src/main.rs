//! `cargo xtask trace`: draws a recorded run as an interactive page or a picture.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::Parser;
use synod_picture::{Frame, Look, Run, page, processes, processes_in, read_file, svg, unchecked_story};
use xtask::{Verdict, write_file};

/// Draws a recorded run as an interactive page or a picture.
#[derive(Parser)]
#[command(name = "cargo xtask trace", bin_name = "cargo xtask trace")]
struct Args {
    /// A trace, several traces of processes that ran together, or their folder.
    #[arg(required = true, value_name = "FILE")]
    traces: Vec<PathBuf>,
    /// Write an interactive page.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Write a picture.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// The title of the page [default: the name of the trace].
    #[arg(long)]
    title: Option<String>,
    /// The first step of the picture.
    #[arg(long, default_value_t = 0, requires = "svg")]
    from: usize,
    /// The last step of the picture.
    #[arg(long, requires = "svg")]
    to: Option<usize>,
    /// Draw the picture to scale in time, instead of step by step.
    #[arg(long, requires = "svg")]
    by_time: bool,
    /// Kinds of messages to omit from the picture.
    #[arg(long, value_delimiter = ',', value_name = "KIND", requires = "svg")]
    without: Vec<String>,
}

fn main() -> std::process::ExitCode {
    xtask::finish(run(&Args::parse()))
}

fn run(args: &Args) -> Result<Verdict> {
    ensure!(args.html.is_some() || args.svg.is_some(), "nothing to write: add --html or --svg");
    let run = read(&args.traces)?;
    let look = look(args, &run);
    println!("{} steps, {} messages, {} lanes", run.steps.len(), run.arrows.len(), run.lanes.len());
    for note in &run.notes {
        println!("{note}");
    }
    if let Some(path) = &args.html {
        write_file(path, &page(&run, &look))?;
    }
    if let Some(path) = &args.svg {
        ensure!(args.from < run.steps.len(), "--from {}: there are {} steps", args.from, run.steps.len());
        for kind in &args.without {
            let known = run.arrows.iter().any(|arrow| arrow.kind == *kind);
            ensure!(known, "no message is of the kind {kind}");
        }
        let (from, to, without) = (args.from, args.to, args.without.clone());
        let frame = Frame { from, to, by_time: args.by_time, without, ..Frame::default() };
        write_file(path, &svg(&run, &look, &frame)?)?;
    }
    Ok(Verdict::Holds)
}

/// Reads a single trace, or those of several processes.
fn read(traces: &[PathBuf]) -> Result<Run> {
    Ok(match traces {
        [folder] if folder.is_dir() => processes_in(folder)?,
        [file] => read_file(file)?,
        several => processes(several)?,
    })
}

fn look(args: &Args, run: &Run) -> Look {
    let named: Vec<String> = args.traces.iter().map(|path| path.display().to_string()).collect();
    let first = args.traces.first().and_then(|path| path.file_stem()).unwrap_or_default();
    let title = args.title.clone().unwrap_or_else(|| first.to_string_lossy().into_owned());
    let out = args.html.as_deref().unwrap_or_else(|| Path::new("run.html")).display();
    Look {
        story: unchecked_story(run, &format!("A run that was recorded in {}.", named.join(", "))),
        command: format!("cargo xtask trace {} --html {out}", named.join(" ")),
        title,
        ..Look::default()
    }
}
