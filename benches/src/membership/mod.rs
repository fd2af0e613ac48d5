//! Groups of nodes that watch each other, in virtual time.
//!
//! ```text
//!   node ──bytes──▶ one queue, sorted by virtual time ──bytes──▶ node
//!    │                                                            │
//!    └── "wake me at …"                          "7 is down" ─────┘
//! ```

pub mod fleet;
pub mod ours;
pub mod peer_foca;
pub mod report;
pub mod scenarios;
