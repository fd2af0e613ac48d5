//! Clusters that need no [`Node`](crate::Node).

#[cfg(feature = "membership")]
pub(crate) mod members;
#[cfg(feature = "registers")]
pub(crate) mod registers;
