//! Draws figures as SVG. Values that aren't finite are left out, because plotters panics or hangs on them.

use anyhow::Result;
use plotters::coord::Shift;
use plotters::prelude::*;
use synod_benches::figure::{Figure, grouped};
use synod_benches::measure::{greatest, least};
use synod_benches::table::short;

const FONT: (&str, u32) = ("sans-serif", 16);
const OURS: [RGBColor; 3] = [RGBColor(0, 114, 178), RGBColor(86, 180, 233), RGBColor(0, 158, 115)];
const PEER: RGBColor = RGBColor(230, 159, 0);
const LIMIT: RGBColor = RGBColor(150, 150, 150);

/// A bar for each implementation, with its spread.
pub(crate) fn bars(title: &str, figures: &[&Figure]) -> Result<String> {
    let rows = grouped(figures.iter().copied().filter(|it| it.value.is_finite()), |it| &it.implementation);
    let ends = Vec::from_iter(rows.iter().flat_map(|(it, _)| [0.0, it.value, spread(it).0, spread(it).1]));
    let count = u32::try_from(rows.len().max(1))?;
    let better = if figures.iter().any(|it| it.is_rate()) { "more" } else { "less" };
    svg((440, 70 + 38 * count), &format!("{title}, {better} is better"), |area| {
        let range = least(&ends)..(greatest(&ends) * 1.05).max(0.01);
        let mut builder = ChartBuilder::on(area);
        builder.margin(8).margin_left(18).margin_right(24).x_label_area_size(24);
        let mut chart = builder.build_cartesian_2d(range.clone(), 0.0..f64::from(count))?;
        chart
            .configure_mesh()
            .disable_mesh()
            .x_labels(6)
            .x_label_formatter(&tick)
            .label_style(FONT)
            .draw()?;
        let plot = chart.plotting_area();
        for ((figure, _), y) in rows.iter().zip((0..count).rev().map(f64::from)) {
            let label = format!("{}: {}", figure.implementation, short(figure.value));
            plot.draw(&Text::new(label, (range.start, y + 0.9), FONT))?;
            plot.draw(&Rectangle::new([(0.0, y + 0.5), (figure.value, y + 0.1)], color(figure, 1).filled()))?;
            if let Some((low, high)) = figure.spread {
                plot.draw(&ErrorBar::new_horizontal(y + 0.3, low, figure.value, high, BLACK, 6))?;
            }
        }
        Ok(())
    })
}

/// Latency against throughput, with a point for each number of callers. Empty unless the benchmark has such points for several loads.
pub(crate) fn latency(bench: &str, figures: &[Figure]) -> Result<String> {
    let own = figures.iter().filter(|it| it.bench == bench && it.value.is_finite() && spread(it).0 > 0.0);
    let mut lines = Vec::new();
    for (first, all) in grouped(own, |it| &it.implementation) {
        let points = grouped(all, |it| &it.parameters).into_iter().filter_map(|(_, row)| {
            Some((
                *row.iter().find(|it| it.is_rate())?,
                row.iter().find(|it| it.metric == "p99")?.value / 1e3,
            ))
        });
        lines.push((first, Vec::from_iter(points)));
    }
    if lines.iter().all(|(_, points)| points.len() < 2) {
        return Ok(String::new());
    }
    let (rates, millis): (Vec<_>, Vec<_>) =
        lines.iter().flat_map(|it| &it.1).map(|(x, y)| (x.value, y)).unzip();
    let axis = |values: &[f64], room| (least(values) / 2.0..greatest(values) * room).log_scale();
    svg((800, 460), &format!("{bench}: latency against throughput, by number of callers"), |area| {
        let mut builder = ChartBuilder::on(area);
        builder.margin(16).x_label_area_size(44).y_label_area_size(60);
        let mut chart = builder.build_cartesian_2d(axis(&rates, 2.0), axis(&millis, 4.0))?;
        let mut mesh = chart.configure_mesh();
        mesh.x_desc("requests per second").y_desc("p99 latency [ms]").light_line_style(BLACK.mix(0.04));
        mesh.x_label_formatter(&tick).y_label_formatter(&tick).label_style(FONT).draw()?;
        for (at, (first, points)) in lines.iter().enumerate() {
            let color = color(first, lines.iter().take(at).filter(|(it, _)| it.is_ours()).count());
            let line = LineSeries::new(points.iter().map(|(x, y)| (x.value, *y)), color.stroke_width(2));
            let legend = move |(x, y)| Circle::new((x + 10, y), 5, color.filled());
            chart.draw_series(line)?.label(&first.implementation).legend(legend);
            for &(rate, y) in points {
                let (plot, (low, high)) = (chart.plotting_area(), spread(rate));
                let callers = rate.parameters.get("callers").or(rate.parameters.get("clients"));
                let label = callers.map_or_default(u64::to_string);
                plot.draw(&ErrorBar::new_horizontal(y, low, rate.value, high, color.filled(), 7))?;
                plot.draw(&(EmptyElement::at((rate.value, y)) + Text::new(label, (6, 5), (FONT.0, 13))))?;
            }
        }
        let mut legend = chart.configure_series_labels();
        Ok(legend.position(SeriesLabelPosition::UpperLeft).label_font(FONT).draw()?)
    })
}

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

fn svg(size: (u32, u32), title: &str, draw: impl FnOnce(&Area<'_>) -> Result<()>) -> Result<String> {
    let mut text = String::new();
    let area = SVGBackend::with_string(&mut text, size).into_drawing_area();
    area.fill(&WHITE)?;
    draw(&area.titled(title, (FONT.0, FONT.1, FontStyle::Bold))?)?;
    area.present()?;
    drop(area);
    Ok(text)
}

fn spread(figure: &Figure) -> (f64, f64) {
    figure.spread.unwrap_or((figure.value, figure.value))
}

fn tick(value: &f64) -> String {
    ((value * 1e6).round() / 1e6).to_string()
}

fn color(figure: &Figure, shade: usize) -> RGBColor {
    if figure.is_limit() {
        return LIMIT;
    }
    OURS.into_iter().cycle().nth(shade).filter(|_| figure.is_ours()).unwrap_or(PEER)
}
