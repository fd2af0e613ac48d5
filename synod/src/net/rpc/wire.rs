//! Frames on a connection.
//!
//! ```text
//!  client:  "guest of synod" │ highest version u16          node:  len u32 │ greeting
//!  then, in any order:  len u32 │ kind u8 │ id u64 │ body
//! ```
//!
//! Integers are little-endian, and the greeting is CBOR. A response has the id of its request.
//!
//! | Kind | Sender | Body |
//! |---|---|---|
//! | 0 request | client | the group's id and a [`Request`], in postcard |
//! | 1 cancel | client | none. With the id 0, it tests an idle connection, and asks for a heartbeat |
//! | 2 response | node | a [`Response`] in postcard |
//! | 3 report | node | a status response in CBOR |
//! | 4 heartbeat | node | none |
//!
//! A node answers an unknown request with `Unsupported`. If a client's frame is longer than the greeting
//! allows, the node closes the connection.

use std::future::poll_fn;
use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures_util::StreamExt as _;
use synod_tcp::Stream;
use tokio::io::AsyncWrite as _;
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};
use tokio_util::io::poll_write_buf;

use crate::base::message::{Request, Response};

pub(super) const MAGIC: [u8; 14] = *b"guest of synod";
/// The highest version of the protocol.
pub(crate) const VERSION: u16 = 2;
/// The longest frame from a node, in bytes.
pub(super) const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// A node that works on a request sends something at least this often.
pub(super) const HEARTBEAT: Duration = Duration::from_millis(250);
/// A line ending that makes an HTTP server answer, so that a client can report a wrong port.
pub(super) const HTTP_PROBE: &[u8] = b"\r\n\r\n";
/// The group that every node has.
pub(super) const DEFAULT_GROUP: u64 = 0;

const REQUEST: u8 = 0;
const CANCEL: u8 = 1;
const RESPONSE: u8 = 2;
/// A response in CBOR, so that later versions can add fields.
const REPORT: u8 = 3;
const ALIVE: u8 = 4;

/// The position of `Request::Call` and of `Response::Done` in their enums.
const FIRST_VARIANT: u8 = 0;

/// The length before each frame.
const PREFIX_BYTES: usize = size_of::<u32>();
const READ_BYTES: usize = 16 << 10;
const BURST_BYTES: usize = 64 << 10;
/// How many calls a busy client sends at once.
const TYPICAL_BATCH: usize = 256;

/// One frame after the greeting.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Frame {
    Request {
        id: u64,
        group: u64,
        request: Request,
    },
    /// Nobody waits for the response any more. It may still be sent.
    Cancel {
        id: u64,
    },
    Response {
        id: u64,
        response: Response,
    },
    /// The node is alive.
    Heartbeat,
    /// A request or a response of a later version.
    Unreadable {
        id: u64,
    },
    /// Another frame of a later version. It is ignored.
    Unknown,
}

impl Frame {
    #[cfg(any(test, feature = "fuzzing"))]
    pub(crate) fn encode(&self) -> io::Result<Vec<u8>> {
        let mut frame = BytesMut::new();
        self.append_to(&mut frame).map(|()| frame.into())
    }

    fn append_to(&self, out: &mut BytesMut) -> io::Result<()> {
        let mut head = |kind: u8, id: u64| {
            out.put_u8(kind);
            out.put_u64_le(id);
        };
        match self {
            Self::Request { id, group, request } => {
                head(REQUEST, *id);
                postcard::to_io(&(group, request), out.writer()).map_err(io::Error::other)?;
            }
            Self::Response { id, response } if response.is_report() => {
                head(REPORT, *id);
                out.put_slice(&minicbor_serde::to_vec(response.clone().unfold()).map_err(io::Error::other)?);
            }
            Self::Response { id, response } => {
                head(RESPONSE, *id);
                postcard::to_io(response, out.writer()).map_err(io::Error::other)?;
            }
            Self::Cancel { id } => head(CANCEL, *id),
            Self::Heartbeat => head(ALIVE, 0),
            Self::Unreadable { .. } | Self::Unknown => {
                return Err(io::Error::other("this frame can't be sent"));
            }
        }
        Ok(())
    }

