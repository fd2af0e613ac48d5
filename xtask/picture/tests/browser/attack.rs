//! Tests pages of hostile and unusual traces.

use crate::expected::{quiet_simulation, unusual_runs};
use anyhow::{Result, ensure};
use synod_picture::{LaneKind, Run};

use crate::chrome::Browser;
use crate::page::{DESKTOP, PHONE, Page, spoiled, text_of};

pub(crate) async fn text_in_a_trace_is_never_executed(browser: &Browser) -> Result<()> {
    for (name, run) in unusual_runs() {
        for screen in [DESKTOP, PHONE] {
            let page = Page::open(browser, screen, &text_of(&run)).await?;
            check(&page, &run).await.map_err(|error| error.context(name))?;
            browser.screenshot(&format!("attack-{}-{}.png", name.replace(' ', "-"), screen.width)).await;
        }
    }
    Ok(())
}

pub(crate) async fn missing_escapes_are_noticed(browser: &Browser) -> Result<()> {
    let (_, run) = unusual_runs().remove(0);
    let text = text_of(&run);
    let faults = [
        ("data can end its element", "\\u003c", "<"),
        (
            "the drawing escapes nothing",
            "const escape = text => String(text).replace(",
            "const escape = text => String(text).concat(\"\", ",
        ),
        ("the panel escapes nothing", "const html = Picture.escape;", "const html = it => String(it);"),
    ];
    for (fault, from, to) in faults {
        let spoiled = spoiled(&text, from, to);
        let noticed = match Page::open(browser, DESKTOP, &spoiled).await {
            Ok(page) => check(&page, &run).await.is_err(),
            Err(_) => true,
        };
        ensure!(noticed, "not noticed: {fault}");
    }
    Ok(())
}

pub(crate) async fn console_output_and_requests_are_noticed(browser: &Browser) -> Result<()> {
    let text = text_of(&quiet_simulation(1, 3));
    let begin = "fillLegend();\ngoTo(";
    let noises = [
        "console.warn('oh');",
        "fetch('http://127.0.0.1:9/').catch(() => 0);",
        "setTimeout(() => { throw new Error('late') });",
        "new Image().src = 'other.png';",
    ];
    for noise in noises {
        let page = Page::open(browser, DESKTOP, &spoiled(&text, begin, &format!("{noise}\n{begin}"))).await?;
        ensure!(page.is_quiet().await.is_err(), "not noticed: {noise}");
    }
    Ok(())
}

/// Makes the page show everything that it can.
async fn check(page: &Page<'_>, run: &Run) -> Result<()> {
    let lanes = run.lanes.iter().filter(|lane| lane.kind == LaneKind::Node).count();
    let shown = page.count("#drawing .lane").await;
    ensure!(shown >= lanes, "the run has {lanes} nodes, but the page only {shown} lanes");
    for axis in ["o", "t"] {
        page.press(axis).await;
        page.press("0").await;
        for _ in 0..run.steps.len().min(20) {
            page.press(".").await;
        }
        ensure!(page.comes("location.hash.includes('sel=')").await, "no step is selected");
    }
    // Show the tip and the details of every step and arrow.
    page.eval("for (let step = 0; step < run.count; step++) { choose(step); stepTip(step); } \
               for (let arrow = 0; arrow < run.arrows.from.length; arrow++) { arrowTip(arrow); choose(Math.max(run.arrows.to[arrow], run.arrows.from[arrow]), arrow); } \
               await new Promise(requestAnimationFrame);").await;
    for key in ["f", "v", "+", "-", "l", "Escape", "?"] {
        page.press(key).await;
    }
    page.settle().await;
    let broken = page.string("window.broken").await;
    ensure!(broken == "undefined", "text from the trace was executed: {broken}");
    let foreign = page.count("img, iframe, svg svg, #panel script, #drawing script").await;
    ensure!(foreign == 0, "text from the trace created {foreign} elements");
    page.press("Escape").await;
    page.is_quiet().await
}
