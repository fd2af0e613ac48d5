//! The arguments of commands.

use super::problem::Problem;

/// The sender and the receiver.
pub(super) type Link = (u64, u64);

/// The most nodes in a cluster.
pub(super) const MOST_NODES: u64 = 64;
/// The longest time for one command, in milliseconds.
pub(super) const LONGEST_MS: u64 = 1_000_000;

pub(super) fn number<T: std::str::FromStr>(word: &str) -> Result<T, Problem> {
    word.parse().map_err(|_| Problem::Number(word.to_owned()))
}

/// `1,2,4`.
pub(super) fn numbers(word: &str) -> Result<Vec<u64>, Problem> {
    word.split(',').map(number).collect()
}

pub(super) fn up_to(most: u64, word: &str) -> Result<u64, Problem> {
    let found = number(word)?;
    if found > most { Err(Problem::Number(word.to_owned())) } else { Ok(found) }
}

pub(super) fn parse_link(word: &str) -> Result<Link, Problem> {
    let (from, to) = word.split_once("->").ok_or_else(|| Problem::Link(word.to_owned()))?;
    Ok((number(from)?, number(to)?))
}
