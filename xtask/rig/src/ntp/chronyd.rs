//! Runs chronyd with its own configuration and reference clock.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use synod_kit::Process;

/// Where to find it, in addition to `PATH`.
const PLACES: [&str; 3] = ["/usr/sbin/chronyd", "/usr/local/sbin/chronyd", "/sbin/chronyd"];
const MISSING: &str = "chronyd is not installed, and without it nothing is checked here: \
                       install the package chrony (Debian: apt-get install chrony)";
const SOCKET: &str = "reference.sock";
/// The interval of the reference clock.
const SAMPLE_EVERY: Duration = Duration::from_millis(20);

/// A running server. It stops when this is dropped.
pub(super) struct Chronyd {
    _process: Process,
    pub(super) address: SocketAddr,
    folder: tempfile::TempDir,
}

impl Chronyd {
    /// The installed version, or an error if there is none.
    pub(super) fn version() -> Result<()> {
        let output = Command::new(program()?).arg("--version").output().context(MISSING)?;
        print!("ntp: {}", String::from_utf8_lossy(&output.stdout));
        Ok(())
    }

    /// Serves the time of this computer on a free port of the loopback interface.
    pub(super) fn start() -> Result<Self> {
        let folder = tempfile::tempdir().context("a folder for chronyd")?;
        let port = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
        let at = |name: &str| folder.path().join(name).display().to_string();
        let configuration = format!(
            "port {port}\nbindaddress 127.0.0.1\nallow 127.0.0.1\ncmdport 0\nbindcmdaddress /\npidfile {}\n\
             local stratum 10\nmaxslewrate 100000\ncorrtimeratio 1\n\
             refclock SOCK {} poll 0 dpoll -4 filter 4 refid TEST trust\n",
            at("pid"),
            at(SOCKET),
        );
        std::fs::write(at("chrony.conf"), configuration)?;
        let mut command = Command::new(program()?);
        // -x: do not change the system clock; -d: stay in the foreground and log to stderr; -U: root is not needed.
        command.args(["-x", "-d", "-U", "-f", &at("chrony.conf")]);
        if rustix::process::geteuid().is_root() {
            command.args(["-u", "root"]);
        }
        let process = Process::start(&mut command, &folder.path().join("log"))?;
        Ok(Self { _process: process, address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)), folder })
    }

    /// Runs a reference clock that is `ahead_ns` ahead of the system clock, until the result is dropped. The server then serves that time.
    pub(super) fn shift(&self, ahead_ns: i64) -> Result<Sender<()>> {
        let (path, reference) = (self.folder.path().join(SOCKET), UnixDatagram::unbound()?);
        let (guard, dropped) = channel();
        std::thread::spawn(move || {
            let mut pause = Duration::ZERO;
            while dropped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                // This fails if chronyd has not created its socket yet or has stopped.
                let sent = sample(ahead_ns).is_some_and(|bytes| reference.send_to(&bytes, &path).is_ok());
                pause = if sent { SAMPLE_EVERY } else { SAMPLE_EVERY * 5 };
            }
        });
        Ok(guard)
    }
}

fn program() -> Result<PathBuf> {
    let in_path = xtask::tools::installed("chronyd", "chrony").ok();
    in_path.into_iter().chain(PLACES.map(PathBuf::from)).find(|it| it.is_file()).context(MISSING)
}

/// One message of a SOCK reference clock (chrony's `refclock_sock.c`): a `timeval` of the system clock, the offset
/// of the correct time in seconds, pulse, leap, padding, and a magic number.
fn sample(ahead_ns: i64) -> Option<Vec<u8>> {
    let now = SystemTime::UNIX_EPOCH.elapsed().ok()?;
    let mut bytes = Vec::with_capacity(40);
    bytes.extend(i64::try_from(now.as_secs()).ok()?.to_ne_bytes());
    bytes.extend(i64::from(now.subsec_micros()).to_ne_bytes());
    let size = Duration::from_nanos(ahead_ns.unsigned_abs()).as_secs_f64();
    bytes.extend((if ahead_ns < 0 { -size } else { size }).to_ne_bytes());
    bytes.extend([0; 12]);
    bytes.extend(0x534f_434b_u32.to_ne_bytes());
    Some(bytes)
}
