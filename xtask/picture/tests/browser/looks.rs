//! Tests screen sizes, themes, printing and touch. It also saves screenshots, for people to look at.

use crate::expected::{contrast, planted_simulation, simulation, variables};
use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use synod_picture::{Look, Run, page};

use crate::acts::violating_seed;
use crate::chrome::Browser;
use crate::page::{DESKTOP, PHONE, Page, Screen, TABLET, spoiled, text_of};

/// A varied part of the run, first without and then with a selected step.
const CLOSE: &str = "#axis=order&from=3000&to=3060";
const CHOSEN: &str = "#axis=order&from=3000&to=3060&sel=3033";
const LEAST_CONTRAST: f64 = 4.5;
/// Colours of text, with the backgrounds on which it can appear.
const TEXTS: [(&str, &[&str]); 6] = [
    ("ink", &["paper", "grid", "follower", "done", "refused", "unknown"]),
    ("soft", &["paper", "follower", "precandidate", "candidate", "leader", "done", "refused", "unknown"]),
    ("bad", &["paper"]),
    ("past", &["paper"]),
    ("future", &["paper"]),
    ("paper", &["ink"]),
];

fn with_story(run: &Run) -> String {
    let story = [
        "Three real Raft nodes run in a simulation whose network loses, delays and duplicates messages.",
        "Each row is a node, time runs from left to right, and each arrow is a message.",
        "A green band marks the leader. The staircase below a node rises when entries are committed.",
    ];
    let look = Look {
        title: "Seed 2: 3 Raft nodes".to_owned(),
        story: story.map(str::to_owned).into(),
        command: "cargo xtask sim raft --seed 2 --nodes 3 --html run.html".to_owned(),
        ..Look::default()
    };
    page(run, &look)
}

pub(crate) async fn the_page_fits_every_screen(browser: &Browser) -> Result<()> {
    let (run, broken) = (simulation(2, 3), planted_simulation(violating_seed()?, 5, "read-without-quorum"));
    for (name, screen) in [("phone", PHONE), ("tablet", TABLET), ("desktop", DESKTOP)] {
        for (what, text, fragment) in [
            ("all", with_story(&run), ""),
            ("close", with_story(&run), CLOSE),
            ("chosen", with_story(&run), CHOSEN),
            ("violation", text_of(&broken), ""),
        ] {
            let page = Page::open(browser, screen, &text).await?;
            page.go(fragment).await?;
            fits(&page, screen).await.context(format!("{name}, {what}"))?;
            browser.screenshot(&format!("{name}-{what}.png")).await;
            page.is_quiet().await?;
        }
        let page = Page::open(browser, screen, &with_story(&run)).await?;
        page.click("#filter").await;
        fits(&page, screen).await.context(format!("{name}, filters"))?;
        browser.screenshot(&format!("{name}-filters.png")).await;
        page.click("#help").await;
        fits(&page, screen).await.context(format!("{name}, help"))?;
        browser.screenshot(&format!("{name}-help.png")).await;
    }
    Ok(())
}

/// Checks that nothing is wider than the screen, and that all important parts are visible.
async fn fits(page: &Page<'_>, screen: Screen) -> Result<()> {
    let wide = page.string("document.documentElement.scrollWidth").await.parse::<u32>()?;
    ensure!(wide <= screen.width, "the document is {wide} pixels wide on {}", screen.width);
    for part in ["#drawing", "#overview", "#tools", "#panel"] {
        let box_of = format!("document.querySelector('{part}').getBoundingClientRect()");
        let inside = page.holds(&format!("(box => box.left >= 0 && box.right <= {} && box.top < innerHeight && box.height > 20)({box_of})", screen.width)).await;
        ensure!(
            inside,
            "{part} is not on the screen: {}",
            page.string(&format!("JSON.stringify({box_of})")).await
        );
    }
    let stage = page.string("document.getElementById('stage').clientHeight").await.parse::<u32>()?;
    ensure!(stage * 4 >= screen.height, "the drawing has {stage} of {} pixels", screen.height);
    // Text must not extend beyond the right edge of the drawing.
    let cut = page.string("[...document.querySelectorAll('#drawing text')].filter(it => it.getBoundingClientRect().right > document.getElementById('stage').getBoundingClientRect().right + 2 && !it.closest('g[clip-path]')).map(it => it.textContent).join('; ')").await;
    ensure!(cut.is_empty(), "cut off: {cut}");
    Ok(())
}

