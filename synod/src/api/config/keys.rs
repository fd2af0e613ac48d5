//! The names of the settings, and suggestions for names that are almost right.

use super::value::Invalid;

pub(super) const SECTIONS: [&str; 5] = ["tls", "limits", "disk", "groups", "leader"];

pub(super) const KEYS: [&str; 38] = [
    "data",
    "listen",
    "advertise",
    "bootstrap",
    "http",
    "protocol",
    "election_timeout",
    "heartbeat_interval",
    "votes",
    "join_only",
    "cluster_name",
    "max_lock_ttl",
    "allow_plaintext",
    "tls.secret_file",
    "tls.cert",
    "tls.key",
    "tls.ca",
    "tls.mode",
    "limits.connections",
    "limits.handshakes",
    "limits.watchers",
    "limits.queued_bytes",
    "limits.request_bytes",
    "disk.reserve_bytes",
    "disk.scrub_rate",
    "disk.scrub_interval",
    "groups.zone",
    "groups.max_replicas",
    "groups.threads",
    "groups.snapshot_threads",
    "groups.max_bytes_in_flight",
    "groups.max_log_bytes",
    "groups.max_moves",
    "groups.replace_after",
    "groups.use_node_protocol",
    "leader.priority",
    "leader.nodes",
    "leader.zones",
];

/// An error doesn't quote an unknown key that is longer than this, because it may be a misplaced secret.
const MAX_NAME: usize = 24;

/// What an environment variable means to us.
pub(super) enum Variable {
    Known(&'static str),
    /// Close to a known name. Holds the error message.
    Misspelt(String),
    Foreign,
}

impl Variable {
    pub(super) fn named(name: &str) -> Self {
        let Some(rest) = name.strip_prefix("SYNOD_") else { return Self::Foreign };
        if let Some(key) = KEYS.into_iter().find(|key| variable(key) == name) {
            return Self::Known(key);
        }
        // Ignore the variables that Kubernetes sets for a Service named `synod` or `synod-http`, such as `SYNOD_SERVICE_HOST`.
        if rest.split('_').any(|word| word == "PORT" || word == "SERVICE") {
            return Self::Foreign;
        }
        // Don't suggest a key for a name that lacks the section and also has a typo: such short names are close to many unrelated words.
        let is_meant = |key: &&str| {
            !key.contains('.') || strsim::osa_distance(&rest.to_ascii_lowercase(), split(key).1) != 1
        };
        // Match later keys only with up to two typos. Programs may have used `SYNOD_LEADER` or `SYNOD_JOIN` before those existed.
        let is_candidate = |key: &&str| {
            let is_later = split(key).0 == "leader"
                || matches!(
                    split(key).1,
                    "join_only" | "cluster_name" | "max_lock_ttl" | "use_node_protocol"
                );
            !is_later || strsim::osa_distance(&name.to_ascii_uppercase(), &variable(key)) <= 2
        };
        match closest(rest, KEYS.into_iter().filter(is_candidate)).filter(is_meant) {
            Some(key) => Self::Misspelt(format!("unknown variable; did you mean {}?", variable(key))),
            // Refuse every unknown `SYNOD_TLS` variable, because ignoring one could leave the node without TLS.
            None if rest.split('_').next() == Some("TLS") => Self::Misspelt(
                "unknown variable; set SYNOD_TLS_SECRET_FILE, or SYNOD_TLS_CERT, SYNOD_TLS_KEY and SYNOD_TLS_CA".to_owned(),
            ),
            None => Self::Foreign,
        }
    }
}

/// The key or section with this name. `section` is empty at the top level.
pub(super) fn find(section: &str, name: &str) -> Result<&'static str, Invalid> {
    let all = || KEYS.into_iter().chain(SECTIONS);
    let full = if section.is_empty() { name.to_owned() } else { format!("{section}.{name}") };
    if let Some(key) = all().find(|key| *key == full) {
        return Ok(key);
    }
    let siblings = || all().filter(|key| split(key).0 == section);
    let hint = match closest(name, siblings()).or_else(|| closest(name, all())).map(split) {
        Some((own, key)) if own == section => format!("did you mean `{key}`?"),
        Some(("", key)) => format!("did you mean `{key}`, above the first section?"),
        Some((other, key)) => format!("did you mean `{key}` in [{other}]?"),
        None => {
            format!("expected one of {}", siblings().map(|key| split(key).1).collect::<Vec<_>>().join(", "))
        }
    };
    let is_word =
        name.len() <= MAX_NAME && name.bytes().all(|it| it.is_ascii_alphabetic() || b"_-".contains(&it));
    Err(Invalid::UnknownKey(if is_word {
        format!("unknown key `{full}`; {hint}")
    } else {
        format!("unknown key; {hint}")
    }))
}

/// The section and the name in it.
pub(super) fn split(key: &str) -> (&str, &str) {
    key.split_once('.').unwrap_or(("", key))
}

fn variable(key: &str) -> String {
    format!("SYNOD_{}", key.replace('.', "_").to_ascii_uppercase())
}

/// Finds typos, a missing section, and a word too many or too few, as in `data_dir` and `secret`.
fn closest(name: &str, keys: impl Iterator<Item = &'static str>) -> Option<&'static str> {
    if name.len() > 2 * MAX_NAME {
        return None;
    }
    let name = name.to_ascii_lowercase().replace(['-', '.'], "_");
    let length = name.chars().count();
    let extends =
        |long: &str, short: &str| long.strip_prefix(short).is_some_and(|rest| rest.starts_with('_'));
    let distance = |known: &str| {
        let (typos, is_related) = ((known.len() / 3).min(2), extends(&name, known) || extends(known, &name));
        // The distance is at least the difference of the lengths, which is cheaper to compute.
        if !is_related && length.abs_diff(known.len()) > typos {
            return None;
        }
        Some(strsim::osa_distance(&name, known)).filter(|distance| is_related || *distance <= typos)
    };
    let score = |key: &str| distance(&key.replace('.', "_")).into_iter().chain(distance(split(key).1)).min();
    keys.filter_map(|key| Some((score(key)?, key))).min_by_key(|(score, _)| *score).map(|(_, key)| key)
}
