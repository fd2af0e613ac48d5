//! Simulations and explorations of Raft.

mod managed;
mod planted;
mod refine;
mod repeats;
mod simulation;
mod small_cluster;
