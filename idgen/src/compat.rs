//! Names of the first release. Each module here is re-exported by the public module of the same name.
//!
//! Traits are re-exported under their old names without a warning, because Rust ignores `deprecated` on a re-export.

pub(crate) mod codec {
    macro_rules! alphabet {
        ($module:ident, $name:ident $(, $decode:ident -> $number:ty)*) => {
            #[doc(hidden)]
            #[deprecated(note = "use the type with this alphabet's name, such as `codec::Hex`")]
            pub mod $module {
                use crate::codec::{CodecError, Text, $name};

                pub const WIDTH_U64: usize = $name::WIDTH_U64;
                pub const WIDTH_U128: usize = $name::WIDTH_U128;

                pub fn encode_u64(number: u64) -> Text<WIDTH_U64> {
                    $name::encode_u64(number)
                }

                pub fn encode_u128(number: u128) -> Text<WIDTH_U128> {
                    $name::encode_u128(number)
                }

                pub fn decode_u64(text: &str) -> Result<u64, CodecError> {
                    $name::decode_u64(text)
                }

                pub fn decode_u128(text: &str) -> Result<u128, CodecError> {
                    $name::decode_u128(text)
                }

                $(pub fn $decode(text: &str) -> Result<$number, CodecError> {
                    $name::$decode(text)
                })*
            }
        };
    }

    alphabet!(crockford, Crockford, decode_u64_with_aliases -> u64, decode_u128_with_aliases -> u128);
    alphabet!(base32hex, Base32Hex);
    alphabet!(base58, Base58);
    alphabet!(base62, Base62);
    alphabet!(hex, Hex);
    alphabet!(decimal, Decimal);
}

#[cfg(feature = "generators")]
pub(crate) mod generator {
    use crate::generator::{Buffered, Builder, Generator, IdRange};
    use crate::layout::Layout;
    use crate::node::Ownership;
    use crate::wall::TimeSource;

    #[doc(hidden)]
    #[deprecated(note = "use `IdRange`")]
    pub type Block<L> = IdRange<L>;

    #[doc(hidden)]
    #[deprecated(note = "use `Buffered`")]
    pub type Lane<'g, L, W, H> = Buffered<'g, L, W, H>;

    impl<L: Layout, W: TimeSource, H: Ownership> Generator<L, W, H> {
        #[doc(hidden)]
        #[deprecated(note = "use `buffered`")]
        pub fn lane(&self, length: u32) -> Buffered<'_, L, W, H> {
            self.buffered(length)
        }

        #[doc(hidden)]
        #[deprecated(note = "use `clock`")]
        pub fn wall(&self) -> &W {
            self.clock()
        }

        #[doc(hidden)]
        #[deprecated(note = "use `ownership`")]
        pub fn hold(&self) -> &H {
            self.ownership()
        }
    }

    impl<L: Layout, H: Ownership> Builder<L, H> {
        #[doc(hidden)]
        #[deprecated(note = "use `ownership`")]
        pub fn hold<K: Ownership>(self, hold: K) -> Builder<L, K> {
            self.ownership(hold)
        }
    }
}

#[cfg(feature = "durable")]
pub(crate) mod keeper {
    use core::time::Duration;

    use synod_transport::ceiling::record;
    use synod_transport::store::StateStore;

    use crate::generator::{Generator, GeneratorError};
    use crate::keeper::{Keeper, KeeperError, KeeperOptions};
    use crate::layout::{Layout, Position};
    use crate::node::NodeId;
    use crate::wall::from_fn;

