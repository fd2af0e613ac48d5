//! A client that speaks the wire format of `src/net/rpc/wire.rs` by hand, and so can send what no real one would.

use std::io;

use synod::Stream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

pub(crate) const DONE: u8 = 0;
pub(crate) const DENIED: u8 = 11;
pub(crate) const BUSY: u8 = 12;

pub(crate) struct Raw(pub(crate) Box<dyn Stream>);

impl Raw {
    /// Also returns the greeting, as text.
    pub(crate) async fn greet(mut stream: Box<dyn Stream>) -> io::Result<(Self, String)> {
        stream.write_all(b"guest of synod\x02\0").await?;
        stream.flush().await?;
        let mut raw = Self(stream);
        let greeting = String::from_utf8_lossy(&raw.frame().await?).into_owned();
        Ok((raw, greeting))
    }

    /// `request` is in postcard, and begins with its variant.
    pub(crate) async fn send(&mut self, id: u64, request: &[u8]) -> io::Result<()> {
        let frame = [&[0][..], &id.to_le_bytes(), &[0], request].concat();
        self.0.write_all(&[&u32::try_from(frame.len()).unwrap().to_le_bytes()[..], &frame].concat()).await?;
        self.0.flush().await
    }

    pub(crate) async fn send_many(&mut self, count: usize, request: &[u8]) -> io::Result<()> {
        for id in 0..count {
            self.send(id as u64, request).await?;
        }
        Ok(())
    }

    /// The next response. One in CBOR counts as [`DONE`].
    pub(crate) async fn receive(&mut self) -> io::Result<Vec<u8>> {
        loop {
            let frame = self.frame().await?;
            match frame[0] {
                2 => return Ok(frame[9..].to_vec()),
                3 => return Ok(vec![DONE]),
                _ => {}
            }
        }
    }

    pub(crate) async fn request(&mut self, request: &[u8]) -> Vec<u8> {
        self.send(1, request).await.unwrap();
        self.receive().await.unwrap()
    }

    async fn frame(&mut self) -> io::Result<Vec<u8>> {
        let mut frame = vec![0; self.0.read_u32_le().await? as usize];
        self.0.read_exact(&mut frame).await.map(|_| frame)
    }
}

/// A request whose only field is up to 127 bytes.
pub(crate) fn with_bytes(variant: u8, bytes: &[u8]) -> Vec<u8> {
    [&[variant, u8::try_from(bytes.len()).unwrap()], bytes].concat()
}