pub(crate) async fn touch_gestures_work(browser: &Browser) -> Result<()> {
    let run = simulation(2, 3);
    let page = Page::open(browser, PHONE, &text_of(&run)).await?;
    let (x, y) = page.middle("#stage").await;
    let whole = page.span().await;
    page.touch("touchStart", &[(x - 30.0, y), (x + 30.0, y)]).await;
    for far in [40.0, 60.0, 80.0, 100.0] {
        page.touch("touchMove", &[(x - far, y), (x + far, y)]).await;
    }
    page.touch("touchEnd", &[]).await;
    page.settle().await;
    let close = page.span().await;
    ensure!(close < whole * 0.6, "pinching does not zoom in: {whole} became {close}");
    let before = page.window().await;
    page.touch("touchStart", &[(x, y)]).await;
    for by in [20.0, 50.0, 90.0] {
        page.touch("touchMove", &[(x - by, y)]).await;
    }
    page.touch("touchEnd", &[]).await;
    page.settle().await;
    ensure!(page.window().await.0 > before.0, "dragging does not move the window: {before:?}");
    page.go("#axis=order&from=3000&to=3030").await?;
    let step = page.numbers("#drawing .dot[data-step]", "data-step").await.into_iter().nth(6).expect("a dot");
    let at = page.middle(&format!("#drawing .dot[data-step='{step}']")).await;
    page.touch("touchStart", &[at]).await;
    page.touch("touchEnd", &[]).await;
    page.settle().await;
    ensure!(page.chosen().await == Some(step), "a tap on {step} selects {:?}", page.chosen().await);
    fits(&page, PHONE).await?;
    page.is_quiet().await
}

pub(crate) async fn the_page_can_be_printed(browser: &Browser) -> Result<()> {
    let run = simulation(2, 3);
    let page = Page::open(browser, DESKTOP, &with_story(&run)).await?;
    page.go(CHOSEN).await?;
    let paper = browser.print().await;
    browser.keep("print.pdf", &paper);
    ensure!(paper.starts_with(b"%PDF"), "this is not a PDF");
    browser.tell("Emulation.setEmulatedMedia", json!({ "media": "print" })).await;
    page.settle().await;
    browser.screenshot("print.png").await;
    let drawing = page.holds("document.getElementById('drawing').getBoundingClientRect().height > 200 && getComputedStyle(document.getElementById('tools')).display === 'none' && getComputedStyle(document.body).backgroundColor === 'rgb(255, 255, 255)'").await;
    browser.tell("Emulation.setEmulatedMedia", json!({ "media": "" })).await;
    ensure!(drawing, "the printed page has no drawing, shows buttons, or is not white");
    page.is_quiet().await
}

pub(crate) async fn text_is_readable_in_every_theme(browser: &Browser) -> Result<()> {
    let run = simulation(2, 3);
    let page = Page::open(browser, DESKTOP, &with_story(&run)).await?;
    for theme in ["light", "dark"] {
        let media = json!({ "features": [{ "name": "prefers-color-scheme", "value": theme }] });
        browser.tell("Emulation.setEmulatedMedia", media).await;
        page.go(CHOSEN).await?;
        readable(&page).await.context(theme)?;
        browser.screenshot(&format!("{theme}.png")).await;
        page.go("").await?;
        browser.screenshot(&format!("{theme}-all.png")).await;
    }
    browser.tell("Emulation.setEmulatedMedia", json!({ "features": [] })).await;
    page.is_quiet().await
}

/// Checks the contrast of each text colour with all its backgrounds, in the current theme.
async fn readable(page: &Page<'_>) -> Result<()> {
    let names: Vec<&str> =
        TEXTS.iter().flat_map(|(text, behind)| behind.iter().chain([text])).copied().collect();
    let script = format!(
        "const style = getComputedStyle(document.getElementById('drawing')); return {names:?}.map(it => `--${{it}}: ${{style.getPropertyValue('--' + it)}}`).join(';');"
    );
    let found = variables(page.eval(&script).await.as_str().expect("a text"));
    let colour = |name: &str| found.get(name).with_context(|| format!("no --{name}"));
    let long = |colour: &str| match colour.len() {
        4 => {
            colour.chars().flat_map(|it| if it == '#' { vec![it] } else { vec![it, it] }).collect::<String>()
        }
        _ => colour.to_owned(),
    };
    let mut weak = Vec::new();
    for (text, behind) in TEXTS {
        for paper in behind {
            let found = contrast(&long(colour(text)?), &long(colour(paper)?)).context("not a colour")?;
            if found < LEAST_CONTRAST {
                weak.push(format!("--{text} on --{paper} has {found:.2}"));
            }
        }
    }
    ensure!(weak.is_empty(), "{}", weak.join(", "));
    Ok(())
}

pub(crate) async fn bad_layouts_and_pale_text_are_noticed(browser: &Browser) -> Result<()> {
    let text = with_story(&simulation(2, 3));
    for (screen, from, to) in [
        (
            PHONE,
            "#tools { padding: 4px 10px; flex-wrap: nowrap; overflow-x: auto;",
            "#tools { padding: 4px 10px; flex-wrap: nowrap; overflow-x: visible;",
        ),
        (DESKTOP, "#panel { width: 340px;", "#panel { width: 1900px; flex: none;"),
        (PHONE, "max-height: 38vh;", "min-height: 1000px;"),
    ] {
        let page = Page::open(browser, screen, &spoiled(&text, from, to)).await?;
        ensure!(fits(&page, screen).await.is_err(), "not noticed: {to}");
    }
    for (from, to) in [("--soft: #525c65", "--soft: #8d9aa6"), ("--ink: #1c2126", "--ink: #b0b0b0")] {
        let page = Page::open(browser, DESKTOP, &spoiled(&text, from, to)).await?;
        ensure!(readable(&page).await.is_err(), "not noticed: {to}");
    }
    Ok(())
}
