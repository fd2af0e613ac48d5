//! The node's side of [version 1](crate::net::rpc::compat) of the protocol.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt as _;
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::budget::{Activity, Share};
use crate::base::message::{Greeting, Refusal, Request, Response};
use crate::net::rpc::compat::OldGreeting;
use crate::net::rpc::wire::{Wire, within};
use crate::net::rpc::{Authorize, Rpc};
use crate::net::security::Caller;

/// The timeout for handling a request and for sending a response. Version 1 has no heartbeats, so a node doesn't notice that its client has gone.
const TIMEOUT: Duration = Duration::from_secs(10);
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct OldSession<'a> {
    pub(super) wire: Wire,
    pub(super) handler: &'a dyn Rpc,
    pub(super) authorize: Authorize,
    pub(super) from: SocketAddr,
    pub(super) caller: Caller,
    pub(super) share: Share<'a>,
    pub(super) activity: Activity,
}

impl OldSession<'_> {
    pub(super) async fn serve(mut self, greeting: Greeting, shutdown: &CancellationToken) -> io::Result<()> {
        // Close the connection while the node starts. Version 1 has no `is_starting`, so the client would keep a wrong cluster id.
        if greeting.is_starting {
            return Ok(());
        }
        self.send(&(u128::from_be_bytes(greeting.cluster), greeting.members)).await?;
        while let Some(request) = shutdown.run_until_cancelled(within(IDLE_TIMEOUT, self.receive())).await {
            let response = match (self.authorize)(&self.caller, request?).map_err(|it| it.to_string()) {
                Ok(Request::Watch { .. }) => Response::Refused("watches need version 2".to_owned()),
                Ok(request) => {
                    self.activity.set_busy(true);
                    within(TIMEOUT, self.handler.request(request).map(Ok)).await?
                }
                Err(why) => {
                    self.share.budget.refusals.note("role", self.from, &why);
                    Response::Refused(why)
                }
            };
            self.activity.set_busy(false);
            match response {
                Response::RedirectByName(leader, _) => self.send(&Response::Redirect(leader)).await?,
                response => self.send(&response).await?,
            }
        }
        Ok(())
    }

    async fn receive(&mut self) -> io::Result<Request> {
        let frame = poll_fn(|cx| match self.wire.poll_receive(cx) {
            Poll::Pending => {
                self.hold(self.wire.received().1).err().map_or(Poll::Pending, |it| Poll::Ready(Err(it)))
            }
            ready => ready,
        });
        postcard::from_bytes(&frame.await?).map_err(io::Error::other)
    }

    async fn send(&mut self, message: &(impl Serialize + Sync)) -> io::Result<()> {
        let frame = postcard::to_stdvec(message).map_err(io::Error::other)?;
        self.hold(frame.len())?;
        within(TIMEOUT, self.wire.send(frame)).await?;
        self.wire.release_buffers();
        Ok(())
    }

    fn hold(&mut self, bytes: usize) -> io::Result<()> {
        self.share.set_bytes(0);
        if !self.share.has_room_for(bytes) {
            let why = "it holds more than its share of the queued bytes";
            self.share.budget.refusals.note("queued_bytes", self.from, &why);
            return Err(io::Error::other(why));
        }
        self.share.set_bytes(bytes);
        Ok(())
    }
}

/// Refuses a version 1 client. Its greeting has no field for that, so a denial is sent as the response to the first request. A busy node only closes
/// the connection, because a client that retries must not keep the placeholder cluster id from the greeting.
pub(super) async fn refuse(mut wire: Wire, refusal: Refusal) -> io::Result<()> {
    let Refusal::Denied(why) = refusal else { return Ok(()) };
    wire.send(postcard::to_stdvec(&OldGreeting::default()).map_err(io::Error::other)?).await?;
    wire.receive().await?;
    wire.send(postcard::to_stdvec(&Response::Refused(why)).map_err(io::Error::other)?).await
}
