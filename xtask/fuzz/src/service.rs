//! Requests to an application, as its log stores them, and its snapshots.

use bytes::Bytes;
use synod_service::{App, Replica};
use synod_transport::ids::Position;
use synod_transport::log::{Entry, EntryKind};
use synod_transport::service::Service as _;

/// Remembers everything.
#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Diary(Vec<(u64, Option<String>)>);

impl App for Diary {
    type Command = Option<String>;
    type Reply = u64;

    fn apply(&mut self, text: Option<String>, index: u64) -> u64 {
        self.0.push((index, text));
        self.0.len() as u64
    }
}

fn replica() -> Replica<Diary> {
    let mut replica = Replica::new(Diary::default()).expect("a replica in memory");
    apply(&mut replica, 1, &[0]).expect("a session");
    replica
}

fn apply(replica: &mut Replica<Diary>, index: u64, request: &[u8]) -> Result<Vec<Bytes>, String> {
    let (entry, mut replies) = (entry(index, Bytes::copy_from_slice(request)), Vec::new());
    replica.apply(&[entry], &mut replies).map(|()| replies).map_err(|error| error.to_string())
}

fn entry(index: u64, payload: Bytes) -> Entry {
    Entry { position: Position::new(1, index), kind: EntryKind::Command, payload }
}

fn snapshot(replica: &Replica<Diary>) -> Vec<u8> {
    let mut bytes = Vec::new();
    replica.snapshot().expect("frozen")(&mut bytes).expect("written");
    bytes
}

/// What a node accepts from a client can be applied, and a retry changes nothing more.
pub fn service_request(data: &[u8]) {
    if !Replica::<Diary>::accepts(&Bytes::copy_from_slice(data)) {
        return;
    }
    let mut replica = replica();
    let first = apply(&mut replica, 2, data).expect("accepted");
    let state = replica.app().0.clone();
    let again = apply(&mut replica, 3, data).expect("accepted");
    assert_eq!(replica.app().0, state, "it was applied twice");
    assert!(data == [0] || first == again, "the retry got another reply");
}

/// A request of each kind that clients send.
pub fn service_request_seeds() -> Vec<Vec<u8>> {
    let call = |client: u64, number: u64, command: &[u8]| {
        [&[1][..], &client.to_le_bytes(), &number.to_le_bytes(), command].concat()
    };
    vec![vec![0], call(1, 1, &[0]), call(1, 2, b"\x01\x05hello"), call(9, 1, &[0])]
}

/// A snapshot that can be restored is written again with the same contents.
pub fn service_snapshot(data: &[u8]) {
    let mut restored = replica();
    let mut streamed = replica();
    let is_streamed = streamed.restore_streaming(&mut &data[..], data.len() as u64) == Ok(true);
    let is_restored = restored.restore(&mut &data[..]).is_ok();
    assert!(
        !is_streamed || (is_restored && snapshot(&streamed) == snapshot(&restored)),
        "the stream was misread"
    );
    if is_restored {
        let mut again = replica();
        again.restore(&mut snapshot(&restored).as_slice()).expect("written by a replica");
        assert_eq!(snapshot(&again), snapshot(&restored));
    }
}

/// An empty state, and one with a session.
pub fn service_snapshot_seeds() -> Vec<Vec<u8>> {
    let mut replica = replica();
    let empty = snapshot(&replica);
    for (index, request) in (2..).zip(service_request_seeds()) {
        apply(&mut replica, index, &request).expect("a valid request");
    }
    vec![empty, snapshot(&replica)]
}

/// A command with the shapes that serde buffers, ignores or fills in.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
enum Shape {
    Numbers(i128, f32, Vec<u8>),
    Maybe(Option<Option<Box<Shape>>>),
    Tagged(Box<Tagged>),
    Flat {
        #[serde(default, alias = "b")]
        a: u8,
        #[serde(flatten)]
        rest: std::collections::BTreeMap<String, Shape>,
    },
    #[serde(other)]
    Other,
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
#[serde(tag = "t")]
enum Tagged {
    List { items: Vec<Shape>, note: Option<String> },
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Last(Shape);

impl App for Last {
    type Command = Shape;
    type Reply = ();

    fn apply(&mut self, shape: Shape, _index: u64) {
        self.0 = shape;
    }
}

/// A CBOR command that a node accepts can be applied, and the state that holds it has a snapshot.
pub fn service_cbor(data: &[u8]) {
    let call = Bytes::from([&[4][..], &1u64.to_le_bytes(), &1u64.to_le_bytes(), data].concat());
    if !Replica::<Last>::accepts(&call) {
        return;
    }
    let mut replica = Replica::new(Last(Shape::Other)).expect("a replica in memory");
    let log = [entry(1, Bytes::from_static(&[0])), entry(2, Replica::<Last>::migration()), entry(3, call)];
    replica.apply(&log, &mut Vec::new()).expect("accepted");
    replica.snapshot().expect("frozen")(&mut Vec::new()).expect("it reads back");
}

/// One command of each shape.
pub fn service_cbor_seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 4] = [
        b"\xa1\x67Numbers\x83\xc3\x49\x01\0\0\0\0\0\0\0\0\xfa\x3f\x80\0\0\xd8\x40\x42\x01\x02",
        b"\xa1\x65Maybe\xd9\x53\x6f\xf6",
        b"\xa1\x66Tagged\xa3\x61t\x64List\x65items\x81\x65Other\x64note\x61x",
        b"\xa1\x64Flat\xbf\x61b\x01\x61c\x65Other\xff",
    ];
    seeds.map(<[u8]>::to_vec).to_vec()
}
