//! Secrets, CAs and certificates. Keys and secrets go only into new files of mode 0600, and are never printed.
//! On Windows, files inherit the access control list of their directory instead.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
#[cfg(unix)]
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::json;
use synod::{Authority, Credentials, Role};

use crate::connect::Options;
use crate::output::{self, Format, date};

const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;
/// A certificate is valid this long before it was issued, for hosts whose clock is behind.
const BACKDATING: Duration = Duration::from_secs(300);

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Create a shared secret. Whoever has it has every role.
    NewSecret {
        /// It must not exist.
        #[arg(value_parser = crate::stream::real_path())]
        file: PathBuf,
    },
    /// Create a CA.
    NewCa {
        /// Writes PREFIX.pem and PREFIX.key.
        #[arg(value_parser = crate::stream::real_path())]
        prefix: PathBuf,
    },
    /// Issue a certificate, from --secret-file or from --ca and --ca-key.
    Issue(Issue),
    /// Show the name, the role and the validity of a certificate. Fails if it isn't valid now.
    Show {
        /// The certificate.
        #[arg(value_parser = crate::stream::real_path())]
        file: PathBuf,
        #[command(flatten)]
        format: Format,
    },
}

#[derive(clap::Args)]
pub(crate) struct Issue {
    /// Writes PREFIX.pem, PREFIX.key, and the CAs to trust to PREFIX.ca.pem.
    #[arg(value_parser = crate::stream::real_path())]
    prefix: PathBuf,
    /// One of read-only, client, admin and peer.
    #[arg(long)]
    role: Role,
    /// Whom it is for. Sessions belong to this name.
    #[arg(long)]
    name: String,
    /// Host names or IP addresses, for HTTP clients that verify them. Separate them by commas, or repeat the option.
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',')]
    hosts: Vec<String>,
    /// How long it is valid.
    #[arg(long, default_value = "365days", value_name = "TIME", value_parser = humantime::parse_duration)]
    valid: Duration,
    /// The private key of --ca.
    #[arg(long, value_name = "FILE")]
    ca_key: Option<PathBuf>,
}

pub(crate) fn run(options: &Options, command: Command) -> Result<()> {
    match command {
        Command::NewSecret { file } => create(&[(file, PRIVATE, &format!("{}\n", Authority::new_secret()?))]),
        Command::NewCa { prefix } => {
            let ca = Authority::generate()?;
            create(&[
                (named(&prefix, ".key")?, PRIVATE, ca.key_pem()),
                (named(&prefix, ".pem")?, PUBLIC, ca.certificate_pem()),
            ])
        }
        Command::Issue(request) => issue(options, request),
        Command::Show { file, format } => show(&file, format),
    }
}

fn issue(options: &Options, Issue { prefix, role, name, hosts, valid, ca_key }: Issue) -> Result<()> {
    let ca = match (ca_key, options.ca(), options.secret_file()) {
        (Some(key), Some(cert), _) => Authority::from_pem_files(cert, key)?,
        (None, _, Some(secret)) => Authority::from_secret_file(secret)?,
        _ => bail!("issuing needs either --secret-file, or both --ca and --ca-key"),
    };
    ensure!(valid >= Duration::from_secs(1), "--valid must be at least 1s");
    let now = SystemTime::now();
    let end = now.checked_add(valid).context("--valid is too long")?;
    let issued = ca.issue(&name, role, &hosts, now.checked_sub(BACKDATING).unwrap_or(now)..end)?;
    create(&[
        (named(&prefix, ".key")?, PRIVATE, issued.key_pem()),
        (named(&prefix, ".pem")?, PUBLIC, issued.certificate_pem()),
        (named(&prefix, ".ca.pem")?, PUBLIC, ca.certificate_pem()),
    ])
}

fn show(file: &Path, format: Format) -> Result<()> {
    let ((credentials, valid), now) = (Credentials::from_pem_file(file)?, SystemTime::now());
    let (name, role) = (credentials.name().to_owned(), credentials.role().to_string());
    let (from, until) = (date(valid.start), date(valid.end));
    if format.json {
        output::json(&json!({ "name": name, "role": role, "valid_from": from, "expires": until }))?;
    } else {
        let rows = [("name", name), ("role", role), ("valid from", from), ("expires", until)];
        output::table(rows.map(|(key, value)| [key.to_owned(), value]))?;
    }
    ensure!(now <= valid.end, "the certificate has expired");
    ensure!(now >= valid.start, "the certificate isn't valid yet");
    Ok(())
}

fn named(prefix: &Path, suffix: &str) -> Result<PathBuf> {
    let is_named =
        prefix.file_name().is_some() && !prefix.to_string_lossy().ends_with(std::path::is_separator);
    ensure!(
        is_named,
        "{0} is a directory; add the start of the files' names, as in {1}",
        prefix.display(),
        prefix.join("name").display()
    );
    let mut name = prefix.as_os_str().to_owned();
    name.push(suffix);
    Ok(name.into())
}

/// Creates all of these files with their modes, or none.
#[cfg_attr(windows, allow(unused_variables, reason = "Windows has no modes"))]
fn create(files: &[(PathBuf, u32, &str)]) -> Result<()> {
    let mut created = Vec::new();
    let written = files.iter().try_for_each(|(path, mode, text)| {
        let mut options = File::options();
        #[cfg(unix)]
        options.mode(*mode);
        let mut file = match options.write(true).create_new(true).open(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                bail!("{} exists, and is never overwritten", path.display())
            }
            file => file.with_context(|| format!("creating {}", path.display()))?,
        };
        created.push(path);
        file.write_all(text.as_bytes())
            .and_then(|()| file.sync_all())
            .with_context(|| format!("writing {}", path.display()))
    });
    if let Err(error) = written {
        for path in created {
            fs::remove_file(path)
                .with_context(|| format!("{error:#}; and {} can't be removed", path.display()))?;
        }
        return Err(error);
    }
    created.iter().try_for_each(|path| output::line(&format!("wrote {}", path.display())))
}
