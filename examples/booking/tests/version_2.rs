//! The next version of the program: it adds a migration, and a command that needs it.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::TimerId;
use synod_sqlite::{Context, Error, SqlApp, Transaction};

pub(crate) struct Venue;

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Open { seats: u16 },
    Hold { seat: u16, customer: String, ttl: Duration },
    Confirm { hold: u64 },
    Expire { hold: u64 },
    Report,
    SetPrice(u32),
}

impl SqlApp for Venue {
    type Command = Command;
    type Reply = u64;
    const SCHEMA: &str = crate::program::Venue::SCHEMA;
    const MIGRATIONS: &[&str] = &["ALTER TABLE seats ADD COLUMN price"];

    fn schema_version(command: &Command) -> usize {
        matches!(command, Command::SetPrice(_)).into()
    }

    fn execute(&self, tx: &Transaction, command: Command, cx: &mut Context<Self>) -> Result<u64, Error> {
        let id = cx.index();
        let until_midnight = || {
            tx.query_row("SELECT 86400 - unixepoch() % 86400", [], |row| row.get(0)).map(Duration::from_secs)
        };
        match command {
            Command::Open { seats } => {
                for seat in 1..=seats.max(1) {
                    tx.execute("INSERT INTO seats (seat) VALUES (?)", [seat])?;
                }
                cx.schedule(until_midnight()?, &Command::Report);
            }
            Command::Hold { seat, customer, ttl } => {
                let timer = cx.schedule(ttl, &Command::Expire { hold: id }).get();
                tx.execute("INSERT INTO holds VALUES (?, ?, ?, ?, false)", (id, seat, customer, timer))?;
            }
            Command::Confirm { hold } => {
                let sell = "UPDATE holds SET sold = true WHERE id = ? RETURNING timer";
                let timer = tx.query_optional(sell, [hold], |row| row.get(0))?;
                cx.cancel(TimerId::new(timer.ok_or(Error::refused("the hold is unknown or has expired"))?));
            }
            Command::Expire { hold } => {
                tx.execute("DELETE FROM holds WHERE id = ?", [hold])?;
                tx.execute("INSERT INTO expired (hold) VALUES (?)", [hold])?;
            }
            Command::Report => {
                let report = "REPLACE INTO reports VALUES (date('now', '-12 hours'),
                    (SELECT count(*) FROM holds WHERE sold), (SELECT count(*) FROM expired))";
                tx.execute(report, [])?;
                cx.schedule(until_midnight()?, &Command::Report);
            }
            Command::SetPrice(price) => drop(tx.execute("UPDATE seats SET price = ?", [price])?),
        }
        Ok(id)
    }
}
