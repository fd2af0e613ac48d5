//! Recognises serde's formats.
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
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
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
    pub(crate) fn of<E>() -> Self {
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
    pub(crate) fn may_round(self) -> bool {
        self == Self::Other
    }
}
