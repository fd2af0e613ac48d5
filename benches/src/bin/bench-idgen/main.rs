//! Ids: what it costs to make one, and to convert, hash and sort it.
//!
//! Peers are used as their documentation shows. A peer that needs `&mut` is behind a mutex where two threads share it.

mod snowflake;
mod sortable;
mod text;
mod values;

use clap::Parser;
use synod_benches::measure::Effort;
use synod_benches::micro;

/// Measures generators of ids and their text, and prints each figure as a line of JSON.
#[derive(Parser, Debug)]
struct Options {
    #[command(flatten)]
    effort: Effort,
    /// Only measure the ids that contain random bits.
    #[arg(long)]
    random: bool,
}

fn main() -> anyhow::Result<()> {
    let Options { effort, random } = Options::parse();
    let mut groups = vec![sortable::uuid_v7, sortable::uuid_v4, sortable::ulids, sortable::ksuids];
    if !random {
        snowflake::steady(effort)?;
        groups.extend([snowflake::bursts, snowflake::borrowed, text::ulids, text::ksuids, text::uuids]);
        groups.extend([values::uuids, values::ulids, values::snowflakes]);
    }
    micro::run(effort, |criterion| {
        groups.iter().for_each(|group| group(criterion));
        Ok(())
    })
}
