//! One Patroni with its PostgreSQL.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use serde_json::json;
use synod_etcd_check::tools;
use synod_kit::{Process, output};

/// That of the leader key. Patroni permits no less.
pub(super) const TTL_SECONDS: u64 = 20;

/// Dropping it kills Patroni and PostgreSQL at once, as a power failure would.
pub(super) struct Member {
    pub(super) name: &'static str,
    address: SocketAddr,
    psql: PathBuf,
    _process: Process,
}

impl Member {
    /// `store` has the client URLs. This doesn't wait until PostgreSQL runs.
    pub(super) fn start(directory: &Path, name: &'static str, store: &[String]) -> Result<Self> {
        let ((patroni, programs), [address, api]) = (install()?, synod_kit::ports::reserve_many()?);
        let config = json!({
            "scope": "check",
            "name": name,
            "restapi": { "listen": api.to_string(), "connect_address": api.to_string() },
            "etcd3": { "hosts": Vec::from_iter(store.iter().map(|url| url.trim_start_matches("http://"))) },
            "bootstrap": {
                "dcs": { "ttl": TTL_SECONDS, "loop_wait": 2, "retry_timeout": 9 },
                "initdb": ["no-sync"],
            },
            "postgresql": {
                "listen": address.to_string(),
                "connect_address": address.to_string(),
                "bin_dir": programs,
                "data_dir": directory.join(name),
                "pgpass": directory.join(format!("{name}.pgpass")),
                "authentication": { "superuser": { "username": "postgres" }, "replication": { "username": "replicator" } },
                "pg_hba": ["host all all 127.0.0.0/8 trust", "host replication all 127.0.0.0/8 trust"],
                "basebackup": { "checkpoint": "fast" },
                "parameters": { "unix_socket_directories": "", "fsync": "off", "shared_buffers": "16MB" },
            },
            "watchdog": { "mode": "off" },
        });
        // JSON is valid YAML.
        let file = directory.join(format!("{name}.yml"));
        fs::write(&file, config.to_string())?;
        let mut command = Command::new("/usr/bin/unshare");
        // PostgreSQL refuses to run as root. A user namespace gives it another name for the same user, so it can still read its programs.
        command.args(["--map-user=daemon", "--map-group=daemon", "--pid", "--mount-proc", "--kill-child"]);
        command.arg(patroni).arg(file).env_clear().env("PATH", "/usr/bin:/bin");
        let process = Process::start(&mut command, &directory.join(format!("{name}.log")))?;
        Ok(Self { name, address, psql: programs.join("psql"), _process: process })
    }

    pub(super) fn is_primary(&self) -> Result<bool> {
        Ok(self.sql("SELECT pg_is_in_recovery()")? == "f")
    }

    /// Sorted, and separated by spaces.
    pub(super) fn rows(&self) -> Result<String> {
        self.sql("SELECT string_agg(writer, ' ' ORDER BY writer) FROM rows")
    }

    pub(super) fn sql(&self, statement: &str) -> Result<String> {
        let mut psql = Command::new(&self.psql);
        psql.env_clear().arg(format!("postgresql://postgres@{}/postgres?connect_timeout=10", self.address));
        Ok(output(psql.args(["--no-psqlrc", "--tuples-only", "--command", statement]))?.trim().to_owned())
    }
}

/// Returns Patroni, and the directory with PostgreSQL's programs.
pub(super) fn install() -> Result<(PathBuf, PathBuf)> {
    let patroni = tools::pypi("patroni", &["patroni[etcd3,psycopg2-binary]==4.1.5"])?;
    Ok((patroni.join("bin/patroni"), tools::conda("postgresql", &["postgresql=18"])?.join("bin")))
}