    /// Like [`decode`](Self::decode), but a call or a short reply shares the frame's buffer. Copy it if it may live for long.
    pub(super) fn decode_shared(mut frame: BytesMut) -> io::Result<Self> {
        let Some(Plain { id, group, len }) = Plain::of(&frame) else { return Self::decode(&frame) };
        frame.advance(frame.len() - len);
        Ok(match group {
            Some(group) => Self::Request { id, group, request: Request::Call(frame.freeze()) },
            None => Self::Response { id, response: Response::Done(frame.freeze()) },
        })
    }

    pub(crate) fn decode(frame: &[u8]) -> io::Result<Self> {
        let head = frame.split_first().and_then(|(kind, rest)| Some((*kind, rest.split_first_chunk()?)));
        let (kind, (id, body)) =
            head.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "a frame is too short"))?;
        let id = u64::from_le_bytes(*id);
        let decoded = match kind {
            REQUEST => {
                postcard::from_bytes(body).ok().map(|(group, request)| Self::Request { id, group, request })
            }
            RESPONSE => postcard::from_bytes(body).ok().map(|response| Self::Response { id, response }),
            REPORT => minicbor_serde::from_slice(body)
                .ok()
                .map(Response::fold)
                .map(|response| Self::Response { id, response }),
            CANCEL => Some(Self::Cancel { id }),
            ALIVE => Some(Self::Heartbeat),
            _ => Some(Self::Unknown),
        };
        Ok(decoded.unwrap_or(Self::Unreadable { id }))
    }
}

/// The head of a call or of a short reply, whose bytes end the frame.
struct Plain {
    id: u64,
    /// `None` for a reply.
    group: Option<u64>,
    len: usize,
}

impl Plain {
    #[inline]
    fn of(frame: &[u8]) -> Option<Self> {
        let (kind, rest) = frame.split_first()?;
        let (id, body) = rest.split_first_chunk()?;
        let (group, body) = match *kind {
            REQUEST => postcard::take_from_bytes(body).map(|(group, rest)| (Some(group), rest)).ok()?,
            RESPONSE if body.len() < READ_BYTES => (None, body),
            _ => return None,
        };
        let (len, bytes): (usize, _) =
            postcard::take_from_bytes(body.strip_prefix(&[FIRST_VARIANT])?).ok()?;
        (len == bytes.len()).then_some(Self { id: u64::from_le_bytes(*id), group, len })
    }
}

/// A call in the buffer that [`Wire::take_calls`] returns.
pub(super) struct BufferedCall {
    pub(super) id: u64,
    pub(super) frame_bytes: usize,
    pub(super) request: Range<usize>,
}

/// Sends and receives length-delimited frames at the same time. All frames that are queued leave with one write.
pub(super) struct Wire {
    input: FramedRead<Box<dyn Stream>, LengthDelimitedCodec>,
    output: BytesMut,
    is_flushed: bool,
    /// The longest frame to receive.
    limit: usize,
    /// Whether the input's buffer begins with a length. Otherwise the codec may have consumed that.
    is_between_frames: bool,
    /// How many bytes were written, and how many were received in whole frames.
    sent: u64,
    received: u64,
}

impl Wire {
    /// Receiving a frame of more than `limit` bytes is an error.
    pub(crate) fn new(stream: Box<dyn Stream>, limit: usize) -> Self {
        let codec = LengthDelimitedCodec::builder().little_endian().max_frame_length(limit).new_codec();
        let input = FramedRead::with_capacity(stream, codec, READ_BYTES);
        Self {
            input,
            output: BytesMut::new(),
            is_flushed: true,
            limit,
            is_between_frames: true,
            sent: 0,
            received: 0,
        }
    }

    pub(super) fn queue(&mut self, frame: impl AsRef<[u8]>) -> io::Result<()> {
        self.is_flushed = false;
        // Write the length prefix by hand, because the codec's encoder needs `Bytes`, and so another allocation.
        self.output.put_u32_le(u32::try_from(frame.as_ref().len()).map_err(io::Error::other)?);
        self.output.extend_from_slice(frame.as_ref());
        Ok(())
    }

    /// Queues a frame that is known to be short. An oversized one is an error.
    pub(super) fn queue_frame(&mut self, frame: &Frame) -> io::Result<()> {
        self.queue_within(frame, MAX_RESPONSE_BYTES)?.map_err(|_| too_long())
    }

