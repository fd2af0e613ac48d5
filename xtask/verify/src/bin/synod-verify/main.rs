//! Everything that runs protocols against their checkers: simulations, exploration, planted faults, validation of
//! traces against a specification, and the gallery of such runs.

mod cores;
mod explore;
mod explore_paxos;
#[cfg(feature = "gallery")]
mod gallery;
mod pages;
mod plant;
mod report;
mod sim;
mod sim_seeds;
mod sim_unreliable;
mod validate;

use std::process::ExitCode;

use clap::Parser;

#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask", disable_help_subcommand = true)]
enum Task {
    /// Simulate a protocol with many seeds and check its invariants after every step.
    Sim(sim::Args),
    /// Visit every state that a small cluster can reach.
    Explore(explore::Args),
    /// Check recorded runs against the specification.
    Validate(validate::Args),
    /// Plant faults and check that they are found.
    Plant(plant::Args),
    /// Generate the pictures in docs/gallery, and their interactive pages in target/pages/gallery.
    #[cfg(feature = "gallery")]
    Gallery(gallery::Args),
}

fn main() -> ExitCode {
    xtask::finish(match Task::parse() {
        Task::Sim(args) => sim::run(&args),
        Task::Explore(args) => explore::run(&args),
        Task::Validate(args) => validate::run(&args),
        Task::Plant(args) => plant::run(&args),
        #[cfg(feature = "gallery")]
        Task::Gallery(args) => gallery::run(&args),
    })
}
