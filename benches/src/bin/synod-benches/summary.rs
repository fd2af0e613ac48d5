//! Answers "which is faster, and by how much?" with the headline figures of a run.

use anyhow::Result;
use synod_benches::figure::{Figure, grouped};
use synod_benches::table::{markdown, short};

use crate::baseline;
use crate::selection::{Column, Table, tables};

pub(crate) struct Summary {
    /// The cells of each table, starting with its header.
    pub(crate) tables: Vec<Vec<Vec<String>>>,
    /// The comparisons of each column in which Synod has a competitor.
    pub(crate) verdicts: Vec<String>,
}

impl Summary {
    /// Leaves out what the run hasn't measured. If that is every headline figure, the run's first metric
    /// takes their place.
    pub(crate) fn new(selection: &str, name: &str, figures: &[Figure]) -> Result<Self> {
        let mut all = tables(selection, name, figures)?;
        for Table { rows, columns } in &mut all {
            columns.retain(|column| rows.iter().any(|row| column.figure(row).is_some()));
        }
        all.retain(|table| !table.columns.is_empty());
        if all.is_empty() {
            all.extend(first_metric(figures));
        }
        let verdicts =
            all.iter().flat_map(|table| table.columns.iter().flat_map(|it| verdicts(&table.rows, it)));
        Ok(Self { tables: all.iter().map(cells).collect(), verdicts: verdicts.collect() })
    }

    pub(crate) fn text(&self) -> String {
        let tables = self.tables.iter().map(|cells| markdown(cells) + "\n");
        tables.chain(self.verdicts.iter().map(|it| format!("{it}\n"))).collect()
    }
}

fn first_metric(figures: &[Figure]) -> Option<Table<'_>> {
    let (first, figures) = grouped(figures, |it| (it.title(), it.column())).into_iter().next()?;
    let rows = grouped(figures.iter().copied(), |it| &it.implementation);
    let rows = rows.into_iter().map(|(it, _)| it.implementation.as_str()).collect();
    let heading = format!("{}, {}", first.title(), first.metric);
    let column = Column { heading, has_chart: false, is_on_page: false, figures, waivers: Vec::new() };
    Some(Table { rows, columns: vec![column] })
}

/// The cells of a table, and a last column with what each row gives up, if any does.
fn cells(table: &Table<'_>) -> Vec<Vec<String>> {
    let mut all = vec![[table.header(), vec!["gives up".to_owned()]].concat()];
    for row in &table.rows {
        let last = table.columns.iter().rfind(|column| column.figure(row).is_some());
        let given_up = last.map_or_default(|column| column.given_up(row).join(", "));
        all.extend(table.cells(row).map(|cells| [cells, vec![given_up]].concat()));
    }
    if all.iter().skip(1).all(|row| row.last().is_some_and(String::is_empty)) {
        all.iter_mut().for_each(|row| drop(row.pop()));
    }
    all
}

/// A row's figure in one column.
#[derive(PartialEq)]
struct Contender<'a> {
    figure: &'a Figure,
    given_up: Vec<&'a str>,
}

impl<'a> Contender<'a> {
    fn cost(&self) -> f64 {
        if self.figure.is_rate() { self.figure.value.recip() } else { self.figure.value }
    }

    /// What it gives up and the other doesn't.
    fn lacks(&self, other: &Self) -> Vec<&'a str> {
        self.given_up.iter().copied().filter(|it| !other.given_up.contains(it)).collect()
    }
}

/// Among competitors that give up the same, the best one meets our first row with the closest guarantees that are no weaker.
/// Then the best of all meets our first row, which is what most users run. A bare limit counts only if there is no competitor.
fn verdicts(rows: &[&str], column: &Column<'_>) -> Vec<String> {
    let measured = rows.iter().filter_map(|row| {
        let figure = column.figure(row).filter(|it| it.value.is_normal())?;
        Some(Contender { figure, given_up: column.given_up(row) })
    });
    let (ours, mut others): (Vec<_>, Vec<_>) = measured.partition(|it| it.figure.is_ours());
    if others.iter().any(|it| !it.figure.is_limit()) {
        others.retain(|it| !it.figure.is_limit());
    }
    others.sort_by(|a, b| a.cost().total_cmp(&b.cost()));
    let mut pairs: Vec<(&Contender<'_>, &Contender<'_>)> = Vec::new();
    for other in &others {
        if pairs.iter().all(|(_, better)| better.given_up != other.given_up) {
            let no_weaker = ours.iter().filter(|it| it.lacks(other).is_empty());
            pairs.extend(no_weaker.min_by_key(|it| other.lacks(it).len()).map(|ours| (ours, other)));
        }
    }
    pairs.sort_by_key(|(_, other)| other.given_up.len());
    pairs.extend(ours.first().zip(others.first()).filter(|pair| !pairs.contains(pair)));
    pairs.iter().map(|(ours, other)| format!("{}: {}", column.heading, verdict(ours, other))).collect()
}

fn verdict(ours: &Contender<'_>, other: &Contender<'_>) -> String {
    let ratio = other.cost() / ours.cost();
    let factor = short(ratio.max(ratio.recip()));
    let is_speed = ours.figure.is_rate() || ["ns", "us", "ms", "s"].contains(&ours.figure.unit.as_str());
    let result = match (baseline::verdict(other.figure, ours.figure), is_speed, ratio > 1.0) {
        ("same" | "noise", ..) => "is within the noise of".to_owned(),
        (_, true, true) => format!("is {factor}× faster than"),
        (_, true, false) => format!("is {factor}× slower than"),
        (_, false, true) => format!("needs {factor}× less than"),
        (_, false, false) => format!("needs {factor}× more than"),
    };
    let clause = |start: &str, given_up: Vec<&str>| match given_up.is_empty() {
        true => String::new(),
        false => format!("{start} {}", given_up.join(" and ")),
    };
    let shared = ours.given_up.iter().copied().filter(|it| other.given_up.contains(it)).collect();
    format!(
        "{} {result} {}{}{}{}.",
        label(ours.figure),
        label(other.figure),
        clause(", which gives up", other.lacks(ours)),
        clause(", but gives up", ours.lacks(other)),
        clause(". Both give up", shared),
    )
}

/// Puts the variant of an implementation in parentheses, so that it reads well in a sentence.
fn label(figure: &Figure) -> String {
    let name = &figure.implementation;
    name.split_once(", ").map_or_else(|| name.clone(), |(name, variant)| format!("{name} ({variant})"))
}
