//! `cargo xtask browser`: tests pages in a browser, which all tests share.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]
// Numbers from Chromium pass through JSON.
#![allow(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "tests"
)]

mod acts;
mod attack;
mod causes;
mod chrome;
mod counts;
#[path = "../expected/mod.rs"]
mod expected;
mod looks;
mod page;
mod scale;

use std::future::Future;
use std::pin::Pin;
use std::process::ExitCode;
use std::sync::Arc;

use libtest_mimic::{Arguments, Trial};

use crate::chrome::Browser;

type Checked<'a> = Pin<Box<dyn Future<Output = anyhow::Result<()>> + 'a>>;

macro_rules! cases {
    ($browser:ident; $($module:ident: $($name:ident),+;)+) => {
        vec![$($(case(&$browser, concat!(stringify!($module), "::", stringify!($name)), |it| Box::pin($module::$name(it)))),+),+]
    };
}

fn main() -> ExitCode {
    // The tests share one window, so they run one at a time.
    let arguments = Arguments { test_threads: Some(1), ..Arguments::from_args() };
    let browser = Arc::new(Browser::start());
    let cases = cases![browser;
        counts: windows_show_exactly_their_messages_and_steps, missing_and_extra_elements_are_noticed;
        causes: selecting_a_step_highlights_its_causes_and_effects, wrong_causes_are_noticed;
        acts: dragging_moves_the_window, the_wheel_zooms_at_the_pointer, keys_do_what_the_help_says,
            buttons_do_what_keys_do, filters_hide_messages_and_nodes, searches_find_fields_and_words,
            playing_can_be_started_and_stopped, hovering_and_clicking_show_details, the_address_restores_the_view,
            the_page_opens_at_the_violation, broken_controls_are_noticed;
        attack: text_in_a_trace_is_never_executed, missing_escapes_are_noticed, console_output_and_requests_are_noticed;
        looks: the_page_fits_every_screen, touch_gestures_work, the_page_can_be_printed, text_is_readable_in_every_theme, bad_layouts_and_pale_text_are_noticed;
        scale: long_runs_open_and_scroll;
    ];
    let conclusion = libtest_mimic::run(&arguments, cases);
    println!("Screenshots and times are in {}", browser.artefacts().display());
    browser.end();
    conclusion.exit_code()
}

fn case(browser: &Arc<Browser>, name: &str, check: fn(&Browser) -> Checked<'_>) -> Trial {
    let browser = Arc::clone(browser);
    Trial::test(name, move || browser.block_on(check(&browser)).map_err(|error| format!("{error:#}").into()))
}
