use std::sync::{Arc, PoisonError, RwLock};
use std::{fmt, io};

use chacha20poly1305::{AeadInOut as _, XChaCha20Poly1305};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use synod_transport::net::Frame;

use crate::error::UdpError;

const MIN_KEY_BYTES: usize = 16;

/// The length of an authentication tag, which is the first half of an HMAC-SHA-256.
pub(crate) const TAG_BYTES: usize = 16;

const NONCE_BYTES: usize = 24;
/// What encryption adds to a frame: a random nonce before it, and a tag of Poly1305 after it.
pub(crate) const CIPHER_BYTES: usize = NONCE_BYTES + TAG_BYTES;

/// The secret keys that encrypt and authenticate frames. One is used for sending, and any number are accepted.
///
/// All clones share the same keys, so you can keep one and change the keys while the transport runs. To replace a key without
/// losing a frame, finish each of these steps on all nodes before you start the next:
///
/// 1. [`accept`](Self::accept) the new key.
/// 2. [`sign_with`](Self::sign_with) the new key. The old one is still accepted.
/// 3. [`forget_others`](Self::forget_others), which drops the old key.
///
/// A node that restarts meanwhile needs both keys again.
///
/// ```
/// # fn main() -> Result<(), synod_udp::UdpError> {
/// let keys = synod_udp::Keys::new("the old key, 32 random bytes ...")?;
/// keys.accept("the new key, 32 random bytes ...")?;
/// keys.sign_with("the new key, 32 random bytes ...")?;
/// keys.forget_others();
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Keys(Arc<RwLock<Ring>>);

struct Ring {
    signing: Key,
    /// Further keys that are accepted.
    others: Vec<Key>,
    encrypts: bool,
}

impl Keys {
    /// Signs with this key and accepts no other. Use 32 random bytes, not a password. Fewer than 16 are
    /// rejected. All bytes are one key, so if you read it from a file, comments and line ends in it must match on all nodes.
    ///
    /// # Errors
    /// [`UdpError::ShortKey`].
    pub fn new(key: impl AsRef<[u8]>) -> Result<Self, UdpError> {
        Ok(Self::with(Key::new(key.as_ref())?, true))
    }

    /// Accepts frames that are signed with this key, too. Every accepted key makes it more work to reject forged frames.
    ///
    /// # Errors
    /// [`UdpError::ShortKey`].
    pub fn accept(&self, key: impl AsRef<[u8]>) -> Result<(), UdpError> {
        let key = Key::new(key.as_ref())?;
        let mut ring = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if ring.signing != key && !ring.others.contains(&key) {
            ring.others.push(key);
        }
        Ok(())
    }

    /// Signs with this key from now on. The previous one is still accepted.
    ///
    /// # Errors
    /// [`UdpError::ShortKey`].
    pub fn sign_with(&self, key: impl AsRef<[u8]>) -> Result<(), UdpError> {
        let key = Key::new(key.as_ref())?;
        let mut ring = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if ring.signing != key {
            ring.others.retain(|other| *other != key);
            let previous = core::mem::replace(&mut ring.signing, key);
            ring.others.push(previous);
        }
        Ok(())
    }

