//! Draws a run as a picture, with the JavaScript code of the page.

use rquickjs::{CatchResultExt as _, Context, Function, Runtime};
use serde_json::json;

use crate::page::{DRAW_JS, Look, PICTURE_CSS, data};
use crate::read::PictureError;
use crate::run::Run;

const DRAW_ALONE: &str = "(data, frame, style) => Picture.alone(JSON.parse(data), JSON.parse(frame), style)";

/// The part of a run to draw.
#[derive(Clone, Debug)]
pub struct Frame {
    /// The width in pixels. The height depends on the number of lanes.
    pub width: u32,
    /// Whether the picture is to scale in time, instead of step by step.
    pub by_time: bool,
    /// The first step.
    pub from: usize,
    /// The last step, or `None` for the end.
    pub to: Option<usize>,
    /// Kinds of messages to omit.
    pub without: Vec<String>,
    /// Whether to highlight everything that led to the violation.
    pub lit: bool,
}

impl Default for Frame {
    fn default() -> Self {
        Self { width: 1000, by_time: false, from: 0, to: None, without: Vec::new(), lit: false }
    }
}

/// Draws a run as a self-contained SVG, which adapts to light and dark mode.
///
/// # Errors
/// If the drawing code fails.
pub fn svg(run: &Run, look: &Look, frame: &Frame) -> Result<String, PictureError> {
    let failed = |error: rquickjs::Error| PictureError::Drawing(error.to_string());
    let (data, _) = data(run, look);
    let frame = json!({
        "width": frame.width, "axis": if frame.by_time { "time" } else { "order" }, "from": frame.from,
        "to": frame.to.map_or(-1, |step| i64::try_from(step).unwrap_or(-1)), "hiddenKinds": frame.without,
        "title": look.title, "lit": frame.lit,
    });
    let runtime = Runtime::new().map_err(failed)?;
    let context = Context::full(&runtime).map_err(failed)?;
    context.with(|context| {
        let draw = context.eval::<Function<'_>, _>(format!("{DRAW_JS}\n{DRAW_ALONE}"));
        let drawn = draw.and_then(|draw| draw.call((data, frame.to_string(), plain_style())));
        drawn.catch(&context).map_err(|error| PictureError::Drawing(error.to_string()))
    })
}

/// The style without comments.
fn plain_style() -> String {
    let mut style = String::new();
    let mut rest = PICTURE_CSS;
    while let Some((before, after)) = rest.split_once("/*") {
        style.push_str(before);
        rest = after.split_once("*/").map_or("", |(_, after)| after);
    }
    style.push_str(rest);
    style
}
