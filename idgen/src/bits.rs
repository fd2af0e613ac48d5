//! What UUIDs, ULIDs and KSUIDs have in common.
//!
//! They are newtypes of big-endian bytes. A `u128` would need an alignment of 16, which doubles the size of an `Option`.

/// Conversions between an id and its bytes or its text, which `$encode` makes.
macro_rules! bytes {
    ($id:ident, $length:literal, $encode:expr) => {
        impl $id {
            /// From its bytes, the most significant first. `TryFrom` takes a slice.
            #[inline]
            #[doc(alias = "from_slice")]
            pub const fn from_bytes(bytes: [u8; $length]) -> Self {
                Self(bytes)
            }

            /// Its bytes, the most significant first.
            #[inline]
            #[doc(alias = "into_bytes")]
            pub const fn to_bytes(self) -> [u8; $length] {
                self.0
            }

            /// A reference to the same bytes.
            #[inline]
            pub const fn as_bytes(&self) -> &[u8; $length] {
                &self.0
            }

            /// Whether it is [`NIL`](Self::NIL).
            #[inline]
            pub const fn is_nil(self) -> bool {
                matches!(self, Self::NIL)
            }
        }

        impl From<[u8; $length]> for $id {
            #[inline]
            fn from(bytes: [u8; $length]) -> Self {
                Self(bytes)
            }
        }

        impl From<$id> for [u8; $length] {
            #[inline]
            fn from(id: $id) -> Self {
                id.0
            }
        }

        impl TryFrom<&[u8]> for $id {
            type Error = core::array::TryFromSliceError;

            #[inline]
            fn try_from(bytes: &[u8]) -> Result<Self, Self::Error> {
                bytes.try_into().map(Self)
            }
        }

        impl AsRef<[u8]> for $id {
            #[inline]
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }

        impl PartialOrd for $id {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }

        /// The order of the bytes, and of the text.
        impl Ord for $id {
            #[inline]
            fn cmp(&self, other: &Self) -> core::cmp::Ordering {
                self.number().cmp(&other.number())
            }
        }

        impl core::hash::Hash for $id {
            #[inline]
            fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
                // An array would hash its length too.
                state.write(&self.0);
            }
        }

        impl core::fmt::Display for $id {
            #[inline]
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.pad(&$encode(*self))
            }
        }

        impl core::fmt::Debug for $id {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                write!(f, concat!(stringify!($id), "({})"), self)
            }
        }

        impl From<$id> for alloc::string::String {
            #[inline]
            fn from(id: $id) -> Self {
                $encode(id).into()
            }
        }
    };
}
pub(crate) use bytes;

/// Conversions between an id of 16 bytes and a number.
macro_rules! bits {
    ($id:ident) => {
        impl $id {
            /// From a number, whose first bit is the most significant.
            #[inline]
            pub const fn from_u128(bits: u128) -> Self {
                Self(bits.to_be_bytes())
            }

            /// As a number.
            #[inline]
            pub const fn as_u128(self) -> u128 {
                u128::from_be_bytes(self.0)
            }

            #[inline]
            const fn number(self) -> u128 {
                self.as_u128()
            }
        }

        impl From<u128> for $id {
            #[inline]
            fn from(bits: u128) -> Self {
                Self::from_u128(bits)
            }
        }

        impl From<$id> for u128 {
            #[inline]
            fn from(id: $id) -> Self {
                id.as_u128()
            }
        }
    };
}
pub(crate) use bits;
