//! Calls that pass through the layers together. On the wire, each is an ordinary request, so every release understands them.

use futures_util::stream::BoxStream;
use synod_service::internal::{Requests, Withdrawals};

use super::dial::Target;
use crate::base::message::Response;

/// The calls of one caller to one group.
#[derive(Clone, Copy)]
pub(crate) struct Calls<'a> {
    pub(crate) requests: &'a Requests,
    /// `None` for the default group.
    pub(crate) group: Option<u64>,
    /// The name in the client's certificate. Only the node that has checked it sets this.
    pub(crate) owner: Option<&'a str>,
    /// The node to ask, if the caller has chosen one.
    pub(crate) via: Option<&'a Target>,
    /// Only a client withdraws calls.
    pub(crate) withdrawals: Option<&'a Withdrawals>,
}

impl<'a> Calls<'a> {
    /// Calls to the default group.
    pub(crate) fn new(requests: &'a Requests) -> Self {
        Self { requests, group: None, owner: None, via: None, withdrawals: None }
    }
}

/// Some responses, each with the position of its request.
pub(crate) type Answered = Vec<(usize, Response)>;

/// One response for each call that isn't withdrawn, as soon as it is known.
pub(crate) type Responses<'a> = BoxStream<'a, Answered>;
