//! The decoders of RPC, for `xtask/fuzz/`.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use bytes::Bytes;

use crate::base::message::ReplicaRequest;
use crate::base::message::backup::BackupRequest;
use crate::base::message::catalog::{CatalogRequest, RestoreRequest};
use crate::base::message::program::Program;
use crate::base::message::rivalry::{Restoration, Side};
use crate::base::message::{
    Description, Greeting, InitialCluster, MemberStatus, Overview, Refusal, Request, Response, Stage,
};
use crate::net::rpc::dial::Target;
use crate::net::rpc::known::Known;
use crate::net::rpc::wire::{Frame, VERSION};
use crate::net::security::Caller;
use crate::services::permissions::authorize;

const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 7000);

/// Decodes a frame, checks a request's role as a node would, and returns the frame's `Debug` text and its encoding. `None` if it is too short,
/// or of a later version.
///
/// # Errors
/// If it can't be encoded again.
pub fn frame_again(bytes: &[u8]) -> io::Result<Option<(String, Vec<u8>)>> {
    let frame = match Frame::decode(bytes) {
        Err(_) | Ok(Frame::Unreadable { .. } | Frame::Unknown) => return Ok(None),
        Ok(frame) => frame,
    };
    if let Frame::Request { request, .. } = &frame {
        // This decodes the requests for locks and registers. Either outcome is valid.
        drop(authorize(
            &Caller { role: synod_tcp::Role::ReadOnly, name: Some("a".to_owned()) },
            request.clone(),
        ));
    }
    Ok(Some((format!("{frame:?}"), frame.encode()?)))
}

/// Decodes a greeting, lets a client learn from it, and returns its encoding.
///
/// # Errors
/// If it can't be encoded again.
pub fn greeting_again(bytes: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let Ok(greeting) = minicbor_serde::from_slice(bytes) else { return Ok(None) };
    // The result doesn't matter: a client may refuse the greeting, but must not panic.
    drop(Known::default().learn(&Target::Address(ADDRESS), &greeting));
    minicbor_serde::to_vec(greeting).map(Some).map_err(io::Error::other)
}

/// Valid frames of each kind.
///
/// # Errors
/// If one can't be encoded.
pub fn frames() -> io::Result<Vec<Vec<u8>>> {
    let (name, body) = (Some("db-0:7000".to_owned()), Bytes::from_static(&[3, 2, 1, b'a']));
    let write = RestoreRequest::Write { id: 3, offset: 9, chunk: body.clone() };
    let requests = [
        Request::Call(body.clone()),
        Request::Locks(body.clone()),
        Request::Register(body.clone()),
        Request::Move { id: 1, store: 2, address: ADDRESS },
        Request::Backup(BackupRequest::Read { id: 7 }),
        Request::ResetTime,
        Request::Checkup { committed: 9 },
        Request::Poll { groups: [0, 7].into(), checkup: Some(9) },
        Request::Replica(ReplicaRequest::Checksum { index: 9 }),
        Request::CanStop { nodes: vec![2] },
        Request::Catalog(Box::new(CatalogRequest::Restore(write))),
    ];
    let member = MemberStatus { id: 1, address: ADDRESS, votes: true, matched: 9, name: None };
    let overview = Overview { leader: 1, committed: 9, members: vec![member] };
    let initial_cluster =
        InitialCluster { cluster: [7; 16], founders: vec![(2, ADDRESS, name.clone())], uses_cbor: true };
    let stage = Stage::Member { initial_cluster: Some(initial_cluster), has_led: true };
    let responses = [
        Response::Done(body),
        Response::Refused("no".to_owned()),
        Response::Overview(overview.clone()),
        Response::NamedOverview(overview, vec![name.clone()]),
        Response::Description(Box::new(Description {
            is_full: true,
            reads_like_d5204a4: true,
            cluster_name: Some("shop".to_owned()),
            declared_lost: Some([4; 16]),
            has_quorum: Some(true),
            side: Some(Side { running: vec!["db-0:7000".to_owned()], ..Side::default() }),
            is_restored: true,
            contender: None,
            restoration: Some(Restoration::new(synod_transport::ids::ClusterId(5), 5)),
            stored_cluster: Some([5; 16]),
            caller_moved_to: None,
            health: Some(Default::default()),
            candidacy: Some(Default::default()),
            program: Some(Program::new(None, [].into_iter())),
            id: Some(1),
            connected: vec![2],
            store: 2,
            names: BTreeMap::from([(2, name)]),
            time: 5,
            stage,
        })),
    ];
    let requests = requests.map(|request| Frame::Request { id: 1, group: 0, request });
    let responses = responses.map(|response| Frame::Response { id: 1, response });
    requests
        .iter()
        .chain(&responses)
        .chain(&[Frame::Cancel { id: 1 }, Frame::Heartbeat])
        .map(Frame::encode)
        .collect()
}

/// Valid greetings of the current version.
///
/// # Errors
/// If one can't be encoded.
pub fn greetings() -> io::Result<Vec<Vec<u8>>> {
    let (members, names) = (vec![ADDRESS; 2], vec![None, Some("db-0:7000".to_owned())]);
    let served = Greeting { version: VERSION, members, names, ..Greeting::default() };
    let refused = Greeting { refusal: Some(Refusal::Busy("full".to_owned())), ..Greeting::default() };
    [served, refused].iter().map(|it| minicbor_serde::to_vec(it).map_err(io::Error::other)).collect()
}
