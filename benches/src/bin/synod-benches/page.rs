//! Writes the blocks of `docs/performance.md` and their charts, as `benches/page.txt` selects them.

use std::fs;

use anyhow::{Context as _, Result, bail, ensure};
use synod_benches::figure::Figure;
use synod_benches::table::{markdown, short};

use crate::chart;

pub(crate) fn update(name: &str, figures: &[Figure]) -> Result<()> {
    let root = xtask::workspace_root()?;
    let (path, selection) =
        (root.join("docs/performance.md"), fs::read_to_string(root.join("benches/page.txt"))?);
    let rendered = render(&fs::read_to_string(&path)?, &selection, name, figures);
    let (page, svg) = rendered.with_context(|| format!("the page keeps its figures of {name}"))?;
    if !svg.is_empty() {
        xtask::write_file(&root.join(format!("docs/charts/{name}.svg")), &svg)?;
    }
    xtask::write_file(&path, &page)
}

/// Returns the page with a new block for this benchmark, and the block's chart, which may be empty.
pub(crate) fn render(
    page: &str,
    selection: &str,
    name: &str,
    figures: &[Figure],
) -> Result<(String, String)> {
    let run = figures.first().and_then(|it| it.run.as_ref()).context("the run records no host")?;
    ensure!(!run.trial, "the run was quick or unoptimized");
    ensure!(figures.iter().all(|it| it.run.as_ref() == Some(run)), "the figures are from several runs");
    let (start, end) = (format!("<!-- bench {name} -->"), "<!-- end -->");
    let (before, rest) = page.split_once(&start).with_context(|| format!("{start} is missing"))?;
    let after = rest.split_once(end).filter(|(old, _)| !old.contains("<!--"));
    let (_, after) = after.with_context(|| format!("{end} is missing"))?;
    let (mut block, mut svg) = (String::new(), String::new());
    for lines in selection.split("\n\n").filter_map(|it| it.strip_prefix(name)?.strip_prefix(" | ")) {
        block += &(table(lines, figures, &mut svg)? + "\n");
    }
    if !svg.is_empty() {
        block += &format!("![Chart of the benchmark {name}](charts/{name}.svg)\n\n");
    }
    let host = format!("{}; {}.", run.host, run.compiler);
    if !before.split("<!--").next().is_some_and(|introduction| introduction.contains(&host)) {
        block += &format!("*{host}*\n\n");
    }
    Ok((format!("{before}{start}\n\n{block}{end}{after}"), svg))
}

fn table(lines: &str, figures: &[Figure], svg: &mut String) -> Result<String> {
    let names = Vec::from_iter(lines.lines().take(1).flat_map(|line| line.split(" | ")));
    let (mut header, mut columns) = (vec![String::new()], Vec::new());
    for line in lines.lines().skip(1) {
        let fields = Vec::from_iter(line.split(" | "));
        let [heading, bench, metric, conditions @ ..] = fields.as_slice() else { bail!("too short: {line}") };
        let (varied, values) = conditions.first().and_then(|it| it.split_once('=')).unwrap_or_default();
        for value in values.split(',') {
            let fixed = conditions.iter().skip(1).filter_map(|it| it.split_once('='));
            let mut column =
                Vec::from_iter(figures.iter().filter(|it| it.bench == *bench && it.metric == *metric));
            for (name, value) in fixed.chain([(varied, value)]).filter(|(name, _)| !name.is_empty()) {
                column.retain(|it| it.parameters.get(name).is_some_and(|it| it.to_string() == value));
            }
            let unit = &column.first().with_context(|| format!("no figure for {line}"))?.unit;
            let unit = if unit == "1" { String::new() } else { format!(" [{}]", unit.replace("us", "µs")) };
            let title = heading.trim_start_matches('*').replace("{}", value) + &unit;
            if heading.starts_with('*') && svg.is_empty() {
                let curves = chart::latency(bench, figures)?;
                *svg = if curves.is_empty() { chart::bars(&title, &column)? } else { curves };
            }
            header.push(title);
            columns.push(column);
        }
    }
    let mut rows = vec![header];
    for name in names {
        let cells = Vec::from_iter(columns.iter().map(|column| cell(name, column)));
        let (label, _) = cells.iter().flatten().next().with_context(|| format!("no figure of {name}"))?;
        let values = cells.iter().map(|it| it.as_ref().map(|(_, value)| short(*value)).unwrap_or_default());
        rows.push([label.replace('<', "&lt;").replace('|', "\\|")].into_iter().chain(values).collect());
    }
    Ok(markdown(&rows))
}

/// The label of a row, and its value in this column.
fn cell(name: &str, column: &[&Figure]) -> Option<(String, f64)> {
    if let Some((ours, theirs)) = name.split_once(" ÷ ") {
        return Some((name.to_owned(), cell(ours, column)?.1 / cell(theirs, column)?.1));
    }
    let is_version = |rest: &str| rest.chars().all(|it| matches!(it, ' ' | '.' | '0'..='9'));
    let figure = column.iter().find(|it| it.implementation.strip_prefix(name).is_some_and(is_version))?;
    Some((figure.implementation.clone(), figure.value))
}
