//! What Synod's own programs share. This module is not part of the stable API, and may change in any release.

use std::error::Error;
use std::iter::successors;

use super::node::Node;
#[cfg(feature = "process")]
pub use super::process::logging::init_logging_to;

/// Whether writes fail because no quorum has room on its disks.
pub fn lacks_space<V>(node: &Node<V>) -> bool {
    node.running.group.space.is_exhausted()
}

/// The message of an error, followed by those of its causes.
///
/// Many errors quote their cause, so that their message is complete when it is printed alone. Such a cause isn't repeated.
pub fn describe(error: &dyn Error) -> String {
    let causes = successors(error.source(), |&cause| cause.source()).map(ToString::to_string);
    causes.fold(
        error.to_string(),
        |text, cause| if text.contains(&cause) { text } else { format!("{text}: {cause}") },
    )
}
