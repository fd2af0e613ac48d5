//! Makes ids and prints one per line.

use std::fmt::Display;
use std::io::Write;

use synod_idgen::codec::Crockford;
use synod_idgen::generator::Generator;
use synod_idgen::ksuid::Ksuid;
use synod_idgen::layout::{Id, Layout, Tsid};
use synod_idgen::node::NodeId;
use synod_idgen::random::SystemRandom;
use synod_idgen::ulid::UlidGenerator;
use synod_idgen::uuid::{TimeGenerator, TimeOptions, Uuid, V7Generator};
use synod_idgen::wall::System;

use clap::ValueEnum;

/// The versions of UUID that this command can make.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Version {
    V1,
    V3,
    V4,
    V5,
    V6,
    V7,
}

/// 64-bit ids, in decimal.
pub(crate) fn numbers<L: Layout>(node: u64, count: u64, out: &mut dyn Write) -> Result<(), String> {
    of_layout::<L, _>(node, count, out, Id::as_u64)
}

/// TSIDs, as text.
pub(crate) fn tsids(node: u64, count: u64, out: &mut dyn Write) -> Result<(), String> {
    of_layout::<Tsid, _>(node, count, out, |id| Crockford::encode_u64(id.as_u64()))
}

fn of_layout<L: Layout, T: Display>(
    node: u64,
    count: u64,
    out: &mut dyn Write,
    show: impl Fn(Id<L>) -> T,
) -> Result<(), String> {
    let node = NodeId::<L>::new(node).map_err(|error| error.to_string())?;
    let generator = Generator::with_clock(node, System).map_err(|error| error.to_string())?;
    lines(count, out, || generator.next().map(&show))
}

/// UUIDs. Versions 3 and 5 need a name.
pub(crate) fn uuids(
    version: Version,
    name: Option<&str>,
    count: u64,
    out: &mut dyn Write,
) -> Result<(), String> {
    match (name, version) {
        (Some(name), Version::V3 | Version::V5) => {
            write(out, format_args!("{}\n", of_name(name, version)?)).map(drop)
        }
        (None, Version::V3 | Version::V5) => Err("versions 3 and 5 need a --name".to_owned()),
        (Some(_), _) => Err("only versions 3 and 5 have a --name".to_owned()),
        (None, Version::V7) => {
            let generator = V7Generator::new();
            lines(count, out, || generator.try_next())
        }
        (None, Version::V1 | Version::V6) => {
            let generator = TimeGenerator::new(System, &SystemRandom, TimeOptions::default())
                .map_err(|error| error.to_string())?;
            lines(count, out, || match version {
                Version::V1 => generator.try_next_v1(),
                _ => generator.try_next_v6(),
            })
        }
        (None, Version::V4) => lines(count, out, || Uuid::v4(&SystemRandom)),
    }
}

#[cfg(feature = "name-based")]
fn of_name(name: &str, version: Version) -> Result<Uuid, String> {
    Ok(match version {
        Version::V3 => Uuid::v3(Uuid::NAMESPACE_URL, name.as_bytes()),
        _ => Uuid::v5(Uuid::NAMESPACE_URL, name.as_bytes()),
    })
}

#[cfg(not(feature = "name-based"))]
fn of_name(_: &str, _: Version) -> Result<Uuid, String> {
    Err("versions 3 and 5 need a feature: cargo run with --features name-based".to_owned())
}

/// ULIDs in ascending order.
pub(crate) fn ulids(count: u64, out: &mut dyn Write) -> Result<(), String> {
    let generator = UlidGenerator::new();
    lines(count, out, || generator.try_next())
}

/// KSUIDs.
pub(crate) fn ksuids(count: u64, out: &mut dyn Write) -> Result<(), String> {
    lines(count, out, || Ksuid::generate(&System, &SystemRandom))
}

/// Prints each id as soon as it is made. Stops when nobody reads any more.
fn lines<T: Display, E: Display>(
    count: u64,
    out: &mut dyn Write,
    mut next: impl FnMut() -> Result<T, E>,
) -> Result<(), String> {
    for _ in 0..count {
        let id = next().map_err(|error| error.to_string())?;
        if !write(out, format_args!("{id}\n"))? {
            break;
        }
    }
    Ok(())
}

/// Writes text. Returns whether somebody still reads the output.
pub(crate) fn write(out: &mut dyn Write, text: std::fmt::Arguments<'_>) -> Result<bool, String> {
    match out.write_fmt(text) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(format!("can't write: {error}")),
    }
}
