//! Reads a node from text, such as a configuration or the name of a pod.

use alloc::string::String;
use core::fmt;

use crate::layout::Layout;
use crate::node::{NodeError, NodeId};

/// Why a text does not name a node.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TextError {
    /// It is neither a number nor a name that ends with `-` and a number. The number must not have a sign, spaces or
    /// leading zeros.
    Form {
        /// The text.
        text: String,
    },
    /// The number does not fit into the layout's node field.
    Range(NodeError),
    /// The number does not even fit into 64 bits.
    TooLong {
        /// The text.
        text: String,
        /// The largest node of the layout.
        greatest: u32,
    },
    /// None of the variables is set.
    Missing {
        /// The names of the variables, separated by commas.
        names: String,
    },
}

impl fmt::Display for TextError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Form { text } => {
                write!(f, "`{text}` is neither a number nor a name with an ordinal, such as `web-7`")
            }
            Self::Range(error) => error.fmt(f),
            Self::TooLong { text, greatest } => {
                write!(f, "the node in `{text}` is out of range: the greatest is {greatest}")
            }
            Self::Missing { names } => {
                write!(f, "no environment variable names the node; set one of {names}")
            }
        }
    }
}

impl core::error::Error for TextError {}

impl From<NodeError> for TextError {
    fn from(error: NodeError) -> Self {
        Self::Range(error)
    }
}

/// The node that a text names: a number, or the name of a pod with an ordinal, such as `web-7`.
///
/// Only StatefulSets number their pods. Other pods have random names, which sometimes end with digits. Set a variable
/// with a number for those, or lease a node. With clap, use `#[arg(value_parser = from_text::<Twitter>)]`.
///
/// ```
/// use synod_idgen::layout::Twitter;
/// use synod_idgen::machine::from_text;
///
/// assert_eq!(from_text::<Twitter>("web-7")?.get(), 7);
/// assert_eq!(from_text::<Twitter>("7")?.get(), 7);
/// for text in ["", "web", "web-", "web--7", "-7", "+7", "07", "web-07", "7 ", "web-7.local", "web_7", "web-5d4f8-x2x4z", "ip-10-0-1-7", "1024"] {
///     assert!(from_text::<Twitter>(text).is_err(), "{text}");
/// }
/// # Ok::<(), synod_idgen::machine::TextError>(())
/// ```
///
/// # Errors
/// [`TextError::Form`], [`TextError::Range`], [`TextError::TooLong`].
pub fn from_text<L: Layout>(text: &str) -> Result<NodeId<L>, TextError> {
    let form = || TextError::Form { text: text.into() };
    let is_name = |name: &str| {
        let is_known = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        name.starts_with(|first: char| first.is_ascii_lowercase()) && name.bytes().all(is_known)
    };
    // Host names such as `ip-10-0-1-7` and `ip-10-0-2-7` would get the same node.
    if text.rsplit('-').take_while(|part| part.parse::<u8>().is_ok()).count() >= 4 {
        return Err(form());
    }
    let digits = match text.rsplit_once('-') {
        Some((name, ordinal)) if is_name(name) && !name.ends_with('-') => ordinal,
        Some(_) => return Err(form()),
        None => text,
    };
    let is_plain = digits == "0" || !digits.starts_with('0');
    if !is_plain || digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(form());
    }
    let too_long = |_| TextError::TooLong { text: text.into(), greatest: NodeId::<L>::GREATEST };
    Ok(NodeId::new(digits.parse().map_err(too_long)?)?)
}

/// The node that an environment variable names. Uses the first of the variables that is set.
///
/// ```
/// use synod_idgen::layout::Twitter;
/// use synod_idgen::machine::from_environment;
///
/// let read = |name: &str| (name == "HOSTNAME").then(|| "web-3".to_owned()); // |name| Some(std::env::var_os(name)?.to_string_lossy().into())
/// assert_eq!(from_environment::<Twitter>(read, &["NODE_ID", "HOSTNAME"])?.get(), 3);
/// # Ok::<(), synod_idgen::machine::TextError>(())
/// ```
///
/// # Errors
/// Any [`TextError`]. If a variable is set but names no node, the following ones are not read.
pub fn from_environment<L: Layout>(
    read: impl Fn(&str) -> Option<String>,
    names: &[&str],
) -> Result<NodeId<L>, TextError> {
    let text = names.iter().find_map(|name| read(name));
    let text = text.ok_or_else(|| TextError::Missing { names: names.join(", ") })?;
    from_text(&text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Twitter;

    #[test]
    fn a_variable_with_a_wrong_value_is_an_error_and_not_skipped() {
        let read = |name: &str| Some(if name == "NODE_ID" { "seven" } else { "7" }.to_owned());
        let found = from_environment::<Twitter>(read, &["NODE_ID", "HOSTNAME"]);
        assert_eq!(found, Err(TextError::Form { text: "seven".into() }));
        let missing = from_environment::<Twitter>(|_| None, &["NODE_ID", "HOSTNAME"]).unwrap_err();
        assert_eq!(
            missing.to_string(),
            "no environment variable names the node; set one of NODE_ID, HOSTNAME"
        );
        assert_eq!(from_environment::<Twitter>(|_| Some(String::new()), &["N"]).ok(), None, "set but empty");
    }

    #[test]
    fn idgen_p03_ordinals_out_of_range_are_rejected() {
        for text in ["1024", "web-1024", "18446744073709551615"] {
            assert!(matches!(from_text::<Twitter>(text), Err(TextError::Range(_))), "{text}");
        }
        for text in ["18446744073709551616", "web-99999999999999999999999"] {
            assert_eq!(
                from_text::<Twitter>(text),
                Err(TextError::TooLong { text: text.into(), greatest: 1023 })
            );
        }
        assert_eq!(from_text::<Twitter>("a-b-1023").map(NodeId::get), Ok(1023));
    }
}
