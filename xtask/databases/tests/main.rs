//! Locks on real servers, which the tests start themselves. Run them with `.ci/databases`.
#![cfg(unix)]
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod cluster;
mod compat;
mod copies;
mod crashes;
mod deploys;
mod distance;
mod faults;
mod judge;
mod leftovers;
mod libpq;
mod losses;
mod memory;
mod options;
mod outages;
mod pooler;
mod proxy;
mod recipes;
mod server;
mod settings;
mod sizes;
mod sleep;
mod splits;
mod tls;

/// Makes two tests of each of these functions, which take the kind of server.
macro_rules! on_both {
    ($($module:ident::$test:ident),* $(,)?) => {$(
        mod $test {
            use crate::server::Kind;

            #[tokio::test(flavor = "multi_thread")]
            async fn postgres() {
                crate::judge::soon(crate::$module::$test(Kind::Postgres)).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn redis() {
                crate::judge::soon(crate::$module::$test(Kind::Redis)).await;
            }
        }
    )*};
}

on_both! {
    compat::stored_locks_continue,
    compat::clients_of_the_release_exclude_ours,
    losses::an_empty_server_is_not_taken_for_a_new_one,
    losses::a_server_that_was_set_up_grants_at_once,
    losses::a_short_ttl_waits_for_a_longer_one_that_was_lost,
    losses::clients_must_agree_on_the_longest_ttl,
    losses::a_client_remembers_a_longer_ttl_after_its_record_is_lost,
    losses::a_ttl_above_the_bound_of_the_store_is_refused,
    options::a_trusted_clock_spares_the_wait,
    options::a_trusted_clock_waits_after_a_known_loss,
    recipes::the_store_conforms,
    recipes::locks_work_as_on_a_node,
    recipes::snowflakes_stay_unique,
    recipes::snowflakes_begin_above_a_lost_ceiling,
    sizes::a_full_lock_leaves_room_for_others,
    copies::tokens_grow_when_old_values_return,
    crashes::a_cron_job_runs_again_after_a_crash,
    crashes::work_that_blocks_beyond_its_lease_is_lost,
    deploys::a_flush_releases_locks_and_leaves_queues,
    deploys::a_minimum_hold_makes_a_job_run_once,
    deploys::a_revoked_minimum_hold_ends_at_once,
    distance::renewals_overtake_a_crowd_on_the_same_lock,
    distance::a_distant_worker_gets_its_turn,
    distance::the_oldest_reservation_prevails_until_it_ends,
    distance::idle_standbys_send_about_one_request_per_second,
    distance::callers_that_give_up_leave_nothing_behind,
    faults::a_rotated_password_is_named_as_the_cause,
    faults::a_paused_holder_is_fenced,
    faults::a_holder_that_is_cut_off_stops_first,
    faults::a_holder_outlasts_a_durable_restart,
    faults::lost_writes_cause_no_second_holder,
    faults::contenders_take_turns_through_all_faults,
}
