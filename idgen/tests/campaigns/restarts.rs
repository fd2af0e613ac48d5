//! Simulated restarts: processes crash at every operation of their store, while clocks are set back. No id or number
//! may repeat. Naive versions repeat some, and the simulations must notice.

mod clock;
mod disk;
mod keeper_steps;
mod keepers;
mod lease_steps;
mod leases;
mod sequence_spec_states;
mod sequences;
mod shared_nodes;
