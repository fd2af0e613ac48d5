//! Many groups on three nodes: what idle ones cost, how fast they fail over, and how much busy ones write together.

mod app;
mod busy;
mod idle;
mod parts;

use std::time::Duration;

use anyhow::Result;
use clap::{Parser, ValueEnum};
use synod_benches::figure::write_all;
use synod_benches::measure::Effort;

/// Prints each figure as a line of JSON.
#[derive(Parser, Debug)]
struct Args {
    #[command(flatten)]
    effort: Effort,
    /// Run only this part.
    #[arg(long)]
    only: Option<Part>,
    /// Of the busy groups, only the rows whose name contains this.
    #[arg(long, default_value = "")]
    rows: String,
    /// How often each of them runs.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Be a node: its data directory, its address, and all peers.
    #[arg(long, hide = true, num_args = 3)]
    node: Vec<String>,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
enum Part {
    Idle,
    Busy,
}

fn main() -> Result<()> {
    let args = Args::parse();
    if let [data, address, peers] = args.node.as_slice() {
        return app::runtime()?.block_on(idle::serve(data, address, peers));
    }
    let (is_quick, mut out) = (args.effort.quick, std::io::stdout());
    if args.only != Some(Part::Busy) {
        // Long enough for one pass of the scrub and the pause after it.
        let (groups, seconds) = if is_quick { (100, 1) } else { (10_000, 75) };
        write_all(&app::runtime()?.block_on(idle::run(groups, Duration::from_secs(seconds)))?, &mut out)?;
    }
    if args.only != Some(Part::Idle) {
        let (rounds, millis) = if is_quick { (1, 200) } else { (args.rounds, 5000) };
        write_all(&busy::run(&args.rows, rounds, Duration::from_millis(millis))?, &mut out)?;
    }
    Ok(())
}