    /// Encodes a frame straight into the output. If it is longer than `limit`, nothing is queued, and the inner error is its length.
    pub(super) fn queue_within(&mut self, frame: &Frame, limit: usize) -> io::Result<Result<(), usize>> {
        match frame {
            Frame::Request { id, group, request: Request::Call(request) } => {
                self.queue_call((*id, *group), request, limit)
            }
            Frame::Response { id, response: Response::Done(reply) } => {
                self.queue_plain((RESPONSE, *id), &(), reply, limit)
            }
            frame => self.queue_any(frame, limit),
        }
    }

    /// Like [`queue_within`](Self::queue_within), for a call with this id and group.
    pub(super) fn queue_call(
        &mut self,
        (id, group): (u64, u64),
        request: &[u8],
        limit: usize,
    ) -> io::Result<Result<(), usize>> {
        self.queue_plain((REQUEST, id), &group, request, limit)
    }

    /// Like [`queue_frame`](Self::queue_frame), for the reply to a call.
    pub(super) fn queue_reply(&mut self, id: u64, reply: &[u8]) -> io::Result<()> {
        self.queue_plain((RESPONSE, id), &(), reply, MAX_RESPONSE_BYTES)?.map_err(|_| too_long())
    }

    /// Writes what postcard would for a prefix and a first variant with these bytes, without a call for each byte.
    fn queue_plain(
        &mut self,
        (kind, id): (u8, u64),
        prefix: &impl serde::Serialize,
        bytes: &[u8],
        limit: usize,
    ) -> io::Result<Result<(), usize>> {
        let mut head = [0; 40];
        let fields = ([0u8; PREFIX_BYTES], kind, id.to_le_bytes(), prefix, FIRST_VARIANT, bytes.len());
        let head = postcard::to_slice(&fields, &mut head).map_err(io::Error::other)?;
        let len = head.len() - PREFIX_BYTES + bytes.len();
        let Some((prefix, len)) =
            head.first_chunk_mut().zip(u32::try_from(len).ok()).filter(|_| len <= limit)
        else {
            return Ok(Err(len));
        };
        *prefix = len.to_le_bytes();
        self.output.extend_from_slice(head);
        self.output.extend_from_slice(bytes);
        self.is_flushed = false;
        Ok(Ok(()))
    }

    fn queue_any(&mut self, frame: &Frame, limit: usize) -> io::Result<Result<(), usize>> {
        let start = self.output.len();
        self.output.put_u32_le(0);
        let encoded = frame.append_to(&mut self.output);
        let len = self.output.len() - start - PREFIX_BYTES;
        let prefix = self.output.get_mut(start..).and_then(<[u8]>::first_chunk_mut);
        match prefix.zip(u32::try_from(len).ok()).filter(|_| encoded.is_ok() && len <= limit) {
            Some((prefix, len)) => *prefix = len.to_le_bytes(),
            None => {
                // Copy the earlier output instead of truncating, so that the memory of the rejected frame is freed.
                self.output = BytesMut::from(self.output.get(..start).unwrap_or_default());
                return encoded.map(|()| Err(len));
            }
        }
        self.is_flushed = false;
        Ok(Ok(()))
    }

    /// How many bytes wait to be written.
    pub(super) fn queued(&self) -> usize {
        self.output.len()
    }

    /// Changes whenever something is written.
    pub(super) fn sent(&self) -> u64 {
        self.sent
    }

    /// Changes whenever something is received, even a part of a frame.
    pub(super) fn received(&self) -> (u64, usize) {
        (self.received, self.input.read_buffer().len())
    }

    /// Whether a part of a frame has arrived.
    pub(super) fn is_receiving(&self) -> bool {
        !self.input.read_buffer().is_empty()
    }

    /// Whether the client has given up waiting for the greeting, and checks whether this is an HTTP server.
    pub(super) fn is_probed(&self) -> bool {
        self.input.read_buffer().starts_with(HTTP_PROBE)
    }

    /// Frees the memory that long frames have left behind.
    pub(super) fn release_buffers(&mut self) {
        if self.output.is_empty() {
            self.output = BytesMut::new();
        }
        let input = self.input.read_buffer_mut();
        // Replace the buffer if it has grown. `try_reclaim` succeeds only if the allocation is at least that large.
        if input.is_empty() && input.try_reclaim(2 * READ_BYTES) {
            *input = BytesMut::with_capacity(READ_BYTES);
        }
    }

    /// Ready when everything that is queued has been written.
    pub(super) fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.output.has_remaining() {
            match ready!(poll_write_buf(Pin::new(self.input.get_mut()), cx, &mut self.output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.sent += written as u64,
            }
        }
        if !self.is_flushed {
            ready!(Pin::new(self.input.get_mut()).poll_flush(cx))?;
            self.is_flushed = true;
        }
        Poll::Ready(Ok(()))
    }

