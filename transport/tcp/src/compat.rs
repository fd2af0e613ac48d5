//! Names of release 9390a1f, which forward to the current ones. `docs/upgrade-9390a1f.md` lists what can't be forwarded.

use std::panic::{RefUnwindSafe, UnwindSafe};

use crate::error::ConnectionError;
use crate::status::Stats;
use crate::transport::TcpTransport;

#[allow(non_upper_case_globals, reason = "they stand for variants, also in patterns")]
impl ConnectionError {
    #[doc(hidden)]
    #[deprecated(note = "use `TooManyHandshakes`")]
    pub const Crowded: Self = Self::TooManyHandshakes;

    #[doc(hidden)]
    #[deprecated(note = "use `InvalidAnswer`")]
    pub const Answer: Self = Self::InvalidAnswer;

    #[doc(hidden)]
    #[deprecated(note = "use `Closed`")]
    pub const Ended: Self = Self::Closed;
}

impl Stats {
    /// Fills the deprecated fields.
    #[allow(deprecated, reason = "this is where they get their values")]
    pub(crate) fn with_deprecated_fields(self) -> Self {
        Self { gave_way: self.dropped, ..self }
    }
}

// The compiler can't infer these traits through the boxed closure that starts a peer's tasks. They hold, as it mutates nothing that it captures.
impl UnwindSafe for TcpTransport {}
impl RefUnwindSafe for TcpTransport {}
