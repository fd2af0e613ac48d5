//! The applications that groups can run. Their types are erased, so the code of a replica is compiled once for all of them.

use std::collections::BTreeMap;
use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use synod_service::internal::Feed;
use synod_service::{App, Frozen, Replica, StoreError};
use synod_transport::ids::LogIndex;
use synod_transport::log::Entry;
use synod_transport::service::Service;

use crate::builtin::Builtins;

/// How many bytes of commands and replies a group keeps while nobody watches it.
pub(super) const WATCH_BYTES: usize = 256 << 10;

pub(in crate::node) type Kinds = BTreeMap<String, Arc<Kind>>;

pub(in crate::node) struct Kind {
    new: Box<dyn Fn() -> Result<Application, StoreError> + Send + Sync>,
    pub(super) validate: fn(&Bytes) -> Result<(), String>,
    pub(super) frees_space: fn(&Bytes) -> bool,
}

impl Kind {
    pub(in crate::node) fn of<A: App>(new: impl Fn() -> A + Send + Sync + 'static) -> Self {
        let new = move || {
            let app = new();
            if app.stored()?.is_some() {
                return Err(StoreError::Misuse("the state of a group must be in memory, not in a database"));
            }
            // A group has no locks, and these refuse every fenced command.
            let mut replica = Replica::new(app)?.with_extension(Builtins::default())?;
            // No release that writes postcard has groups.
            replica.apply(
                &[Entry { payload: Replica::<A>::migration(), ..Entry::default() }],
                &mut Vec::new(),
            )?;
            replica.feed().trim(WATCH_BYTES);
            Ok(Application(Box::new(replica)))
        };
        Self { new: Box::new(new), validate: Replica::<A>::validate, frees_space: Replica::<A>::frees_space }
    }

    /// The state of a new group.
    pub(super) fn create(&self) -> Result<Application, StoreError> {
        catch_unwind(AssertUnwindSafe(&self.new))
            .unwrap_or(Err(StoreError::Misuse("the function that creates the application has panicked")))
    }
}

/// A [`Replica`] of any application.
pub(super) struct Application(Box<dyn Erased>);

trait Erased: Service + Send {
    fn feed(&self) -> Feed;
}

impl<A: App> Erased for Replica<A> {
    fn feed(&self) -> Feed {
        Self::feed(self)
    }
}

impl Application {
    pub(super) fn feed(&self) -> Feed {
        self.0.feed()
    }
}

impl Service for Application {
    fn apply(&mut self, commands: &[Entry], replies: &mut Vec<Bytes>) -> Result<(), StoreError> {
        self.0.apply(commands, replies)
    }

    fn applied(&self) -> LogIndex {
        self.0.applied()
    }

    fn query(&self, question: &[u8]) -> Result<Bytes, StoreError> {
        self.0.query(question)
    }

    fn snapshot(&self) -> Result<Frozen, StoreError> {
        self.0.snapshot()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), StoreError> {
        self.0.restore(snapshot)
    }

    fn restore_streaming(&mut self, snapshot: &mut dyn Read, len: u64) -> Result<bool, StoreError> {
        self.0.restore_streaming(snapshot, len)
    }
}
