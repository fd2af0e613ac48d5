//! What several tasks tell their user.

use anyhow::{Context as _, Result};
use indicatif::{ProgressBar, ProgressStyle};
use synod_plant::PlantedFault;
use synod_verify::coverage::Counts;
use xtask::Verdict;

pub(crate) fn verdict(holds: bool) -> Verdict {
    if holds { Verdict::Holds } else { Verdict::Broken }
}

/// The fault with this name. The error lists all names.
pub(crate) fn fault_named<F: PlantedFault>(name: &str) -> Result<F> {
    let names = || F::ALL.iter().map(|fault| fault.name()).collect::<Vec<_>>().join(", ");
    let fault = F::ALL.iter().copied().find(|fault| fault.name() == name);
    fault.with_context(|| format!("no fault is called {name}; there are: {}", names()))
}

pub(crate) fn print_counts(counts: &Counts) {
    counts.iter().for_each(|(event, count)| println!("{count:>12}  {event}"));
}

/// Gives a progress bar its look. It only appears on a terminal.
pub(crate) fn progress(bar: ProgressBar, template: &str) -> Result<ProgressBar> {
    Ok(bar.with_style(ProgressStyle::with_template(template)?))
}
