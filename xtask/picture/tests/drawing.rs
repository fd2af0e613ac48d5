//! Tests the drawing code without a browser: pictures are complete, and the same run always gives the same picture.

use rquickjs::{Context, Function, Runtime};
use synod_picture::{Frame, Look, Run, data, page, read_lines, svg};

use crate::causes::Causes;
use synod_transport::trace::read;
use synod_verify::raft::script;

const DRAW: &str = include_str!("../page/draw.js");

fn run_of(name: &str) -> Run {
    let path = format!("{}/../../raft/tests/scripts/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    let mut bytes = Vec::new();
    script::trace(&std::fs::read_to_string(path).unwrap(), &mut bytes).unwrap();
    read_lines(read(&*bytes).collect::<Result<_, _>>().unwrap(), name).unwrap()
}

/// Calls a JavaScript function with the data of a run, and returns its result as JSON.
fn ask(run: &Run, question: &str) -> serde_json::Value {
    let (data, _) = data(run, &Look::default());
    let runtime = Runtime::new().unwrap();
    let context = Context::full(&runtime).unwrap();
    let text = context.with(|context| {
        let ask: Function<'_> = context
            .eval(format!(
                "{DRAW}\n(data) => JSON.stringify(({question})(Picture.prepare(JSON.parse(data))))"
            ))
            .unwrap();
        let answer = ask.call::<_, String>((data,));
        answer.unwrap_or_else(|error| panic!("{error}: {:?}", context.catch()))
    });
    serde_json::from_str(&text).unwrap()
}

const VIEW: &str = "{ axis: 'order', from: -1, to: run.end.order + 1, width: 1000, hiddenKinds: new Set(), hiddenLanes: new Set(), \
                    chosen: -1, cursor: -1, matches: [] }";

#[test]
fn a_picture_contains_every_lane_message_and_step_once() {
    for name in ["split_vote", "figure_8", "deposed_leaders_read", "torn_write", "paused_leader"] {
        let run = run_of(name);
        let counts = ask(&run, &format!("run => Picture.draw(run, {VIEW}).counts"));
        assert_eq!(counts["lanes"], run.lanes.len(), "{name}");
        assert_eq!(counts["arrows"], run.arrows.len(), "{name}");
        let picture = svg(&run, &Look::default(), &Frame::default()).unwrap();
        assert_eq!(picture.matches("data-arrow=").count(), run.arrows.len(), "{name}");
        let nodes = |step: &&synod_picture::Step| run.lanes[step.lane].kind == synod_picture::LaneKind::Node;
        let steps = run.steps.iter().filter(nodes).count() + run.operations.len();
        assert_eq!(picture.matches("data-step=").count(), steps, "{name}");
        assert_eq!(picture.matches("class=\"lane\"").count(), run.lanes.len(), "{name}");
        assert_eq!(picture, svg(&run, &Look::default(), &Frame::default()).unwrap(), "{name}");
    }
}

#[test]
fn the_page_computes_the_same_causes_as_the_library() {
    let run = run_of("figure_8");
    let causes = Causes::of(&run);
    let pasts: Vec<_> = (0..run.steps.len()).map(|step| causes.past(step)).collect();
    let question = "run => { const { before } = Picture.clocks(run), all = []; \
                    for (let a = 0; a < run.count; a++) for (let b = 0; b < run.count; b++) all.push(before(a, b)); return all; }";
    let answers = ask(&run, question);
    let answers = answers.as_array().unwrap();
    let count = run.steps.len();
    assert_eq!(answers.len(), count * count);
    for (at, answer) in answers.iter().enumerate() {
        assert_eq!(
            answer.as_bool().unwrap(),
            pasts[at % count].contains(&(at / count)),
            "{} before {}",
            at / count,
            at % count
        );
    }
}

#[test]
fn only_messages_within_the_window_are_drawn() {
    let run = run_of("one_way_partition");
    let question = "run => { const all = []; for (let from = 0; from + 9 < run.end.order; from += 5) { \
        const axis = run.axes.order, { starts, ends } = axis.arrows, to = from + 9; let count = 0; \
        for (let at = 0; at < starts.length; at++) if (starts[at] <= to && ends[at] >= from) count++; \
        all.push([count, Picture.within(axis.arrows, from, to).length]); } return all; }";
    let answers = ask(&run, question);
    let answers = answers.as_array().unwrap();
    assert!(answers.len() > 30);
    for answer in answers {
        assert_eq!(answer[0], answer[1]);
    }
}

#[test]
fn pages_are_reproducible_and_their_data_cannot_end_the_script() {
    let mut run = run_of("split_vote");
    run.steps[0].lines[0].event = "</script><script>alert(1)</script>".to_owned();
    run.notes.push("<!-- {draw.js} {data}".to_owned());
    let look = Look { title: "a <b> & {data}".to_owned(), ..Look::default() };
    let text = page(&run, &look);
    assert_eq!(text, page(&run, &look));
    assert!(!text.contains("alert(1)</script>") && !text.contains("<!-- {draw"));
    assert!(text.contains("<title>a &lt;b&gt; &amp; {data}</title>"));
    assert_eq!(text.matches("<script").count(), 4);
    for outside in ["http://", "https://", "src=", "@import"] {
        let own = if outside == "http://" { text.matches("http://www.w3.org/2000/svg").count() } else { 0 };
        assert_eq!(text.matches(outside).count(), own, "{outside}");
    }
}