    pub(super) fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<BytesMut>> {
        let frame = match self.buffered_frame(0).map(<[u8]>::len) {
            Some(len) => {
                self.input.read_buffer_mut().advance(PREFIX_BYTES);
                self.input.read_buffer_mut().split_to(len)
            }
            None => {
                let closed = || io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed");
                self.is_between_frames = false;
                ready!(self.input.poll_next_unpin(cx)).ok_or_else(closed)??
            }
        };
        self.note_received(frame.len(), frame.len());
        Poll::Ready(Ok(frame))
    }

    /// Takes the next frames, as far as they are calls to this group, have been read already, and `admit` accepts their lengths. `None` if there is no
    /// such frame.
    pub(super) fn take_calls(
        &mut self,
        group: u64,
        mut admit: impl FnMut(usize) -> bool,
    ) -> Option<(Bytes, Vec<BufferedCall>)> {
        let (mut calls, mut end) = (Vec::new(), 0);
        while let Some(frame) = self.buffered_frame(end) {
            let Some(Plain { id, len, .. }) =
                Plain::of(frame).filter(|it| it.group == Some(group) && admit(frame.len()))
            else {
                break;
            };
            if calls.is_empty() {
                calls.reserve(TYPICAL_BATCH.min(self.input.read_buffer().len() / frame.len()));
            }
            end += PREFIX_BYTES + frame.len();
            calls.push(BufferedCall { id, frame_bytes: frame.len(), request: end - len..end });
        }
        let last = calls.last()?.frame_bytes;
        let buffer = self.input.read_buffer_mut().split_to(end).freeze();
        self.note_received(end, last);
        Some((buffer, calls))
    }

    /// The frame whose length is at this offset of the input's buffer, if it is whole and within the limit.
    #[inline]
    fn buffered_frame(&self, offset: usize) -> Option<&[u8]> {
        let (len, rest) = self.input.read_buffer().get(offset..)?.split_first_chunk()?;
        let len = usize::try_from(u32::from_le_bytes(*len)).ok()?;
        rest.get(..len).filter(|_| self.is_between_frames && len <= self.limit)
    }

    /// Counts the bytes of some frames. The last one has `last` bytes.
    fn note_received(&mut self, bytes: usize, last: usize) {
        (self.received, self.is_between_frames) = (self.received + bytes as u64 + 1, true);
        // A full buffer suggests that more frames wait. The codec would make room for only one of them before its next read.
        let input = self.input.read_buffer_mut();
        if input.len() == input.capacity() && input.len() < last && last < READ_BYTES {
            input.reserve(BURST_BYTES);
        }
    }

    pub(super) async fn send(&mut self, frame: Vec<u8>) -> io::Result<()> {
        self.queue(frame)?;
        poll_fn(|cx| self.poll_send(cx)).await
    }

    pub(super) async fn receive(&mut self) -> io::Result<BytesMut> {
        poll_fn(|cx| self.poll_receive(cx)).await
    }
}

fn too_long() -> io::Error {
    io::Error::other("a frame is too long")
}

