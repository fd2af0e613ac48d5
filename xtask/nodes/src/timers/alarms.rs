//! An application with timers, in a database that is one file and can fail.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use synod_service::{App, ApplyError, Context, Frozen, Note, Queries, Query, State, StoreError, TimerId};

use super::oracle::{Command, Oracle, Row};

pub(super) struct Alarms {
    node: usize,
    group: usize,
    file: PathBuf,
    committed: Content,
    rows: Vec<Row>,
}

#[derive(Default, Serialize, Deserialize)]
struct Content {
    applied: u64,
    rows: Vec<Row>,
    notes: BTreeMap<u64, Vec<u8>>,
}

impl Alarms {
    pub(super) fn new(node: usize, group: usize) -> Self {
        Self { node, group, file: PathBuf::new(), committed: Content::default(), rows: Vec::new() }
    }

    fn operate(&self) -> io::Result<()> {
        match Oracle::with(|it| it.fails(self.node)) {
            true => Err(io::Error::other("the database is busy")),
            false => Ok(()),
        }
    }

    fn timer_of(&self, number: u64) -> Option<TimerId> {
        self.rows.iter().find(|row| matches!(row.command, Command::Set(set, _) if set == number))?.timer
    }
}

impl App for Alarms {
    type Command = Command;
    /// The position of the command's row.
    type Reply = usize;
    const USES_TIME: bool = true;

    fn execute(&mut self, command: Command, cx: &mut Context<Self>) -> Result<usize, ApplyError> {
        let mut timer = None;
        match command {
            Command::Set(number, delay) => timer = Some(cx.schedule(delay, &Command::Ring(number))),
            Command::Cancel(number) => self.timer_of(number).into_iter().for_each(|timer| cx.cancel(timer)),
            Command::Ring(_) => {}
        }
        let time = cx.now().duration_since(SystemTime::UNIX_EPOCH)?;
        self.rows.push(Row { index: cx.index(), time, command, timer });
        Oracle::with(|it| it.observe(self.group, &self.rows));
        self.operate()?;
        Ok(self.rows.len() - 1)
    }

    fn queries(queries: &mut Queries<Self>) {
        queries.add::<Rows>();
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Rows;

impl Query<Alarms> for Rows {
    const NAME: &str = "rows";
    type Reply = Vec<Row>;

    fn run(self, alarms: &Alarms) -> Vec<Row> {
        alarms.rows.clone()
    }
}

impl State for Alarms {
    fn open_in(&mut self, directory: &Path) -> Result<(), StoreError> {
        fs::create_dir_all(directory)?;
        self.file = directory.join("alarms");
        self.committed = match fs::read(&self.file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Content::default(),
            bytes => postcard::from_bytes(&bytes?).map_err(io::Error::other)?,
        };
        self.rows.clone_from(&self.committed.rows);
        Oracle::with(|it| it.opened(self.node, self.group, &self.file));
        Ok(())
    }

    fn freeze(&self) -> Result<Frozen, StoreError> {
        let bytes = postcard::to_stdvec(&self.committed.rows).map_err(io::Error::other)?;
        Ok(Box::new(move |out| out.write_all(&bytes)))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), StoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        self.rows = postcard::from_bytes(&bytes).map_err(io::Error::other)?;
        self.operate().inspect_err(|_| Oracle::with(|it| it.events.count("failed restores")))?;
        Oracle::with(|it| it.events.count("restored snapshots"));
        Ok(())
    }

    fn stored(&self) -> Result<Option<(u64, Vec<Note>)>, StoreError> {
        let notes = self.committed.notes.iter().map(|(key, value)| (*key, Some(value.clone())));
        Ok(Some((self.committed.applied, notes.collect())))
    }

    fn commit(&mut self, applied: u64, notes: &[Note]) -> Result<(), StoreError> {
        self.operate()?;
        self.committed.applied = applied;
        self.committed.rows.clone_from(&self.rows);
        for (key, value) in notes {
            match value {
                Some(value) => self.committed.notes.insert(*key, value.clone()),
                None => self.committed.notes.remove(key),
            };
        }
        let bytes = postcard::to_stdvec(&self.committed).map_err(io::Error::other)?;
        Ok(Oracle::with(|it| it.write(self.node, self.group, &self.file, bytes))?)
    }

    fn rollback(&mut self) -> Result<bool, StoreError> {
        self.operate()?;
        self.rows.clone_from(&self.committed.rows);
        Ok(true)
    }
}
