//! `cargo xtask browser`: tests pages in Chromium.
//!
//! The tests need Debian's `chromium` and `chromium-driver`. A page must never interpret a trace's text as HTML, load anything, or write to the console.
//! They don't cover the mouse, touch gestures, layout, contrast, printing, very long runs or other browsers.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

mod page;
mod runs;

use anyhow::{Context as _, Result, ensure};
use synod_picture::{LaneKind, Look, Run};

use crate::page::{DESKTOP, PHONE, Page};

/// Faults to plant in a page: a name, a part of the page's text, and its replacement.
const MISSING_ESCAPES: [(&str, &str, &str); 3] = [
    ("data can end its element", "\\u003c", "<"),
    (
        "the drawing escapes nothing",
        "const escape = text => String(text).replace(",
        "const escape = text => String(text).concat(\"\", ",
    ),
    ("the panel escapes nothing", "const html = Picture.escape;", "const html = it => String(it);"),
];

/// Shows the tip and the details of every step and arrow.
const SHOW_ALL: &str = "
    for (let step = 0; step < run.count; step++) { choose(step); stepTip(step); }
    for (let arrow = 0; arrow < run.arrows.from.length; arrow++) {
        arrowTip(arrow);
        choose(Math.max(run.arrows.to[arrow], run.arrows.from[arrow]), arrow);
    }
    await new Promise(requestAnimationFrame);";

#[test]
fn a_simulation_is_drawn_and_keys_select_its_steps() -> Result<()> {
    let (page, run) = (Page::start(), runs::simulation());
    page.open(DESKTOP, &html(&run))?;
    ensure!(page.count("#drawing [data-arrow]") > 0, "no message is drawn");
    page.screenshot("simulation");
    check_lanes_and_keys(&page, &run)?;
    page.check_quiet()
}

#[test]
fn text_in_a_trace_is_never_executed() -> Result<()> {
    let (page, runs) = (Page::start(), runs::unusual_runs());
    for (name, run) in &runs {
        for screen in [DESKTOP, PHONE] {
            page.open(screen, &html(run)).and_then(|()| check_escaping(&page, run)).context(*name)?;
            page.screenshot(&format!("attack-{}-{}", name.replace(' ', "-"), screen.width));
        }
    }
    let (_, hostile) = &runs[0];
    let text = html(hostile);
    for (fault, from, to) in MISSING_ESCAPES {
        ensure!(text.contains(from), "the page no longer contains {from:?}; plant another fault");
        let checked =
            page.open(DESKTOP, &text.replace(from, to)).and_then(|()| check_escaping(&page, hostile));
        ensure!(checked.is_err(), "not noticed: {fault}");
    }
    Ok(())
}

fn html(run: &Run) -> String {
    let look = Look { title: "A run".into(), command: "cargo xtask sim raft".into(), ..Look::default() };
    synod_picture::page(run, &look)
}

fn check_lanes_and_keys(page: &Page, run: &Run) -> Result<()> {
    let lanes = run.lanes.iter().filter(|lane| lane.kind == LaneKind::Node).count();
    let shown = page.count("#drawing .lane");
    ensure!(shown >= lanes, "the run has {lanes} nodes, but the page only {shown} lanes");
    for axis in ["o", "t"] {
        page.press(axis);
        page.press("0");
        for _ in 0..run.steps.len().min(20) {
            page.press(".");
        }
        page.wait_for("location.hash.includes('sel=')")?;
    }
    Ok(())
}

/// Makes the page show everything that it can.
fn check_escaping(page: &Page, run: &Run) -> Result<()> {
    check_lanes_and_keys(page, run)?;
    page.evaluate(SHOW_ALL);
    for key in ["f", "v", "+", "-", "l", "Escape", "?"] {
        page.press(key);
    }
    page.settle();
    let broken = page.evaluate("return window.broken;");
    ensure!(broken.is_null(), "text from the trace was executed: {broken}");
    let foreign = page.count("img, iframe, svg svg, #panel script, #drawing script");
    ensure!(foreign == 0, "text from the trace created {foreign} elements");
    page.press("Escape");
    page.check_quiet()
}
