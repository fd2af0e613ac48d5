//! Keeps the settings of an SQL application in its group's log up to date, so that a command means the same on all replicas.

use bytes::Bytes;
use synod_node::Consistency;
use synod_service::internal::{Feed, SettingsStep};
use tokio::sync::Mutex;

use super::erased::{AnyService, AppType};
use super::group::DefaultReplica;
use super::requests::Serve;
use crate::base::message::program::FORMAT_5;
use crate::net::rpc::Response;

/// How many entries one command waits for. Each has at least 256 KiB of the SQL that the log lacks, and more may be needed only because the
/// database keeps growing.
const MAX_ENTRIES: usize = 64;

/// Lets one command at a time update the settings of a replica.
#[derive(Default)]
pub(crate) struct SettingsTurn(Mutex<()>);

/// A replica whose application may have settings, and its node.
pub(crate) struct Configured<'a> {
    pub(crate) node: &'a DefaultReplica,
    pub(crate) app: AppType,
    pub(crate) feed: &'a Feed,
    pub(crate) turn: &'a SettingsTurn,
}

impl Configured<'_> {
    /// Returns once this client's request can be proposed. Otherwise the request has had no effect.
    pub(crate) async fn prepare(&self, replica: &impl Serve, request: &Bytes) -> Result<(), Response> {
        if self.holds() {
            return Ok(());
        }
        // Boxed, so that this future stays small.
        Box::pin(self.update(replica, request)).await
    }

    /// Whether this replica should [`refresh`](Self::refresh) the settings if it leads. No client comes before the command of a timer.
    pub(crate) fn are_due_for_timers(&self) -> bool {
        let can_propose = || self.node.versions.older_than(&self.node.changes, FORMAT_5).is_none();
        self.app.is_sql
            && self.feed.has_timers()
            && !self.holds()
            && self.node.space.fits_sql_command()
            && can_propose()
    }

    pub(crate) async fn refresh(&self, replica: &impl Serve) {
        if let Err(why) = self.prepare(replica, &Bytes::new()).await {
            tracing::debug!("the settings in the log stay for now: {why}");
        }
    }

    pub(crate) fn holds(&self) -> bool {
        !self.app.is_sql || self.feed.settings_hold_for(self.node.space.free_bytes())
    }

    async fn update(&self, replica: &impl Serve, request: &Bytes) -> Result<(), Response> {
        let old = self.node.versions.older_than(&self.node.changes, FORMAT_5);
        // During an upgrade, every command gets here, and none proposes settings.
        let _turn = if old.is_none() { Some(self.turn.0.lock().await) } else { None };
        for _ in 0..MAX_ENTRIES {
            if self.holds() {
                break;
            }
            let (app, request, free_bytes) = (self.app, request.clone(), self.node.space.free_bytes());
            let step = move |service: &AnyService| {
                let step =
                    (app.replica)(service).map(|it| it.settings_step(&request, free_bytes, old.is_none()));
                step.unwrap_or(Ok(SettingsStep::Ready))
            };
            let step =
                replica.handle().read(Consistency::Stale, step).await.map_err(|it| replica.unread(it))?;
            match step.map_err(|error| Response::NotDone(error.to_string()))? {
                SettingsStep::Ready => break,
                SettingsStep::Refuse => return Err(refusal(replica, old)),
                SettingsStep::Propose(settings) => match replica.propose(settings).await {
                    Response::Done(_) => {}
                    Response::InDoubt(why) => return Err(Response::NotDone(why)),
                    Response::Refused(why) => {
                        return Err(Response::Refused(format!(
                            "a migration doesn't fit into a log entry: {why}"
                        )));
                    }
                    failure => return Err(failure),
                },
            }
        }
        Ok(())
    }
}

/// Only the leader refuses, because the state of a follower may lack a migration that has run.
fn refusal(replica: &impl Serve, old: Option<u64>) -> Response {
    let status = replica.handle().status();
    match old.filter(|_| status.leader == Some(status.id)) {
        Some(id) if status.applied_index >= status.commit_index => Response::Refused(format!(
            "the command needs a migration, and node {id} runs an older version of Synod, which may run it with other SQL; upgrade or \
             remove that node first"
        )),
        _ => replica.redirect(status.leader),
    }
}