    #[doc(hidden)]
    #[deprecated(note = "use `Keeper::inspect`")]
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    #[non_exhaustive]
    pub struct Kept {
        pub node: u64,
        pub ceiling: u64,
        pub turn: u64,
        pub time: Duration,
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Keeper::inspect`")]
    pub fn inspect<S: StateStore>(
        store: &S,
        name: &str,
    ) -> Result<Option<Kept>, KeeperError<GeneratorError>> {
        let Some(value) = store.get(name)? else { return Ok(None) };
        record::check_version(*b"IDG1", &value).map_err(KeeperError::Newer)?;
        record::decode(*b"IDG1", &value).and_then(kept).map(Some).ok_or(KeeperError::Damaged)
    }

    fn kept([node, epoch_ms, ticks_per_second, bits, ceiling, turn]: [u64; 6]) -> Option<Kept> {
        let ticks = ceiling.checked_shr(u32::try_from(bits & 0xff).ok()?)?;
        let seconds = ticks.checked_div(ticks_per_second)?;
        let nanos = u128::from(ticks % ticks_per_second) * 1_000_000_000 / u128::from(ticks_per_second);
        let since_epoch = Duration::new(seconds, u32::try_from(nanos).ok()?);
        Some(Kept { node, ceiling, turn, time: Duration::from_millis(epoch_ms).saturating_add(since_epoch) })
    }

    #[doc(hidden)]
    #[deprecated(note = "use `Keeper::overrule`")]
    pub fn overrule<S: StateStore, L: Layout>(
        store: &mut S,
        name: &str,
        node: NodeId<L>,
        ceiling: Position<L>,
    ) -> Result<(), KeeperError<GeneratorError>> {
        // Only a clock before the epoch could be refused.
        let generator = Generator::with_clock(node, from_fn(|| Duration::from_millis(L::EPOCH_MS)))
            .map_err(|_| KeeperError::OtherFormat)?;
        Keeper::overrule(&generator, store, &KeeperOptions::named(name), ceiling)
    }
}

pub(crate) mod ksuid {
    #[doc(hidden)]
    #[deprecated(note = "use `Ksuid::EPOCH_SECONDS`")]
    pub const EPOCH_SECONDS: u64 = crate::Ksuid::EPOCH_SECONDS;
}

#[cfg(feature = "generators")]
pub(crate) mod layout {
    #[doc(hidden)]
    #[deprecated(note = "use `Twitter`")]
    pub type Snowflake<const EPOCH_MS: u64 = 1_288_834_974_657> = crate::layout::Twitter<EPOCH_MS>;
}

#[cfg(feature = "durable")]
pub(crate) mod machine {
    use core::time::Duration;

    use crate::wall::{Coarse, Instant, System, TimeSource};

    #[doc(hidden)]
    #[deprecated(note = "use `GrantTimer`")]
    pub type GrantHold<M> = crate::machine::GrantTimer<M>;

    // Not implemented for every `TimeSource`, because `now` would then be ambiguous with that of `Wall`.
    #[doc(hidden)]
    #[deprecated(note = "use `TimeSource::monotonic`")]
    pub trait Monotonic: TimeSource {
        fn now(&self) -> Duration {
            self.monotonic().since(Instant::ZERO)
        }
    }

    macro_rules! uptime {
        ($name:ident, $source:ident) => {
            #[doc(hidden)]
            #[deprecated(note = "use `wall::System` or `wall::Coarse`")]
            #[derive(Clone, Copy, Debug, Default)]
            pub struct $name();

            // These take precedence over the traits, of which only some are imported.
            impl $name {
                pub fn new() -> Self {
                    Self()
                }

                pub fn now(&self) -> Duration {
                    Monotonic::now(self)
                }

                pub fn lag(&self) -> Duration {
                    $source.lag()
                }
            }

            impl Monotonic for $name {}

            impl TimeSource for $name {
                fn wall(&self) -> Duration {
                    $source.wall()
                }

                fn monotonic(&self) -> Instant {
                    $source.monotonic()
                }

                fn lag(&self) -> Duration {
                    $source.lag()
                }

                fn is_system(&self) -> bool {
                    true
                }
            }
        };
    }

    uptime!(Uptime, System);
    uptime!(CoarseUptime, Coarse);
}

#[cfg(feature = "generators")]
pub(crate) mod node {
    #[doc(hidden)]
    pub use crate::node::Ownership as Hold;
}

#[cfg(feature = "name-based")]
pub(crate) mod uuid {
    #[doc(hidden)]
    #[deprecated(note = "use `Uuid::NAMESPACE_DNS` and the constants next to it")]
    pub mod namespace {
        use crate::Uuid;

        pub const DNS: Uuid = Uuid::NAMESPACE_DNS;
        pub const URL: Uuid = Uuid::NAMESPACE_URL;
        pub const OID: Uuid = Uuid::NAMESPACE_OID;
        pub const X500: Uuid = Uuid::NAMESPACE_X500;
    }
}

#[cfg(feature = "generators")]
pub(crate) mod wall {
    use core::time::Duration;

    use synod_transport::time::{self, Instant, TimeSource};

    #[doc(hidden)]
    #[deprecated(note = "use `TimeSource::wall`")]
    pub trait Wall: TimeSource {
        fn now(&self) -> Duration {
            self.wall()
        }
    }

    impl<T: TimeSource + ?Sized> Wall for T {}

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
}
