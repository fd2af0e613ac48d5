//! Reads the command line, the `ETCD_` variables and the configuration file as etcd does, and turns them into arguments for clap.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::ffi::OsString;

use anyhow::{Context as _, bail};
use clap::{Arg, Command};
use clap_lex::OsStrExt as _;

use crate::config_file;
use crate::unused::{self, Unused};

/// The flags that etcd lacks. They also apply next to a configuration file, so that the file can stay as it is.
const OWN: [&str; 6] =
    ["allow-anonymous", "clock-offset", "help", "max-connections", "max-watchers", "version"];

/// Values by the names of their flags.
type Settings = BTreeMap<String, OsString>;

#[derive(Default)]
pub(crate) struct Arguments {
    pub(crate) for_clap: Vec<OsString>,
    /// What was ignored. It is logged later, because the flags configure the log.
    pub(crate) notes: Vec<String>,
}

enum Flag<'a> {
    Honoured(&'a Arg),
    Unused { is_switch: bool, treatment: &'static Unused },
}

impl Arguments {
    /// `command` must be built.
    pub(crate) fn gather(command: &Command, words: impl Iterator<Item = OsString>) -> anyhow::Result<Self> {
        let mut this = Self::default();
        let mut settings = this.variables(command);
        settings.extend(command_line(command, words)?);
        if let Some(path) = settings.remove("config-file").filter(|it| !it.is_empty()) {
            let replaced = settings.keys().filter(|it| !OWN.contains(&it.as_str()));
            this.notes.extend(
                replaced.map(|name| format!("--{name} is ignored because of --config-file, as in etcd")),
            );
            settings.retain(|name, _| OWN.contains(&name.as_str()));
            let keys = config_file::read(path.as_ref())
                .with_context(|| format!("cannot use {}", path.to_string_lossy()))?;
            settings = keys
                .into_iter()
                .filter(|(name, _)| is_setting(name))
                .map(|(name, value)| (name, value.into()))
                .chain(settings)
                .collect();
        }
        for (name, value) in settings.into_iter().filter(|(_, value)| !value.is_empty()) {
            this.add(command, &name, value)?;
        }
        Ok(this)
    }

    /// Unknown variables are no error, because container images and Kubernetes set many.
    fn variables(&mut self, command: &Command) -> Settings {
        let (mut settings, mut unknown) = (Settings::new(), Vec::new());
        for (variable, value) in std::env::vars_os().filter(|(_, value)| !value.is_empty()) {
            let Some(rest) = variable.to_str().and_then(|it| it.strip_prefix("ETCD_")) else { continue };
            let name = rest.to_ascii_lowercase().replace('_', "-");
            match Flag::find(command, &name).filter(|_| is_setting(&name)) {
                Some(flag) => settings.extend([(flag.main_name(&name), value)]),
                None => unknown.push(format!("ETCD_{rest}")),
            }
        }
        self.notes.extend(
            (!unknown.is_empty()).then(|| format!("ignoring unknown variables: {}", unknown.join(", "))),
        );
        settings
    }

    fn add(&mut self, command: &Command, name: &str, mut value: OsString) -> anyhow::Result<()> {
        let Some(flag) = Flag::find(command, name) else {
            self.notes.push(format!("ignoring the unknown key {name:?} in the configuration file"));
            return Ok(());
        };
        if let Some(plain) = value.to_str().and_then(|it| flag.plain(it)) {
            value = plain.into();
        }
        match flag {
            Flag::Unused { treatment, .. } => {
                self.notes.extend(treatment.judge(name, &value.to_string_lossy())?);
            }
            Flag::Honoured(arg) if arg.get_action().takes_values() => {
                self.for_clap.push(OsString::from_iter([format!("--{name}=").into(), value]));
            }
            Flag::Honoured(_) if value == "true" => self.for_clap.push(format!("--{name}").into()),
            Flag::Honoured(_) if value == "false" => {}
            Flag::Honoured(_) => bail!("--{name} must be true or false"),
        }
        Ok(())
    }
}

fn is_setting(name: &str) -> bool {
    !["version", "help", "h"].contains(&name)
}

/// Follows Go's package `flag`: a name has one or two dashes, a switch takes a value only after `=`, and the last repetition counts.
fn command_line(command: &Command, mut words: impl Iterator<Item = OsString>) -> anyhow::Result<Settings> {
    let mut settings = Settings::new();
    while let Some(word) = words.find(|it| it != "--") {
        let (spelling, value) =
            word.split_once("=").map_or((&*word, None), |(name, value)| (name, Some(value)));
        let spelling = spelling.to_string_lossy();
        let name = spelling.strip_prefix("--").or(spelling.strip_prefix('-')).unwrap_or_default();
        let flag = Flag::find(command, name)
            .with_context(|| format!("unexpected argument '{spelling}'; see --help"))?;
        let mut value = match value {
            Some(value) => value.to_owned(),
            None if flag.is_switch() => "true".into(),
            None => words.next().with_context(|| format!("{spelling} needs a value"))?,
        };
        // Release 2078c7b4 adds up the repetitions of these lists.
        let is_additive = ["listen-client-urls", "advertise-client-urls", "initial-cluster"].contains(&name);
        if let Some(earlier) = settings.remove(name).filter(|it| is_additive && *it != value) {
            value = OsString::from_iter([earlier, ",".into(), value]);
        }
        settings.insert(flag.main_name(name), value);
    }
    Ok(settings)
}

impl<'a> Flag<'a> {
    fn find(command: &'a Command, name: &str) -> Option<Self> {
        let is_meant = |arg: &&Arg| {
            arg.get_long_and_visible_aliases().is_some_and(|it| it.contains(&name))
                || arg.get_short().is_some_and(|it| name.parse() == Ok(it))
        };
        let unused = unused::all()
            .find(|it| it.0 == name)
            .map(|(_, is_switch, treatment)| Self::Unused { is_switch, treatment });
        command.get_arguments().find(is_meant).map(Self::Honoured).or(unused)
    }

    fn main_name(&self, given: &str) -> String {
        match self {
            Self::Honoured(arg) => arg.get_long().unwrap_or(given).to_owned(),
            Self::Unused { .. } => given.to_owned(),
        }
    }

    fn is_switch(&self) -> bool {
        match self {
            Self::Honoured(arg) => arg.get_num_args().is_some_and(|it| it.min_values() == 0),
            Self::Unused { is_switch, .. } => *is_switch,
        }
    }

    /// The spelling of a value that clap reads, if it may differ.
    fn plain(&self, text: &str) -> Option<String> {
        match self {
            _ if self.is_switch() => match text.to_ascii_lowercase().as_str() {
                "1" | "t" | "true" | "y" | "yes" | "on" => Some("true".to_owned()),
                "0" | "f" | "false" | "n" | "no" | "off" => Some("false".to_owned()),
                _ => None,
            },
            Self::Honoured(arg) if arg.get_value_delimiter().is_some() => {
                Some(Vec::from_iter(text.split(',').map(str::trim).filter(|it| !it.is_empty())).join(","))
            }
            Self::Honoured(arg) => {
                let integers =
                    [TypeId::of::<u32>(), TypeId::of::<u64>(), TypeId::of::<i64>(), TypeId::of::<usize>()];
                integers.iter().any(|it| arg.get_value_parser().type_id() == *it).then(|| integer(text))?
            }
            Self::Unused { .. } => None,
        }
    }
}

/// Reads Go's prefixes and underscores, and the floats that Helm writes for large integers.
/// A leading zero doesn't mean octal, because it doesn't in release 2078c7b4.
fn integer(text: &str) -> Option<String> {
    let text = text.replace('_', "").to_ascii_lowercase();
    let prefixed = [("0x", 16), ("0o", 8), ("0b", 2)]
        .into_iter()
        .find_map(|(prefix, radix)| Some((text.strip_prefix(prefix)?, radix)));
    let (digits, radix) = prefixed.unwrap_or((&text, 10));
    let whole = u64::from_str_radix(digits, radix).map(|it| it.min(i64::MAX.unsigned_abs()).to_string());
    whole.or_else(|_| text.parse().map(|it: f64| it.to_string())).ok()
}
