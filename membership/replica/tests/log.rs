//! The log store that runs blocking methods on a thread.
