//! `cargo xtask spec`: checks the TLA+ specifications with TLC.
//!
//! The comments of each `spec/**/*.cfg` say what TLC must find. Any other result is an error. See [`model`].

mod model;
mod tlc;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use xtask::{Verdict, workspace_root};

use self::model::Model;

/// Checks the TLA+ specifications with TLC, which `.ci/install-tlc` installs.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// Check only this package, named by its folder.
    package: Option<String>,
    /// Check only this module.
    #[arg(long, value_name = "NAME")]
    module: Option<String>,
    /// Check only this cfg, named without `.cfg`.
    #[arg(long, value_name = "NAME")]
    config: Option<String>,
    /// Also check the slow models.
    #[arg(long)]
    all: bool,
    /// Print every counterexample, even the expected ones.
    #[arg(long)]
    show: bool,
    /// Give up on a model that takes longer.
    #[arg(long, value_name = "N", default_value_t = 900)]
    max_seconds: u64,
    /// How many models to check at once.
    #[arg(long, value_name = "N", default_value_t = 2)]
    jobs: usize,
}

impl Args {
    fn wants(&self, model: &Model) -> bool {
        let is = |wanted: &Option<String>, name: &str| wanted.as_ref().is_none_or(|wanted| wanted == name);
        is(&self.module, &model.module)
            && is(&self.config, &model.name)
            && self.package.as_ref().is_none_or(|name| model.is_in(name))
    }
}

pub(crate) fn run(args: &Args) -> Result<Verdict> {
    let jar = tlc::jar()?;
    let mut models = model::find(&workspace_root()?)?;
    models.retain(|model| args.wants(model));
    ensure!(!models.is_empty(), "no model has this name");
    let found = models.len();
    models.retain(|model| !model.slow || args.all || args.config.is_some());
    let slow = found - models.len();
    // The longest come first, so that no core is idle at the end.
    models.sort_by_key(|model| !model.slow);

    println!("{}", row(["module", "cfg", "expected", "states", "seconds", "result"]));
    let (next, wrong) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let work = || {
        while let Some(model) = models.get(next.fetch_add(1, Ordering::Relaxed)) {
            let begun = Instant::now();
            let found = tlc::check(&jar, model, Duration::from_secs(args.max_seconds));
            let (line, is_right) = report(model, found, begun.elapsed(), args.show);
            println!("{line}");
            wrong.fetch_add(usize::from(!is_right), Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..args.jobs.max(1) {
            scope.spawn(work);
        }
    });
    let wrong = wrong.into_inner();
    println!("{} of {} models gave the expected result", models.len() - wrong, models.len());
    if slow > 0 {
        println!("{slow} slow models were left out; --all includes them");
    }
    Ok(if wrong == 0 { Verdict::Holds } else { Verdict::Broken })
}

/// The line about a model, followed by its counterexample if that is wanted or unexpected.
fn report(model: &Model, found: Result<tlc::Found>, took: Duration, show: bool) -> (String, bool) {
    let (problem, states, trace) = match found {
        Ok(found) => (model.expected.differs(&found.outcome), found.outcome.states, found.trace),
        Err(error) => (Some(format!("{error:#}")), None, String::new()),
    };
    let states = states.map_or_else(|| "-".to_owned(), |states| states.to_string());
    let seconds = format!("{:.1}", took.as_secs_f64());
    let result = if problem.is_some() { "WRONG" } else { "as expected" };
    let expected = model.expected.to_string();
    let mut text = row([&model.module, &model.name, &expected, &states, &seconds, result]);
    if show || problem.is_some() {
        text.push_str(&format!("\n{trace}"));
    }
    if let Some(problem) = &problem {
        let again = format!("cargo xtask spec --module {} --config {} --show", model.module, model.name);
        text.push_str(&format!("{problem}\nTo repeat this: {again}\n"));
    }
    (text, problem.is_none())
}

fn row([module, cfg, expected, states, seconds, result]: [&str; 6]) -> String {
    format!("{module:<10}  {cfg:<36}  {expected:<40}  {states:>8}  {seconds:>7}  {result}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn an_unexpected_result_names_the_command_that_repeats_it() {
        let text = "\\* module: Queue\n\\* expect: violates Small\n";
        let model = Model::parse("net/sim/spec/full.cfg".as_ref(), text).expect("a model");
        let found =
            || tlc::read("Model checking completed. No error has been found.\n1 distinct states found, ");
        let (text, is_right) = report(&model, found(), Duration::ZERO, false);
        assert!(!is_right && text.contains("expected violates Small, found no violation"), "{text}");
        let again = text.lines().find_map(|line| line.strip_prefix("To repeat this: cargo xtask "));
        let again = Line::parse_from(again.expect("a command").split(' ')).args;
        assert!(again.wants(&model) && again.show);
    }
}
