//! Recognises serde's formats, for the decoders of ids and timestamps.
//!
//! serde only says whether a format is human-readable, and within flattened fields and tagged enums it says so of every format. It can't retry
//! a failed call either. But the decoder's error type is known everywhere, and its name contains the decoder's package. A decoder that isn't
//! listed here may reject a value, but can't misread it.

use core::any::type_name;

/// Whether a type is from one of these packages. The compiler evaluates such comparisons of constants, but not a search for `::`.
macro_rules! is_from {
    ($type:ty, $($package:literal),+) => {
        $(type_name::<$type>().starts_with(concat!($package, "::")))||+
    };
}

/// A family of formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// CBOR and MessagePack. Unlike postcard, they support `deserialize_any`.
    SelfDescribingBinary,
    /// `deserialize_any` guesses the type of a cell from its text.
    Csv,
    /// TOML, YAML and RON, whose integers have 64 bits.
    Configuration,
    /// `deserialize_any` reports an element as a map, even if it contains only text.
    Xml,
    /// JSON, postcard, bincode and all others.
    Other,
}

impl Format {
    /// The format of the decoder with this error type.
    #[inline]
    pub fn of<E>() -> Self {
        if is_from!(E, "ciborium", "cbor4ii", "minicbor_serde", "serde_cbor", "rmp_serde", "rmpv") {
            Self::SelfDescribingBinary
        } else if is_from!(E, "csv", "csv_async") {
            Self::Csv
        } else if is_from!(E, "toml", "toml_edit", "serde_yaml", "serde_yaml_ng", "serde_norway", "ron") {
            Self::Configuration
        } else if is_from!(E, "quick_xml") {
            Self::Xml
        } else {
            Self::Other
        }
    }

    /// Whether a number may have passed through JavaScript, which rounds above 2⁵³.
    #[inline]
    pub fn may_round(self) -> bool {
        self == Self::Other
    }
}

/// Whether this deserializer replays a value that serde has buffered, for a flattened struct or a tagged enum. The value then has the type that
/// `deserialize_any` gave it, and serde rejects requests for any other.
pub fn is_buffered<D>() -> bool {
    is_from_serde::<D>("::ContentDeserializer<")
}

/// Whether serde may be offering a value to each variant of an untagged enum. An id must then refuse other types of values, because they can
/// belong to a later variant. serde uses the same deserializer for flattened maps.
pub fn may_be_untagged<D>() -> bool {
    is_from_serde::<D>("::ContentRefDeserializer<")
}

#[inline]
fn is_from_serde<D>(name: &str) -> bool {
    is_from!(D, "serde", "serde_core") && type_name::<D>().contains(name)
}
