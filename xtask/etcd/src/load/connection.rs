//! gRPC on one blocking HTTP/2 connection (RFC 9113).
//!
//! The client shares its cores with the servers, and a general one takes about as much CPU time as a fast server. This one has no tasks and
//! skips the headers of responses. A call that fails ends without a message, which is an error here.

use std::collections::{HashMap, VecDeque};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use prost::Message;

pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";
pub(crate) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(crate) const TXN: &str = "/etcdserverpb.KV/Txn";
pub(crate) const COMPACT: &str = "/etcdserverpb.KV/Compact";
pub(crate) const WATCH: &str = "/etcdserverpb.Watch/Watch";

// The types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
// Their flags.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

const DEFAULT_WINDOW_BYTES: usize = 65_535;
/// For the connection and for each stream.
const WINDOW_BYTES: u32 = 16 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) type StreamId = u32;

/// Requests are sent when [`Connection::receive`] would otherwise wait. Those of one stream must fit into 64 KiB.
pub(crate) struct Connection {
    socket: BufReader<TcpStream>,
    output: Vec<u8>,
    /// The messages that wait for the connection's window, each with its stream and flags.
    blocked: VecDeque<(StreamId, u8, Vec<u8>)>,
    window_bytes: usize,
    received_bytes: u32,
    /// HPACK's dynamic table (RFC 7541), oldest first. It never fills up.
    table: Vec<(&'static str, &'static str)>,
    next_stream: StreamId,
    streams: HashMap<StreamId, Stream>,
    frame: Vec<u8>,
    messages: VecDeque<(StreamId, Bytes)>,
}

#[derive(Default)]
struct Stream {
    partial: BytesMut,
    has_message: bool,
    received_bytes: u32,
}

impl Connection {
    pub(crate) fn open(address: &str) -> Result<Self> {
        let socket = TcpStream::connect(address).with_context(|| format!("cannot connect to {address}"))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let mut output = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        // Setting 4 is the initial window of a stream.
        write_frame(&mut output, SETTINGS, 0, 0, &[&[0, 4][..], &WINDOW_BYTES.to_be_bytes()].concat());
        write_frame(&mut output, WINDOW_UPDATE, 0, 0, &WINDOW_BYTES.to_be_bytes());
        Ok(Self {
            socket: BufReader::with_capacity(256 << 10, socket),
            output,
            blocked: VecDeque::new(),
            window_bytes: DEFAULT_WINDOW_BYTES,
            received_bytes: 0,
            table: Vec::new(),
            next_stream: 1,
            streams: HashMap::new(),
            frame: Vec::new(),
            messages: VecDeque::new(),
        })
    }

    /// Begins a unary call.
    pub(crate) fn call(&mut self, method: &'static str, request: &impl Message) -> Result<StreamId> {
        let stream = self.open_stream(method)?;
        self.queue(stream, END_STREAM, request).map(|()| stream)
    }

    pub(crate) fn open_stream(&mut self, method: &'static str) -> Result<StreamId> {
        // The static table has `:method: POST` at 3, `:scheme: http` at 6, and 61 entries in all.
        let mut block = vec![0x80 | 3, 0x80 | 6];
        let grpc = [("content-type", "application/grpc"), ("te", "trailers")];
        for field in [(":path", method), (":authority", "etcd")].into_iter().chain(grpc) {
            if let Some(age) = self.table.iter().rev().position(|it| *it == field) {
                block.push(0x80 | u8::try_from(62 + age)?);
                continue;
            }
            block.push(0x40);
            for text in [field.0, field.1] {
                block.push(u8::try_from(text.len())?);
                block.extend(text.bytes());
            }
            self.table.push(field);
        }
        let stream = self.next_stream;
        self.next_stream += 2;
        self.streams.insert(stream, Stream::default());
        write_frame(&mut self.output, HEADERS, END_HEADERS, stream, &block);
        Ok(stream)
    }

    pub(crate) fn send(&mut self, stream: StreamId, request: &impl Message) -> Result<()> {
        self.queue(stream, 0, request)
    }

