//! Customers who compete for seats, and what the service has promised them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod::{CallError, Client};
use synod_sqlite::Sqlite;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use crate::program::{Command, Venue};

const CUSTOMERS: usize = 3;
const TTL: Duration = Duration::from_millis(200);

/// The replies of one venue.
#[derive(Clone, Default, Debug)]
pub(crate) struct Promises {
    pub(crate) holds: BTreeSet<u64>,
    /// The hold and the customer of each seat that was confirmed.
    pub(crate) sold: BTreeMap<u16, (u64, String)>,
    /// The holds whose confirmation was sent, and wasn't refused.
    pub(crate) may_be_sold: BTreeSet<u64>,
    pub(crate) refusals: usize,
}

#[derive(Default)]
pub(crate) struct Load {
    promises: Arc<Mutex<Promises>>,
    is_running: Arc<AtomicBool>,
    customers: JoinSet<()>,
}

impl Load {
    pub(crate) fn start(&mut self, venue: &Client<Sqlite<Venue>>) {
        self.is_running.store(true, Ordering::SeqCst);
        for number in 0..CUSTOMERS {
            let (venue, promises, is_running) =
                (venue.clone(), self.promises.clone(), self.is_running.clone());
            self.customers.spawn(async move {
                let mut pace = interval(Duration::from_millis(30));
                pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
                for attempt in (number..).take_while(|_| is_running.load(Ordering::SeqCst)) {
                    book(&venue, &promises, format!("customer {number}"), attempt).await;
                    pace.tick().await;
                }
            });
        }
    }

    pub(crate) async fn stop(&mut self) {
        self.is_running.store(false, Ordering::SeqCst);
        std::mem::take(&mut self.customers).join_all().await;
    }

    pub(crate) fn promises(&mut self) -> Promises {
        // Passes on the panic of a customer.
        self.customers.try_join_next().transpose().unwrap();
        self.promises.lock().unwrap().clone()
    }
}

/// Tries a seat next to the last sold one, which is often held or sold. Every third hold is left to expire.
async fn book(venue: &Client<Sqlite<Venue>>, promises: &Mutex<Promises>, customer: String, attempt: usize) {
    let last = promises.lock().unwrap().sold.last_key_value().map_or(1, |(seat, _)| *seat);
    let seat = last + [1, 0, 2, 3, 4][attempt % 5];
    let hold = match venue.call(&Command::Hold { seat, customer: customer.clone(), ttl: TTL }).await {
        Ok(hold) => hold,
        Err(CallError::Refused(why)) => {
            assert!(why.contains("UNIQUE constraint failed: holds.seat"), "{why}");
            promises.lock().unwrap().refusals += 1;
            return;
        }
        Err(error) => return assert_is_outage(&error),
    };
    assert!(promises.lock().unwrap().holds.insert(hold), "two holds have the id {hold}");
    if attempt.is_multiple_of(3) {
        return;
    }
    promises.lock().unwrap().may_be_sold.insert(hold);
    match venue.call(&Command::Confirm { hold }).await {
        Ok(_) => {
            let earlier = promises.lock().unwrap().sold.insert(seat, (hold, customer));
            assert_eq!(earlier, None, "seat {seat} was sold twice");
        }
        Err(CallError::Refused(why)) => {
            assert!(why.contains("has expired"), "{why}");
            promises.lock().unwrap().may_be_sold.remove(&hold);
        }
        Err(error) => assert_is_outage(&error),
    }
}

fn assert_is_outage(error: &CallError) {
    assert!(matches!(error, CallError::Unknown(_) | CallError::Unavailable(_)), "{error}");
}
