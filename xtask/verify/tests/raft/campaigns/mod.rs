//! Simulations and explorations of Raft.

mod managed;
mod planted;
mod refine;
mod simulation;
mod small_cluster;
