//! The file that the lock protects, behind a gate. Processes send lines to it over TCP.

use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use synod::lease::fence::Gate;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// A line that somebody wanted to write.
#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) token: u64,
    pub(super) worker: String,
    pub(super) is_written: bool,
}

pub(super) struct File {
    pub(super) address: SocketAddr,
    state: Arc<Mutex<State>>,
}

struct State {
    /// `None` if it's open to anybody.
    gate: Option<Gate>,
    lines: Vec<Line>,
    out: std::fs::File,
}

impl File {
    pub(super) async fn serve(path: &Path, fence: bool) -> anyhow::Result<Self> {
        let (gate, out) = (fence.then(Gate::default), std::fs::File::create(path)?);
        let state = Arc::new(Mutex::new(State { gate, lines: Vec::new(), out }));
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let shared = Arc::clone(&state);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(receive(stream, Arc::clone(&shared)));
            }
        });
        Ok(Self { address, state })
    }

    /// All lines, in the order in which they arrived.
    pub(super) fn lines(&self) -> Vec<Line> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).lines.clone()
    }
}

/// Ends if a process is killed, and that's no error.
async fn receive(stream: TcpStream, state: Arc<Mutex<State>>) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    while stream.read_line(&mut line).await? > 0 {
        let is_written = state.lock().unwrap_or_else(PoisonError::into_inner).write(line.trim_end())?;
        stream.write_all(if is_written { b"written\n" } else { b"too late\n" }).await?;
        line.clear();
    }
    Ok(())
}

impl State {
    /// The token comes first, then the name.
    fn write(&mut self, line: &str) -> std::io::Result<bool> {
        let (token, worker) = line.split_once(' ').unwrap_or_default();
        let token = token.parse().map_err(std::io::Error::other)?;
        let is_written = self.gate.as_mut().is_none_or(|gate| gate.admit(token).is_ok());
        if is_written {
            writeln!(self.out, "{line}")?;
        }
        self.lines.push(Line { token, worker: worker.to_owned(), is_written });
        Ok(is_written)
    }
}
