//! Draws figures as markdown tables: one table per set of parameters, one line per implementation.

use std::fmt::Write as _;

use crate::figure::{Figure, grouped};

/// Draws all figures. The columns are the metrics in order of appearance. After them, each of our own crates has a
/// column that shows the ratio of each line's first metric to that crate's.
pub fn render(figures: &[Figure]) -> String {
    let mut out = String::new();
    for (first, own) in grouped(figures, Figure::title) {
        let _ = write!(out, "\n{}\n\n{}", first.title(), markdown(&cells(&own)));
    }
    out
}

/// The cells of a table, starting with the header. Two programs may measure the same crate, and then the first one counts.
pub fn cells(figures: &[&Figure]) -> Vec<Vec<String>> {
    let columns = grouped(figures.iter().copied(), Figure::column);
    let Some((_, leading)) = columns.first() else { return Vec::new() };
    let references = grouped(leading.iter().copied().filter(|it| it.is_ours()), |it| &it.implementation);
    let mut header = vec!["implementation".to_owned()];
    header.extend(columns.iter().map(|(first, _)| first.column()));
    header.extend(references.iter().map(|(ours, _)| format!("× {}", ours.implementation)));
    let mut rows = vec![header];
    for (Figure { implementation, .. }, _) in grouped(figures.iter().copied(), |it| &it.implementation) {
        let value = |all: &[&Figure]| Some(all.iter().find(|it| it.implementation == *implementation)?.value);
        let values = columns.iter().map(|(_, column)| value(column));
        let ratios = references.iter().map(|(ours, _)| Some(value(leading)? / ours.value));
        let mut row = vec![implementation.clone()];
        row.extend(values.chain(ratios).map(|value| value.map_or_default(short)));
        rows.push(row);
    }
    rows
}

/// About three significant digits.
pub fn short(value: f64) -> String {
    match value.abs() {
        it if !it.is_finite() => "n/a".to_owned(),
        it if it >= 100.0 => format!("{value:.0}"),
        it if it >= 10.0 => format!("{value:.1}"),
        it if it >= 0.01 || it == 0.0 => format!("{value:.2}"),
        _ => format!("{value:.5}"),
    }
}

/// Aligns the cells of a table, whose first row is the header.
pub fn markdown(rows: &[Vec<String>]) -> String {
    let mut out = String::new();
    let columns = rows.first().map_or(0, Vec::len);
    let width = |at: usize| rows.iter().filter_map(|row| row.get(at)).map(|it| it.chars().count()).max();
    let widths: Vec<usize> = (0..columns).map(|at| width(at).unwrap_or_default()).collect();
    for (line, row) in rows.iter().enumerate() {
        for (at, (cell, width)) in row.iter().zip(&widths).enumerate() {
            let _ = if at == 0 { write!(out, "| {cell:width$} ") } else { write!(out, "| {cell:>width$} ") };
        }
        out.push_str("|\n");
        if line == 0 {
            for (at, width) in widths.iter().enumerate() {
                let _ = write!(out, "|{}{}", "-".repeat(width + 1), if at == 0 { "-" } else { ":" });
            }
            out.push_str("|\n");
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figure::Row;

    #[test]
    fn each_implementation_has_a_line_with_its_ratio_to_ours() {
        let (ours, peer) =
            (Row::new("raft", "synod-raft").with("window", 1), Row::new("raft", "peer").with("window", 1));
        let figures = [
            peer.figure("cpu", 300.0, "ns"),
            ours.figure("cpu", 100.0, "ns"),
            ours.figure("allocations", 0.0, "1"),
        ];
        let expected = "
raft: window 1

| implementation | cpu [ns] | allocations [1] | × synod-raft |
|----------------|---------:|----------------:|-------------:|
| peer           |      300 |                 |         3.00 |
| synod-raft     |      100 |            0.00 |         1.00 |
";
        assert_eq!(render(&figures), expected);
    }

    #[test]
    fn a_crate_that_was_measured_twice_has_only_one_ratio_column() {
        let row = |value| Row::new("idgen", "synod-idgen").figure("cpu", value, "ns");
        let text = render(&[row(2.0), Row::new("idgen", "peer").figure("cpu", 4.0, "ns"), row(8.0)]);
        assert_eq!(text.matches("× synod-idgen").count(), 1);
        assert!(text.contains("| peer           |     4.00 |          2.00 |"), "{text}");
    }

    #[test]
    fn each_set_of_parameters_has_its_own_table() {
        let row = |window| Row::new("raft", "synod-raft").with("window", window).figure("cpu", 1.0, "ns");
        assert_eq!(render(&[row(1), row(64)]).matches("implementation").count(), 2);
    }
}
