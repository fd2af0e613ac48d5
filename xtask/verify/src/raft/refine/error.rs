//! Why a run is not allowed.

use std::io;

use crate::refine::SpecError;
use synod_transport::trace::{Line, ReadError};

use super::spec::Refusal;

/// Why a run is not allowed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The specification does not allow a step.
    #[error("at {at} ns, step {number}: {refusal}")]
    Refused {
        /// When it happened, in nanoseconds.
        at: u64,
        /// The number of the step in the run.
        number: u64,
        /// The step.
        refusal: Box<Refusal>,
    },
    /// Lines of the trace contradict each other.
    #[error("at {at} ns, node {node}: {text}")]
    Unfit {
        /// When it happened, in nanoseconds.
        at: u64,
        /// The node.
        node: u64,
        /// What is wrong.
        text: String,
    },
    /// The specification could not be evaluated.
    #[error(transparent)]
    Spec(#[from] SpecError),
}

/// Why a trace is not accepted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TraceError {
    /// It could not be written.
    #[error("the trace could not be written: {0}")]
    Write(#[source] io::Error),
    /// It is not a valid trace.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The specification does not allow the run.
    #[error(transparent)]
    Run(#[from] RunError),
}

/// An error about lines that contradict each other.
pub(crate) fn unfit(line: &Line, text: &str) -> RunError {
    RunError::Unfit { at: line.at, node: line.node, text: text.to_owned() }
}