/// Turns a timeout into an error.
pub(super) async fn within<T>(time: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no response within {time:?}"));
    tokio::time::timeout(time, work).await.map_err(late)?
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    proptest! {
        #[test]
        fn the_shortcuts_for_calls_and_replies_agree_with_postcard(id: u64, group: u64, len in 0usize..300, at in 0usize..24, byte: u8) {
            let body = Bytes::from(vec![7; len]);
            for frame in [Frame::Request { id, group, request: Request::Call(body.clone()) }, Frame::Response { id, response: Response::Done(body) }] {
                let mut bytes = frame.encode().unwrap();
                let [mut quick, mut plain] = [(); 2].map(|()| Wire::new(Box::new(tokio::io::duplex(1).0), 0));
                quick.queue_frame(&frame).unwrap();
                plain.queue(&bytes).unwrap();
                prop_assert_eq!(quick.output, plain.output);
                prop_assert_eq!(Frame::decode(&bytes).unwrap(), frame);
                bytes.get_mut(at).into_iter().for_each(|it| *it = byte);
                prop_assert_eq!(Frame::decode_shared(bytes[..].into()).ok(), Frame::decode(&bytes).ok());
            }
        }

        #[test]
        fn frames_arrive_whole_and_in_order_however_they_are_read(
            shapes in proptest::collection::vec((0u64..4, 0usize..120), 0..30), piece in 1usize..400, most in 0usize..4,
        ) {
            let call = |id, group, request| Frame::Request { id, group, request: Request::Call(request) };
            let frame = |(id, (group, len)): (u64, &(u64, usize))| match group {
                3 => Frame::Cancel { id },
                _ => call(id, group / 2, vec![id.to_le_bytes()[0]; *len].into()),
            };
            let (sent, (near, far)) = (Vec::from_iter((0..).zip(&shapes).map(frame)), tokio::io::duplex(piece));
            let (mut near, mut far) = (Wire::new(Box::new(near), 0), Wire::new(Box::new(far), 128));
            sent.iter().for_each(|frame| near.queue_frame(frame).unwrap());
            let (mut received, cx) = (Vec::new(), &mut Context::from_waker(std::task::Waker::noop()));
            loop {
                let is_sent = near.poll_send(cx).is_ready();
                let mut places = 0..most;
                if let Some((buffer, calls)) = far.take_calls(0, |_| places.next().is_some()) {
                    prop_assert!(calls.len() <= most);
                    received.extend(calls.into_iter().map(|it| call(it.id, 0, buffer.slice(it.request))));
                }
                match far.poll_receive(cx) {
                    Poll::Ready(Ok(frame)) => received.push(Frame::decode_shared(frame).unwrap()),
                    Poll::Pending if !is_sent => {}
                    _ => break,
                }
            }
            let within_limit = sent.into_iter().take_while(|it| it.encode().unwrap().len() <= 128);
            prop_assert_eq!(received, Vec::from_iter(within_limit));
        }

        #[test]
        fn any_bytes_decode_without_a_panic_and_encode_to_the_same_frame(kind in 0u8..6, id: u64, group in 0u8..2, variant in 0u8..24, rest: Vec<u8>) {
            let group = if kind == REQUEST { vec![group] } else { vec![] };
            let frame = Frame::decode(&[&[kind][..], &id.to_le_bytes(), &group, &[variant], &rest].concat()).unwrap();
            if !matches!(frame, Frame::Unreadable { .. } | Frame::Unknown | Frame::Response { response: Response::NamedOverview(..), .. }) {
                prop_assert_eq!(Frame::decode(&frame.encode().unwrap()).unwrap(), frame);
            }
        }
    }

    #[tokio::test]
    async fn a_frame_that_is_too_long_or_invalid_leaves_its_neighbours_intact() {
        let (near, far) = tokio::io::duplex(1024);
        let (mut near, mut far) = (Wire::new(Box::new(near), 100), Wire::new(Box::new(far), 100));
        let done = |id, len| Frame::Response { id, response: Response::Done(vec![7; len].into()) };
        let limit = done(1, 50).encode().unwrap().len();
        assert_eq!(near.queue_within(&done(1, 50), limit).unwrap(), Ok(()));
        assert_eq!(near.queue_within(&done(2, 51), limit).unwrap(), Err(limit + 1));
        assert!(near.queue_frame(&Frame::Unknown).is_err());
        near.queue_frame(&Frame::Heartbeat).unwrap();
        poll_fn(|cx| near.poll_send(cx)).await.unwrap();
        for expected in [done(1, 50), Frame::Heartbeat] {
            assert_eq!(Frame::decode(&far.receive().await.unwrap()).unwrap(), expected);
        }
    }

    #[test]
    fn a_status_of_a_later_version_may_have_more_fields() {
        let status = json!({ "Status": {
            "id": 2, "cluster": "ab", "zone": { "name": ["a"] }, "incarnation": 1, "term": 3, "leader": 1, "committed": 9, "applied": 8,
        }});
        let frame = [&[REPORT][..], &7u64.to_le_bytes(), &minicbor_serde::to_vec(status).unwrap()].concat();
        let frame = Frame::decode(&frame).unwrap();
        assert!(
            matches!(&frame, Frame::Response { id: 7, response: Response::Status(it) } if it.applied == 8),
            "{frame:?}"
        );
    }

    #[test]
    fn a_request_of_a_later_version_keeps_its_id() {
        let frame = [&[REQUEST][..], &7u64.to_le_bytes(), &[0, 99]].concat();
        assert_eq!(Frame::decode(&frame).unwrap(), Frame::Unreadable { id: 7 });
    }
}
