//! Accepts connections and limits their handshakes, so that silent callers can't lock out others.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use synod_tcp::Listener;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::route::{Accepted, Routes};
use crate::net::refusals::Counted;
use crate::net::security::TLS_TIMEOUT;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// A handshake younger than this is never evicted, so a burst of working clients waits in the listener's backlog instead.
const MIN_AGE: Duration = Duration::from_millis(20);
/// The pause after the system has failed to accept a connection, for example because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

struct Handshake {
    from: SocketAddr,
    begun: Instant,
    task: AbortHandle,
}

pub(super) async fn accept(mut listener: Box<dyn Listener>, routes: Arc<Routes>, limit: usize) {
    // `open` is ordered by age, oldest first.
    let (mut tasks, mut open) = (JoinSet::new(), Vec::<Handshake>::new());
    loop {
        let accepted = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        loop {
            while tasks.try_join_next().is_some() {}
            open.retain(|it| !it.task.is_finished());
            let Some((at, victim)) = victim(&open).filter(|_| open.len() >= limit) else { break };
            tokio::select! {
                biased;
                _ = tasks.join_next() => {}
                () = sleep_until(victim.begun + MIN_AGE) => {
                    routes.refusals.note("handshakes", victim.from, &format_args!("{limit} handshakes are in progress"));
                    open.remove(at).task.abort();
                }
            }
        }
        let from = accepted.1;
        open.push(Handshake {
            from,
            begun: Instant::now(),
            task: tasks.spawn(greet(accepted, Arc::clone(&routes))),
        });
    }
}

/// The handshake to evict: the oldest one of the IP address that has the most in progress.
fn victim(open: &[Handshake]) -> Option<(usize, &Handshake)> {
    let mut counts = BTreeMap::<IpAddr, usize>::new();
    open.iter().for_each(|it| *counts.entry(it.from.ip()).or_default() += 1);
    open.iter().enumerate().rev().max_by_key(|(_, it)| counts.get(&it.from.ip()).copied())
}

async fn greet(accepted: Accepted, routes: Arc<Routes>) {
    let (from, _counted) = (accepted.1, Counted::connection("handshake"));
    let (is_tls, mut limit) = (AtomicBool::new(false), HANDSHAKE_TIMEOUT);
    let mut route = std::pin::pin!(routes.route(accepted, &is_tls));
    let mut routed = timeout(limit, &mut route).await;
    if routed.is_err() && is_tls.load(Relaxed) {
        (routed, limit) = (timeout(TLS_TIMEOUT - limit, route).await, TLS_TIMEOUT);
    }
    match routed {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%from, "a connection has ended during its handshake: {error}"),
        Err(_) => {
            routes.refusals.note("timeout", from, &format_args!("no handshake within {limit:?}"));
        }
    }
}
