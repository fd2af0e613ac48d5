//! A key as the index stores it.

use std::borrow::Borrow;
use std::cmp::Ordering;

use bytes::Bytes;

/// With its length and the enum's tag, a short key takes no more room than a long one.
pub(super) const SHORT_BYTES: usize = 38;

/// A key in the index, ordered like its bytes. Short keys are stored inline in the tree's nodes, because a search compares many keys, and
/// following a pointer to each is a cache miss.
#[derive(Clone)]
pub(super) enum Key {
    Short(u8, [u8; SHORT_BYTES]),
    Long(Bytes),
}

impl From<&Bytes> for Key {
    fn from(key: &Bytes) -> Self {
        let mut short = [0; SHORT_BYTES];
        match short.get_mut(..key.len()).zip(u8::try_from(key.len()).ok()) {
            Some((used, length)) => {
                used.copy_from_slice(key);
                Self::Short(length, short)
            }
            None => Self::Long(key.clone()),
        }
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        match self {
            Self::Short(length, bytes) => bytes.get(..usize::from(*length)).unwrap_or(bytes),
            Self::Long(bytes) => bytes,
        }
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        <[u8]>::cmp(self.borrow(), other.borrow())
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Key {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_all_lengths_are_ordered_like_their_bytes() {
        let lengths = [0, 1, SHORT_BYTES - 1, SHORT_BYTES, SHORT_BYTES + 1, 256, 257];
        let keys = lengths.map(|length| [0, 255].map(|byte| Bytes::from(vec![byte; length]))).concat();
        for (a, b) in keys.iter().flat_map(|a| keys.iter().map(move |b| (a, b))) {
            assert_eq!(Key::from(a).cmp(&Key::from(b)), a.cmp(b), "{a:?} and {b:?}");
            assert_eq!(Borrow::<[u8]>::borrow(&Key::from(a)), &**a);
        }
    }
}
