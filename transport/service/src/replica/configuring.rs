//! Writes an application's [settings](crate::settings) to the log, and applies them.

use bytes::Bytes;
use synod_transport::store::StoreError;

use super::Replica;
use crate::app::App;
use crate::codec::Limits;
use crate::request::{Call, Request};
use crate::settings::SettingsStep;

impl<A: App> Replica<A> {
    /// A request that writes this program's migrations and limits to the log, if the application has such settings and the log has others.
    /// On the leader, propose it before a command until there is none. `synod::Node::builder` does that. Release 2078c7b4 stalls at such an entry.
    ///
    /// `free_bytes` is the space on the disk that the commands may use. A large command then waits for a verdict, which only the driver
    /// of `synod-node` provides. With another driver, pass `u64::MAX`.
    ///
    /// # Errors
    /// If the application's database fails.
    pub fn settings(&self, free_bytes: u64) -> Result<Option<Bytes>, StoreError> {
        let settings = self.app().logged_settings();
        let outdated = settings.filter(|it| !it.hold_for().is_some_and(|it| it.contains(&free_bytes)));
        let own = outdated.map(|it| it.own(free_bytes)).transpose();
        Ok(own.map_err(|error| StoreError::Stalled(error.cause))?.map(|it| Request::Settings(&it).encode()))
    }

    /// What must happen before a client's request is proposed. `may_begin` says whether all members can read settings.
    #[doc(hidden)]
    pub fn settings_step(
        &self,
        request: &[u8],
        free_bytes: u64,
        may_begin: bool,
    ) -> Result<SettingsStep, StoreError> {
        let Some(settings) = self.app().logged_settings() else { return Ok(SettingsStep::Ready) };
        if may_begin || settings.are_logged() {
            return Ok(self.settings(free_bytes)?.map_or(SettingsStep::Ready, SettingsStep::Propose));
        }
        let Ok(Request::Call(Call { format, command, .. })) = Request::decode(request) else {
            return Ok(SettingsStep::Ready);
        };
        // Each program has tried its migrations on an empty database, so they succeed everywhere in a new group.
        let command = format.decode(command, Limits::MESSAGE).ok().filter(|_| self.has_had_commands());
        Ok(if command.is_some_and(|it| settings.would_migrate(&it)) {
            SettingsStep::Refuse
        } else {
            SettingsStep::Ready
        })
    }

    /// Applies an entry with settings in a transaction of its own, so that a rollback never has to repeat it.
    pub(super) fn adopt(&mut self, index: u64, settings: &[u8]) -> Result<(), StoreError> {
        self.commit_changes()?;
        let ends_guessing =
            self.app().logged_settings().is_some_and(|it| !it.are_logged() && it.has_migrations());
        self.executor.adopt(index, settings)?;
        let before = core::mem::replace(&mut self.last, index);
        self.commit_changes().inspect_err(|_| self.last = before)?;
        if ends_guessing && self.has_had_commands() {
            // A later program, with a corrected migration, must not replay the commands before this entry.
            self.executor.feed.set_wants_purge(true);
        }
        Ok(())
    }

    /// Tells the node when the settings are outdated.
    pub(super) fn publish_settings(&self) {
        if !A::IS_SQL_APP {
            return;
        }
        if let Some(settings) = self.app().logged_settings() {
            self.executor
                .feed
                .set_settings_hold_for(settings.hold_for(), self.executor.timers.is_any_pending());
        }
    }

    /// An application with settings uses time, so the first stamp precedes its first command.
    fn has_had_commands(&self) -> bool {
        self.executor.timers.timing(true).is_some_and(|it| it.last.get() > 0)
    }
}
