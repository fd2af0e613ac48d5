//! The hybrid logical clock: the paper's rules, scenarios, restarts and simulated clusters.

mod interval;
mod jumps;
mod offset;
mod overflow;
mod paper;
mod per_call;
mod restart;
mod serialize;
mod simulation;
mod source;
mod specification;
mod steps;
