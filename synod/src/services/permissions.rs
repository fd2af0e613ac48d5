//! Which role each request needs. A role may do everything that the lower ones may.

use synod_tcp::Role;

use super::locks::request::LockRequest;
use super::registers::operation::{Change, Operation};
use crate::base::message::catalog::CatalogRequest;
use crate::net::rpc::{Denial, Request};
use crate::net::security::Caller;

/// The request to execute for this caller, or why it may not make it.
pub(crate) fn authorize(caller: &Caller, request: Request) -> Result<Request, Denial> {
    let Some(name) = caller.name.as_ref().filter(|_| caller.role < Role::Peer) else { return Ok(request) };
    let required = required_role(&request);
    if caller.role < required {
        return Err(Denial { name: name.clone(), role: caller.role, required });
    }
    Ok(owned_by(name, request))
}

fn owned_by(name: &str, request: Request) -> Request {
    match request {
        Request::Call(request) => Request::CallAs { owner: name.to_owned(), request },
        Request::InGroup(group, request) => Request::InGroup(group, Box::new(owned_by(name, *request))),
        request => request,
    }
}

fn required_role(request: &Request) -> Role {
    let for_data = |is_read| if is_read { Role::ReadOnly } else { Role::Client };
    match request {
        Request::Query(_)
        | Request::Stale(_)
        | Request::Watch { .. }
        | Request::Status
        | Request::Details
        | Request::Overview
        | Request::Redundancy
        | Request::CanStop { .. } => Role::ReadOnly,
        Request::Locks(it) if matches!(postcard::from_bytes(it), Ok(LockRequest::Resume(_))) => Role::Admin,
        Request::Locks(request) => for_data(matches!(
            postcard::from_bytes(request),
            Ok(LockRequest::Query(_) | LockRequest::AwaitHolders(..) | LockRequest::List { .. })
        )),
        Request::Register(request) => {
            for_data(Operation::decode(request).is_ok_and(|it| it.change == Change::Read))
        }
        Request::Call(_) => Role::Client,
        Request::InGroup(_, request) => required_role(request),
        Request::Catalog(request) => match **request {
            CatalogRequest::Get { .. } | CatalogRequest::List { .. } | CatalogRequest::Nodes => {
                Role::ReadOnly
            }
            CatalogRequest::Create { .. } => Role::Client,
            CatalogRequest::Delete { .. }
            | CatalogRequest::Drain { .. }
            | CatalogRequest::Recover { .. }
            | CatalogRequest::Restore(_) => Role::Admin,
            CatalogRequest::Report(_) => Role::Peer,
        },
        Request::Promote { .. }
        | Request::Replace { .. }
        | Request::Remove { .. }
        | Request::ForceRemove { .. }
        | Request::Transfer { .. }
        | Request::CanMigrate
        | Request::Migrate
        | Request::Snapshot { .. }
        | Request::ResetTime
        | Request::DeclareLost
        | Request::Backup(_) => Role::Admin,
        Request::Join { .. }
        | Request::Move { .. }
        | Request::Describe { .. }
        | Request::CallAs { .. }
        | Request::Beacon(_)
        | Request::Unused30
        | Request::Unused31
        | Request::Unused32
        | Request::Unused33
        | Request::Checkup { .. }
        | Request::Poll { .. }
        | Request::Replica(_)
        | Request::Inventory { .. }
        | Request::Examine { .. } => Role::Peer,
    }
}
