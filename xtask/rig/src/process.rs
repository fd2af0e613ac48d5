//! What the tasks add to the kit's processes and polling.

use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use synod_kit::{Wait, output};
use tokio::signal::unix::{SignalKind, signal};

/// A program that `cargo xtask` has built next to this one.
pub fn sibling(program: &str) -> Result<PathBuf> {
    let path = std::env::current_exe()?.with_file_name(program);
    ensure!(path.exists(), "{} is missing; `cargo xtask` builds it with this task", path.display());
    Ok(path)
}

/// A path in the target directory that holds this program.
pub fn in_target(path: &str) -> Result<PathBuf> {
    Ok(std::env::current_exe()?.ancestors().nth(2).context("no target directory")?.join(path))
}

/// The body of a successful response. `curl` starts that program, which can use TLS and run in another network namespace.
pub fn fetch(mut curl: Command, url: &str, arguments: &[&str]) -> Result<String> {
    curl.args(["--disable", "--silent", "--show-error", "--fail-with-body", "--globoff", "--noproxy", "*"]);
    output(curl.args(["--connect-timeout", "2", "--max-time", "60"]).args(arguments).arg(url))
}

/// Repeats an attempt until it succeeds. The pauses are long, because most attempts start a program.
pub fn eventually<T>(what: &str, attempt: impl FnMut() -> Result<T>) -> Result<T> {
    Wait::DEFAULT.every(Duration::from_millis(200)).eventually(what, attempt)
}

/// Runs `work`, and meanwhile `run` for each client on a thread of its own. Their flag is set once `work` is done.
pub fn alongside<C: Send, T: Send>(
    clients: impl IntoIterator<Item = C>,
    run: impl Fn(C, &AtomicBool) -> Result<T> + Sync,
    work: impl FnOnce() -> Result<()>,
) -> Result<Vec<T>> {
    let (is_done, run) = (&AtomicBool::new(false), &run);
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(clients.into_iter().map(|it| scope.spawn(move || run(it, is_done))));
        let worked = work();
        is_done.store(true, Ordering::Relaxed);
        let results =
            threads.into_iter().map(|it| it.join().map_err(|_| anyhow!("a thread has panicked"))?);
        let results = results.collect::<Result<_>>()?;
        worked.map(|()| results)
    })
}

/// Runs each job on a thread of its own.
pub fn in_parallel<J: Send, T: Send>(
    jobs: impl IntoIterator<Item = J>,
    run: impl Fn(J) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    alongside(jobs, |job, _| run(job), || Ok(()))
}

/// A value as the command line spells it.
pub fn name(value: &impl clap::ValueEnum) -> String {
    value.to_possible_value().map_or_default(|it| it.get_name().to_owned())
}

/// The command line that has started this task, for a shell.
pub fn command_line(task: &str) -> String {
    let words = std::env::args_os().skip(1).map(|word| quote(&word.to_string_lossy()));
    words.fold(format!("cargo xtask {task}"), |line, word| line + " " + &word)
}

fn quote(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|it| it.is_alphanumeric() || "-_.,/=".contains(it));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

/// Runs a part of a check, and prints how long it took.
pub fn step<T>(what: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    let output = work().with_context(|| what.to_owned())?;
    println!("{:6.1} s  {what}", begun.elapsed().as_secs_f64());
    Ok(output)
}

/// Turns SIGINT and SIGTERM into an error of [`eventually`], so that processes and namespaces are removed.
pub fn catch_interrupts() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut interrupt = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
    let mut terminate = runtime.block_on(async { signal(SignalKind::terminate()) })?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
        });
        synod_kit::wait::interrupt();
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_quoted_word_unchanged() {
        for word in ["--faults=kill,wipe", "my traces", "it's $HOME; *", ""] {
            let line = format!("printf '[%s]' {}", quote(word));
            assert_eq!(output(Command::new("sh").args(["-c", &line])).unwrap(), format!("[{word}]"));
        }
    }
}
