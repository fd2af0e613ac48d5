//! What a starting node hears from other clusters and from the operator, and what it tells other restored nodes.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::base::message::rivalry::MAX_HOSTS;
use crate::net::rpc::{Beacon, Contender, Description, Response};
use crate::replica::safeguards::beacon;

/// How long a node listens for beacons, and for how long one counts. That allows for a TLS handshake on a link of 200 ms.
pub(super) const LISTENING: Duration = beacon::QUIET.saturating_mul(2);
const MAX_DECLARATIONS: usize = 16;

#[derive(Default)]
pub(crate) struct Inbox(Mutex<Contents>);

#[derive(Default)]
pub(super) struct Contents {
    /// The latest beacon of each sender, and when it came.
    beacons: Vec<(Beacon, Instant)>,
    /// Where the answers to declarations go. `None` unless the node waits for a rival.
    pub(super) declarations: Option<Vec<oneshot::Sender<Response>>>,
    /// Whether the node hasn't run since it was restored or recovered.
    pub(super) is_restored: bool,
    pub(super) contender: Option<Contender>,
}

impl Inbox {
    pub(crate) fn hear(&self, beacon: Beacon) {
        let beacons = &mut self.lock().beacons;
        beacons.retain(|(it, at)| it.others.first() != beacon.others.first() && at.elapsed() < LISTENING);
        if beacons.len() < MAX_HOSTS {
            beacons.push((beacon, Instant::now()));
        }
    }

    /// Answers an operator who declares the rival lost.
    pub(crate) async fn declare_lost(&self) -> Response {
        let (sender, answer) = oneshot::channel();
        if let Some(all) = self.lock().declarations.as_mut().filter(|it| it.len() < MAX_DECLARATIONS) {
            all.push(sender);
        } else {
            drop(sender);
        }
        answer.await.unwrap_or_else(|_| Response::NotDone("this node waits for no other cluster".to_owned()))
    }

    pub(crate) fn describe(&self, own: Description) -> Description {
        let contents = self.lock();
        Description { contender: contents.contender, is_restored: contents.is_restored, ..own }
    }

    pub(super) fn beacons(&self) -> Vec<Beacon> {
        self.lock().beacons.iter().filter(|it| it.1.elapsed() < LISTENING).map(|it| it.0.clone()).collect()
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