    /// The next message of any stream.
    pub(crate) fn receive(&mut self) -> Result<(StreamId, Bytes)> {
        loop {
            if let Some(message) = self.messages.pop_front() {
                return Ok(message);
            }
            if self.socket.buffer().is_empty() {
                self.flush()?;
                ensure!(!self.socket.fill_buf()?.is_empty(), "the server has closed the connection");
            }
            self.read_frame()?;
        }
    }

    fn queue(&mut self, stream: StreamId, flags: u8, request: &impl Message) -> Result<()> {
        let length = request.encoded_len();
        let mut data = Vec::with_capacity(5 + length);
        data.put_u8(0);
        data.put_u32(length.try_into()?);
        request.encode(&mut data)?;
        self.blocked.push_back((stream, flags, data));
        self.unblock();
        Ok(())
    }

    fn unblock(&mut self) {
        while let Some((stream, flags, data)) = self.blocked.front() {
            let Some(left) = self.window_bytes.checked_sub(data.len()) else { return };
            self.window_bytes = left;
            write_frame(&mut self.output, DATA, *flags, *stream, data);
            self.blocked.pop_front();
        }
    }

    fn flush(&mut self) -> Result<()> {
        self.socket.get_mut().write_all(&self.output)?;
        self.output.clear();
        Ok(())
    }

    fn read_frame(&mut self) -> Result<()> {
        let mut head = [0; 9];
        self.socket.read_exact(&mut head)?;
        let [a, b, c, kind, flags, stream @ ..] = head;
        let (length, stream) = (u32::from_be_bytes([0, a, b, c]), u32::from_be_bytes(stream));
        self.frame.resize(length as usize, 0);
        self.socket.read_exact(&mut self.frame)?;
        match (kind, flags & (ACK | END_STREAM) != 0) {
            (DATA, _) => self.read_data(stream, length)?,
            (HEADERS, true) => {
                let ended = self.streams.remove(&stream);
                ensure!(ended.is_some_and(|it| it.has_message), "the server has refused a call");
            }
            (SETTINGS, false) => write_frame(&mut self.output, SETTINGS, ACK, 0, &[]),
            (PING, false) => write_frame(&mut self.output, PING, ACK, 0, &self.frame),
            (WINDOW_UPDATE, _) if stream == 0 => {
                self.window_bytes += self.frame.as_slice().try_get_u32()? as usize;
                self.unblock();
            }
            (RST_STREAM, _) if self.streams.contains_key(&stream) => bail!("the server has reset a stream"),
            (GOAWAY, _) => bail!("the server ends the connection: {}", self.frame.escape_ascii()),
            _ => {}
        }
        Ok(())
    }

    fn read_data(&mut self, id: StreamId, length: u32) -> Result<()> {
        let stream = self.streams.get_mut(&id).context("the server has sent data on a closed stream")?;
        for (id, received_bytes) in [(0, &mut self.received_bytes), (id, &mut stream.received_bytes)] {
            *received_bytes += length;
            if *received_bytes > WINDOW_BYTES / 4 {
                let increment = std::mem::take(received_bytes).to_be_bytes();
                write_frame(&mut self.output, WINDOW_UPDATE, 0, id, &increment);
            }
        }
        stream.partial.extend_from_slice(&self.frame);
        while let Some(&[_, length @ ..]) = stream.partial.first_chunk::<5>() {
            let end = 5 + u32::from_be_bytes(length) as usize;
            if stream.partial.len() < end {
                break;
            }
            stream.has_message = true;
            self.messages.push_back((id, stream.partial.split_to(end).freeze().slice(5..)));
        }
        Ok(())
    }
}

fn write_frame(output: &mut Vec<u8>, kind: u8, flags: u8, stream: StreamId, payload: &[u8]) {
    output.put_uint(payload.len() as u64, 3);
    output.put_slice(&[kind, flags]);
    output.put_u32(stream);
    output.put_slice(payload);
}