    /// Accepts only the key that signs.
    pub fn forget_others(&self) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).others.clear();
    }

    /// Turns encryption off or on. It is on by default, and frames are authenticated either way.
    ///
    /// Release 7 can't read encrypted frames. So turn it off on each node that you upgrade, and on again once all are upgraded.
    pub fn set_encryption(&self, encrypts: bool) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).encrypts = encrypts;
    }

    pub(crate) fn encrypts(&self) -> bool {
        self.0.read().unwrap_or_else(PoisonError::into_inner).encrypts
    }

    /// A key that everybody knows. Its tags are only checksums.
    pub(crate) fn public() -> Self {
        Self::with(Key::derive(Hmac::new(&[0; 64].into())), false)
    }

    /// Reverses [`Key::encrypt`], if we accept the key.
    pub(crate) fn decrypt(&self, context: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_first_chunk::<NONCE_BYTES>()?;
        let (encrypted, tag) = rest.split_last_chunk::<TAG_BYTES>()?;
        let ring = self.0.read().unwrap_or_else(PoisonError::into_inner);
        core::iter::once(&ring.signing).chain(&ring.others).find_map(|key| {
            let mut frame = encrypted.to_vec();
            key.cipher
                .decrypt_inout_detached(nonce.into(), context, frame.as_mut_slice().into(), tag.into())
                .ok()?;
            Some(frame)
        })
    }

    /// The key to sign with.
    pub(crate) fn signing(&self) -> Key {
        self.0.read().unwrap_or_else(PoisonError::into_inner).signing.clone()
    }

    /// The key that made this tag for these bytes, if we accept it.
    pub(crate) fn verify(&self, parts: &[&[u8]], tag: &[u8; TAG_BYTES]) -> Option<Key> {
        let ring = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let mut keys = core::iter::once(&ring.signing).chain(&ring.others);
        keys.find(|key| key.start(parts).matches(tag)).cloned()
    }

    fn with(signing: Key, encrypts: bool) -> Self {
        Self(Arc::new(RwLock::new(Ring { signing, others: Vec::new(), encrypts })))
    }
}

/// Shows how many keys there are, but never the keys.
impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let others = self.0.read().unwrap_or_else(PoisonError::into_inner).others.len();
        write!(f, "Keys({})", others + 1)
    }
}

/// One key, prepared for use.
#[derive(Clone)]
pub(crate) struct Key {
    mac: Hmac<Sha256>,
    cipher: XChaCha20Poly1305,
}

impl Key {
    fn new(key: &[u8]) -> Result<Self, UdpError> {
        let short = UdpError::ShortKey { len: key.len() };
        if key.len() < MIN_KEY_BYTES {
            return Err(short);
        }
        Hmac::new_from_slice(key).map(Self::derive).map_err(|_| short)
    }

    /// No signed bytes begin with this label, so no tag reveals the cipher's key.
    fn derive(mac: Hmac<Sha256>) -> Self {
        let key = mac.clone().chain_update(b"encryption").finalize().into_bytes();
        Self { mac, cipher: XChaCha20Poly1305::new(&key) }
    }

    /// Appends a nonce, the encrypted frame and a tag. The tag also covers `context`.
    pub(crate) fn encrypt(&self, context: &[u8], frame: &Frame, out: &mut Vec<u8>) -> io::Result<()> {
        // A counter could repeat after a restart, or in a copy of a virtual machine.
        let mut nonce = [0; NONCE_BYTES];
        getrandom::fill(&mut nonce).map_err(|error| io::Error::other(error.to_string()))?;
        out.extend_from_slice(&nonce);
        let start = out.len();
        append(frame, out);
        let plain = out.get_mut(start..).unwrap_or_default();
        let tag = self.cipher.encrypt_inout_detached(&nonce.into(), context, plain.into());
        out.extend_from_slice(&tag.map_err(|_| io::ErrorKind::FileTooLarge)?);
        Ok(())
    }

    /// Starts a tag with these bytes. More can follow.
    pub(crate) fn start(&self, parts: &[&[u8]]) -> Tag {
        let mut tag = Tag(self.mac.clone());
        parts.iter().for_each(|part| tag.add(part));
        tag
    }
}

/// Compares in constant time.
impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.mac.clone().finalize() == other.mac.clone().finalize()
    }
}

pub(crate) fn append(frame: &Frame, out: &mut Vec<u8>) {
    out.extend_from_slice(&frame.head);
    frame.parts.iter().for_each(|part| out.extend_from_slice(part));
}

/// An authentication tag that is being computed.
pub(crate) struct Tag(Hmac<Sha256>);

impl Tag {
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(crate) fn finish(self) -> [u8; TAG_BYTES] {
        let whole: [u8; 32] = self.0.finalize().into_bytes().into();
        whole.first_chunk().copied().unwrap_or_default()
    }

    /// Compares in constant time.
    pub(crate) fn matches(self, tag: &[u8; TAG_BYTES]) -> bool {
        self.0.verify_truncated_left(tag).is_ok()
    }
}
