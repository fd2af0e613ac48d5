//! The signatures of the releases d5204a4 and 89a2fa03, because `cargo-semver-checks` misses a changed type or bound.
//!
//! Nothing here runs: the test is that it compiles. Each function has the weakest bounds that the release accepts, so never add one.
#![allow(dead_code, reason = "only type-checked")]

use std::fmt::Debug;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;

use bytes::Bytes;
use synod_node::{
    AsyncAdapter, AsyncService, CommandError, Consistency, Control, Driver, Handle, NodeError, Options,
    ProposeError, ReadError, Service, SnapshotError, Status, Workers,
};
use synod_transport::host::Host;
use synod_transport::machine::Machine;
use synod_transport::net::{Inbound, Transport};
use synod_transport::store::{LogStore, SnapshotMeta, SnapshotStore, StoreError};
use tokio::sync::{broadcast, watch};

fn handle<V, R: Send + 'static>(handle: &Handle<V>, read: impl FnOnce(&V) -> R + Send + 'static) {
    is_shared::<Handle<V>>();
    let _: Status = handle.status();
    let _: watch::Receiver<Status> = handle.watch();
    is_send::<Result<Bytes, ProposeError>>(handle.propose(Bytes::new()));
    is_send::<Result<R, ReadError>>(handle.read::<R>(Consistency::Stale, read));
    is_send::<Result<SnapshotMeta, SnapshotError>>(handle.snapshot());
    is_send::<()>(handle.stop());
}

fn query<V: Service>(handle: &Handle<V>) {
    is_send::<Result<Bytes, ReadError>>(handle.query(Consistency::Stale, Bytes::new()));
}

/// The protocol, the log and the network needn't be `Send` or `'static`.
fn start<M: Machine, S: LogStore, N: Transport + Inbound, V: Service + Send + 'static>(
    (host, network, service): (Host<M, S>, N, V),
    snapshots: impl SnapshotStore + Send + 'static,
    workers: &Workers,
) -> impl Future<Output = Result<(), NodeError>> {
    let (_, driver): (Handle<V>, Driver<M, S, N, V>) =
        synod_node::start::<M, S, N, V>(host, network, service, Options::default());
    let _: Control<M> = driver.control();
    let driver: Driver<M, S, N, V> = driver.with_snapshots(snapshots);
    is_shared::<Workers>();
    let driver: Driver<M, S, N, V> = driver.with_workers(workers, workers);
    let driver: Driver<M, S, N, V> = driver.without_threads();
    driver.run()
}

fn spawn<M, S, N, V>(driver: Driver<M, S, N, V>)
where
    M: Machine + Send + 'static,
    S: LogStore + Send + 'static,
    N: Transport + Inbound + Send + 'static,
    V: Service + Send + 'static,
{
    tokio::spawn(driver.run());
}

fn driver_is_debug<M: Machine, S, N, V>(driver: Driver<M, S, N, V>) -> impl Debug {
    driver
}

fn driver_is_send<M: Machine + Send, S: Send, N: Send, V: Send>(driver: Driver<M, S, N, V>) -> impl Send {
    driver
}

fn driver_is_unpin<M, S: Unpin, N: Unpin, V: Unpin>(driver: Driver<M, S, N, V>) -> impl Unpin
where
    M: Machine<Message: Unpin, News: Unpin> + Unpin,
{
    driver
}

fn control<M: Machine>(control: &Control<M>, command: M::Command) {
    is_shared::<Control<M>>();
    let _: broadcast::Receiver<M::News> = control.news();
    is_send::<Result<M::News, CommandError>>(control.command(command));
}

fn adapter<S: AsyncService, R: Send + 'static>(
    (service, adapter): (S, AsyncAdapter<S>),
    read: impl FnOnce(&mut S) -> Pin<Box<dyn Future<Output = R> + Send + '_>> + Send + 'static,
) -> impl Service + Send {
    is_send::<Result<AsyncAdapter<S>, StoreError>>(AsyncAdapter::new(service));
    let _: Result<R, StoreError> = adapter.read::<R>(read);
    adapter
}

fn is_shared<T: Clone + Debug + Send + Sync + Unpin + UnwindSafe + RefUnwindSafe>() {}

fn is_send<T>(_: impl Future<Output = T> + Send) {}
