//! Writes the blocks of `docs/performance.md` and their charts, as `benches/page.txt` selects them.
//!
//! A quick, unoptimized or failed run leaves its block alone.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use synod_benches::figure::Figure;
use synod_benches::table::markdown;

use crate::chart;
use crate::selection::{HEADLINES, Table, tables};

pub(crate) fn update(name: &str, figures: &[Figure]) -> Result<()> {
    let root = xtask::workspace_root()?;
    let path = root.join("docs/performance.md");
    let rendered = render(&fs::read_to_string(&path)?, HEADLINES, name, figures);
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
    for selected in tables(selection, name, figures)? {
        block += &(table(selected, figures, &mut svg)? + "\n");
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

/// Unlike a summary, the page must have every row and column.
fn table(mut table: Table<'_>, figures: &[Figure], svg: &mut String) -> Result<String> {
    table.columns.retain(|column| column.is_on_page);
    for column in &table.columns {
        let first = column.figures.first().with_context(|| format!("no figure for {}", column.heading))?;
        if column.has_chart && svg.is_empty() {
            let curves = chart::latency(&first.bench, figures)?;
            *svg = if curves.is_empty() { chart::bars(&column.title(), &column.figures)? } else { curves };
        }
    }
    let mut rows = vec![table.header()];
    for row in &table.rows {
        let cells = table.cells(row).with_context(|| format!("no figure of {row}"))?;
        rows.push(cells.iter().map(|it| it.replace('<', "&lt;").replace('|', "\\|")).collect());
    }
    Ok(markdown(&rows))
}
