//! Picks the headline figures of a benchmark, as `benches/page.txt` lists them.

use anyhow::{Result, bail, ensure};
use synod_benches::figure::Figure;
use synod_benches::table::short;

pub(crate) const HEADLINES: &str = include_str!("../../../page.txt");

/// A table of headline figures. A run may lack some of its rows and columns.
pub(crate) struct Table<'a> {
    /// Implementations, whose version may be left out, or ratios.
    pub(crate) rows: Vec<&'a str>,
    pub(crate) columns: Vec<Column<'a>>,
}

pub(crate) struct Column<'a> {
    pub(crate) heading: String,
    pub(crate) has_chart: bool,
    pub(crate) is_on_page: bool,
    /// Those of all implementations, even if they have no row.
    pub(crate) figures: Vec<&'a Figure>,
    /// A row, and a guarantee or a feature that it gives up.
    pub(crate) waivers: Vec<(&'a str, &'a str)>,
}

/// The tables of the benchmark `name`.
pub(crate) fn tables<'a>(selection: &'a str, name: &str, figures: &'a [Figure]) -> Result<Vec<Table<'a>>> {
    let blocks = selection.split("\n\n").filter_map(|it| it.strip_prefix(name)?.strip_prefix(" | "));
    blocks.map(|lines| Table::new(lines, figures)).collect()
}

impl<'a> Table<'a> {
    fn new(lines: &'a str, all: &'a [Figure]) -> Result<Self> {
        let rows = Vec::from_iter(lines.lines().take(1).flat_map(|line| line.split(" | ")));
        let (mut columns, mut waivers) = (Vec::new(), Vec::new());
        for line in lines.lines().skip(1) {
            if let Some((guarantee, named)) = line.strip_prefix("- ").and_then(|it| it.split_once(" | ")) {
                for row in named.split(" | ") {
                    ensure!(rows.contains(&row), "{row} is no row of this table: {line}");
                    waivers.push((row, guarantee));
                }
                continue;
            }
            let fields = Vec::from_iter(line.split(" | "));
            let [heading, bench, metric, conditions @ ..] = fields.as_slice() else {
                bail!("too short: {line}")
            };
            let (varied, values) = conditions.first().and_then(|it| it.split_once('=')).unwrap_or_default();
            for value in values.split(',') {
                let fixed = conditions.iter().skip(1).filter_map(|it| it.split_once('='));
                let mut figures =
                    Vec::from_iter(all.iter().filter(|it| it.bench == *bench && it.metric == *metric));
                for (name, value) in fixed.chain([(varied, value)]).filter(|(name, _)| !name.is_empty()) {
                    figures.retain(|it| it.parameters.get(name).is_some_and(|it| it.to_string() == value));
                }
                columns.push(Column {
                    heading: heading.trim_start_matches(['*', '+']).replace("{}", value),
                    has_chart: heading.starts_with('*'),
                    is_on_page: !heading.starts_with('+'),
                    figures,
                    waivers: waivers.clone(),
                });
            }
        }
        Ok(Self { rows, columns })
    }

    pub(crate) fn header(&self) -> Vec<String> {
        [String::new()].into_iter().chain(self.columns.iter().map(Column::title)).collect()
    }

    /// The label and the values of a row, unless it has no figure.
    pub(crate) fn cells(&self, row: &str) -> Option<Vec<String>> {
        let cells = Vec::from_iter(self.columns.iter().map(|column| column.cell(row)));
        let (label, _) = cells.iter().flatten().next()?;
        let values = cells.iter().map(|it| it.map_or_default(|(_, value)| short(value)));
        Some([(*label).to_owned()].into_iter().chain(values).collect())
    }
}

impl<'a> Column<'a> {
    /// The heading with the unit.
    pub(crate) fn title(&self) -> String {
        match self.figures.first().filter(|it| it.unit != "1") {
            Some(figure) => format!("{} [{}]", self.heading, figure.unit.replace("us", "µs")),
            None => self.heading.clone(),
        }
    }

    pub(crate) fn figure(&self, row: &str) -> Option<&'a Figure> {
        let is_version = |rest: &str| rest.chars().all(|it| matches!(it, ' ' | '.' | '0'..='9'));
        self.figures.iter().copied().find(|it| it.implementation.strip_prefix(row).is_some_and(is_version))
    }

    /// What a row gives up in this column.
    pub(crate) fn given_up(&self, row: &str) -> Vec<&'a str> {
        self.waivers.iter().filter(|(it, _)| *it == row).map(|(_, guarantee)| *guarantee).collect()
    }

    /// The label of a row, and its value in this column.
    fn cell(&self, row: &'a str) -> Option<(&'a str, f64)> {
        if let Some((ours, theirs)) = row.split_once(" ÷ ") {
            return Some((row, self.figure(ours)?.value / self.figure(theirs)?.value));
        }
        self.figure(row).map(|it| (it.implementation.as_str(), it.value))
    }
}
