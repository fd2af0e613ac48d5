//! Names of the first release. Each module here is re-exported by the public module of the same name.

pub(crate) mod hybrid {
    use core::time::Duration;

    use synod_transport::time::{self, Instant, TimeSource};

    // Rust ignores `deprecated` on a re-export.
    #[doc(hidden)]
    pub use crate::hybrid::{Resolution as Layout, TimeSource as Physical};

    #[doc(hidden)]
    #[deprecated(note = "use `synod_transport::time::FromFn`")]
    pub type FromFn<F> = time::FromFn<F>;

    #[doc(hidden)]
    #[deprecated(note = "pass the `TimeSource` itself")]
    #[derive(Clone, Copy, Debug, Default)]
    pub struct Seam<T>(pub T);

    impl<T: TimeSource> TimeSource for Seam<T> {
        fn wall(&self) -> Duration {
            self.0.wall()
        }

        fn monotonic(&self) -> Instant {
            self.0.monotonic()
        }

        fn lag(&self) -> Duration {
            self.0.lag()
        }

        fn is_system(&self) -> bool {
            self.0.is_system()
        }
    }

    #[cfg(feature = "durable")]
    #[doc(hidden)]
    #[deprecated(note = "use `Keeper::overrule`")]
    pub fn overrule<S: synod_transport::store::StateStore, L: Layout>(
        store: &mut S,
        name: &str,
        bound: crate::Timestamp<L>,
    ) -> Result<(), crate::hybrid::KeeperError<crate::HybridError>> {
        use crate::hybrid::{HybridClock, Keeper, KeeperOptions, Options};

        let clock = HybridClock::with_options(time::from_fn(|| Duration::ZERO), Options::default());
        Keeper::overrule(&clock, store, &KeeperOptions::named(name), bound)
    }
}

pub(crate) mod interval {
    use crate::interval::{BoundError, FromFn, Interval};

    #[doc(hidden)]
    #[deprecated(note = "use `bounded_by`")]
    pub const fn from_fn<F: Fn() -> Result<Interval, BoundError>>(now: F) -> FromFn<F> {
        FromFn(now)
    }
}

pub(crate) mod itc {
    #[doc(hidden)]
    #[deprecated(note = "use `Stamp::MAX_DEPTH`")]
    pub const MAX_DEPTH: u16 = crate::itc::Stamp::MAX_DEPTH;
}

#[cfg(feature = "ntp")]
pub(crate) mod ntp {
    #[doc(hidden)]
    #[deprecated(note = "use `Discipline::MAXIMUM_SLEW_PPB`")]
    pub const MAXIMUM_SLEW_PPB: i64 = crate::ntp::Discipline::MAXIMUM_SLEW_PPB;
}

#[cfg(feature = "smear")]
pub(crate) mod smear {
    #[doc(hidden)]
    #[deprecated(note = "use `LeapSecond`")]
    pub type Leap = crate::smear::LeapSecond;
}

#[cfg(feature = "std")]
pub(crate) mod source {
    #[doc(hidden)]
    #[deprecated(note = "use `synod_transport::time::ManualTime`")]
    pub type ManualTime = synod_transport::time::ManualTime;
}
