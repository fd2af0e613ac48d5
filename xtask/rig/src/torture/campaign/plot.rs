//! Throughput and latency over time, above a lane for each kind of fault, as SVG.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_sim::linear::Operation;

use super::args::name;
use super::kind::Fault;

const WIDTH: f64 = 1200.0;
const LEFT: f64 = 110.0;
const RIGHT: f64 = 1170.0;
const PANEL_HEIGHT: f64 = 130.0;
const THROUGHPUT_TOP: f64 = 66.0;
const LATENCY_TOP: f64 = 236.0;
const LANES_TOP: f64 = 406.0;
const LANE_HEIGHT: f64 = 16.0;
/// Longer runs get wider buckets than a second.
const MAX_BUCKETS: u64 = 600;
const LATENCIES: [&str; 5] = ["1 ms", "10 ms", "100 ms", "1 s", "10 s"];

const STYLE: &str = "svg { font: 12px system-ui, sans-serif; } text { fill: #525c65; } .paper { fill: #fff; }
.title { fill: #1c2126; font-weight: 600; } .grid { stroke: #d9dee3; } .fault { fill: #8a4f7d; }
polyline { fill: none; stroke-width: 1.5; stroke-linejoin: round; stroke: #0067a8; } .median { fill: #0067a8; } .most { fill: #c65102; }";

pub(super) fn draw(title: &str, span: Duration, history: &[Operation], faults: &[Fault]) -> String {
    let kinds = Vec::from_iter(BTreeSet::from_iter(faults.iter().map(|it| it.kind)));
    let bottom = LANES_TOP + kinds.len() as f64 * LANE_HEIGHT;
    let mut plot = Plot { seconds: span.as_secs_f64().max(1.0), shapes: Vec::new() };
    plot.text(LEFT, 24.0, r#"class="title" font-size="16""#, title);
    plot.time_axis(span.as_secs(), bottom);
    let (bucket_seconds, buckets) = buckets(span, history);
    plot.throughput(bucket_seconds, &buckets);
    plot.latency(bucket_seconds, &buckets);
    plot.text(LEFT, LANES_TOP - 8.0, r#"class="title""#, "Faults");
    for (lane, kind) in (0..).map(f64::from).zip(kinds) {
        let middle = LANES_TOP + (lane + 0.5) * LANE_HEIGHT;
        plot.level(middle, &name(&kind));
        for Fault { begin, end, description, .. } in faults.iter().filter(|it| it.kind == kind) {
            let (x, y) = (plot.x(begin.as_secs_f64()), middle - 5.0);
            let width = (plot.x(end.as_secs_f64()) - x).max(1.5);
            plot.shapes.push(format!(
                r#"<rect class="fault" x="{x:.1}" y="{y}" width="{width:.1}" height="10"><title>{description}</title></rect>"#
            ));
        }
    }
    let (height, shapes) = (bottom + 34.0, plot.shapes.join("\n"));
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}">
<style>{STYLE}</style>
<rect class="paper" width="100%" height="100%"/>
{shapes}
</svg>
"#
    )
}

/// The length of a bucket in seconds, and the sorted latencies of the operations that were answered in each.
fn buckets(span: Duration, history: &[Operation]) -> (f64, Vec<Vec<u64>>) {
    let seconds = span.as_secs().div_ceil(MAX_BUCKETS).max(1);
    let mut buckets = Vec::from_iter((0..span.as_secs() / seconds).map(|_| Vec::new()));
    for (invoke, complete) in history.iter().filter_map(|it| Some((it.invoke, it.complete?))) {
        let at = usize::try_from(complete / 1_000_000_000 / seconds).ok();
        if let Some(bucket) = at.and_then(|at| buckets.get_mut(at)) {
            bucket.push(complete - invoke);
        }
    }
    buckets.iter_mut().for_each(|bucket| bucket.sort_unstable());
    (seconds as f64, buckets)
}

struct Plot {
    seconds: f64,
    shapes: Vec<String>,
}

impl Plot {
    fn throughput(&mut self, bucket_seconds: f64, buckets: &[Vec<u64>]) {
        let rates = Vec::from_iter(buckets.iter().map(|it| it.len() as f64 / bucket_seconds));
        let top = (rates.iter().copied().fold(1.0, f64::max) / 10.0).ceil() * 10.0;
        let y = |rate: f64| THROUGHPUT_TOP + PANEL_HEIGHT * (1.0 - rate / top);
        self.text(
            LEFT,
            THROUGHPUT_TOP - 10.0,
            r#"class="title""#,
            "Answers per second (the load is rate-limited)",
        );
        [0.0, top / 2.0, top].into_iter().for_each(|rate| self.level(y(rate), &rate.to_string()));
        let point =
            |(at, rate): (u32, &f64)| format!("{:.1},{:.1}", self.middle(at, bucket_seconds), y(*rate));
        let points = Vec::from_iter((0..).zip(&rates).map(point)).join(" ");
        self.shapes.push(format!(r#"<polyline points="{points}"/>"#));
    }

    fn latency(&mut self, bucket_seconds: f64, buckets: &[Vec<u64>]) {
        let decades = (LATENCIES.len() - 1) as f64;
        let y = |decade: f64| LATENCY_TOP + PANEL_HEIGHT * (1.0 - decade.clamp(0.0, decades) / decades);
        let title =
            r#"Latency: <tspan class="median">median</tspan> and <tspan class="most">maximum</tspan>"#;
        self.text(LEFT, LATENCY_TOP - 10.0, r#"class="title""#, title);
        (0..).map(f64::from).zip(LATENCIES).for_each(|(decade, label)| self.level(y(decade), label));
        for (at, bucket) in (0..).zip(buckets) {
            for (class, nanos) in [("most", bucket.last()), ("median", bucket.get(bucket.len() / 2))] {
                let Some(nanos) = nanos else { continue };
                let (x, y) = (self.middle(at, bucket_seconds), y((*nanos as f64 / 1e6).log10()));
                self.shapes.push(format!(r#"<circle class="{class}" cx="{x:.1}" cy="{y:.1}" r="2"/>"#));
            }
        }
    }

    fn time_axis(&mut self, seconds: u64, bottom: f64) {
        let step =
            [5, 10, 30, 60, 120, 300, 600].into_iter().find(|step| seconds / step <= 12).unwrap_or(1800);
        for at in (0..=seconds / step).map(|count| count * step) {
            let x = self.x(at as f64);
            for (from, to) in [
                (THROUGHPUT_TOP, THROUGHPUT_TOP + PANEL_HEIGHT),
                (LATENCY_TOP, LATENCY_TOP + PANEL_HEIGHT),
                (LANES_TOP, bottom),
            ] {
                self.shapes.push(format!(r#"<path class="grid" d="M{x:.1} {from}V{to}"/>"#));
            }
            self.text(x, bottom + 18.0, r#"text-anchor="middle""#, &format!("{at} s"));
        }
    }

    /// A horizontal line with a label.
    fn level(&mut self, y: f64, label: &str) {
        self.shapes.push(format!(r#"<path class="grid" d="M{LEFT} {y:.1}H{RIGHT}"/>"#));
        self.text(LEFT - 8.0, y + 4.0, r#"text-anchor="end""#, label);
    }

    fn text(&mut self, x: f64, y: f64, attributes: &str, text: &str) {
        self.shapes.push(format!(r#"<text x="{x:.1}" y="{y:.1}" {attributes}>{text}</text>"#));
    }

    fn middle(&self, bucket: u32, bucket_seconds: f64) -> f64 {
        self.x((f64::from(bucket) + 0.5) * bucket_seconds)
    }

    fn x(&self, seconds: f64) -> f64 {
        LEFT + (RIGHT - LEFT) * (seconds / self.seconds).min(1.0)
    }
}
