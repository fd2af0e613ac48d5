//! Compares the README with the commands that `synodctl -h` lists, and checks that every command line in the manual parses.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use super::page::{docs, quotes};
use crate::Shell;

const README: &str = include_str!("../../../README.md");

/// A command as `-h` describes it.
struct Help {
    /// Such as `NAME FILE` or `[NODE...]`.
    arguments: String,
    /// Such as `--replicas COUNT`, without the options that all commands have.
    options: BTreeSet<String>,
    has_subcommands: bool,
}

#[tokio::test]
async fn the_readme_lists_exactly_the_commands_with_their_arguments_and_options() {
    let shell = Shell::new();
    let commands = all_commands(&shell).await.into_iter().filter(|(_, help)| !help.has_subcommands);
    let commands: BTreeMap<_, _> = commands
        .map(|(name, help)| (format!("{name} {}", help.arguments).trim().to_owned(), help.options))
        .collect();
    let listed =
        table_rows("| Command | Options |").map(|row| (code(row[0]).next().unwrap(), code(row[1]).collect()));
    assert_eq!(listed.collect::<BTreeMap<_, _>>(), commands);

    let global = BTreeSet::from_iter(table_rows("| Option | Variable |").flat_map(|row| code(row[0])));
    assert_eq!(global, entries(&shell.ok("-h").await, "Connection:").collect());
}

#[synod_slow::slow]
#[tokio::test]
async fn every_command_line_in_the_manual_parses() {
    let (shell, mut pages) =
        (Shell::new(), vec![docs().join("../README.md"), docs().join("../synod/ctl/README.md")]);
    add_pages(&docs(), &mut pages);
    let mut lines = BTreeMap::new();
    for page in &pages {
        for quote in quotes(&fs::read_to_string(page).unwrap()) {
            lines.extend(quote.text.split("synodctl ").skip(1).map(|rest| (harmless(rest), page)));
        }
    }
    assert!(lines.len() > 40, "{lines:#?}");
    let names = all_commands(&shell).await;
    // Prose may name a command without its arguments.
    for (line, page) in lines.iter().filter(|(line, _)| !names.contains_key(*line)) {
        let output = shell.command(line).stdin(Stdio::null()).output().await.unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(matches!(output.status.code(), Some(0 | 1)), "{}: synodctl {line}: {error}", page.display());
    }
}

/// The arguments at the start of this text. They name no node, so that nothing is dialled, and no file outside the working directory.
fn harmless(text: &str) -> String {
    let is_argument = |word: &&str| word.is_ascii() && !matches!(*word, "..." | "|" | ">" | "&&");
    let mut words = Vec::new();
    for word in text.split_whitespace().take_while(is_argument) {
        words.push(match word {
            _ if words.last().is_some_and(|it| it == "--nodes") => ",".to_owned(),
            "ID" => "1".to_owned(),
            "COMMAND" => "status".to_owned(),
            _ => word.replace('/', "_"),
        });
    }
    words.join(" ")
}

fn add_pages(directory: &Path, pages: &mut Vec<PathBuf>) {
    for path in directory.read_dir().unwrap().map(|it| it.unwrap().path()) {
        if path.is_dir() {
            add_pages(&path, pages);
        } else if path.extension().is_some_and(|it| it == "md") {
            pages.push(path);
        }
    }
}

/// By their names, such as `group create`. The program itself has the empty name.
async fn all_commands(shell: &Shell) -> BTreeMap<String, Help> {
    let (mut found, mut pending) = (BTreeMap::new(), vec![String::new()]);
    while let Some(name) = pending.pop() {
        let text = shell.ok(format!("{name} -h").trim()).await;
        let subcommands = Vec::from_iter(entries(&text, "Commands:").filter(|it| it != "help"));
        pending.extend(subcommands.iter().map(|it| format!("{name} {it}").trim().to_owned()));
        let help = Help {
            arguments: Vec::from_iter(entries(&text, "Arguments:")).join(" ").replace("]...", "...]"),
            options: entries(&text, "Options:").filter(|it| !it.ends_with("--help")).collect(),
            has_subcommands: !subcommands.is_empty(),
        };
        found.insert(name, help);
    }
    found
}

/// The first column below a heading of the help, without angle brackets.
fn entries(help: &str, heading: &str) -> impl Iterator<Item = String> {
    let lines = help.lines().skip_while(move |it| *it != heading).skip(1).take_while(|it| !it.is_empty());
    lines.map(|line| line.trim().split("  ").next().unwrap().replace(['<', '>'], ""))
}

/// The cells of all tables in the README whose header begins like this.
fn table_rows(header: &str) -> impl Iterator<Item = Vec<&'static str>> {
    let tables = README.split("\n\n").filter(move |it| it.starts_with(header));
    tables.flat_map(|table| table.lines().skip(2)).map(|row| row.split('|').skip(1).collect())
}

fn code(cell: &str) -> impl Iterator<Item = String> {
    cell.split('`').skip(1).step_by(2).map(str::to_owned)
}
