//! Rewrites Markdown that was written for a repository browser or for rustdoc, so that mdBook shows it well.

use anyhow::Result;

/// What a link to a file or a heading becomes.
pub(super) enum Link {
    /// A link with this target.
    To(String),
    /// The link's text, followed by this path. The book has no pages for directories and tools.
    Path(String),
}

/// Makes the links of `docs/SUMMARY.md` relative to the repository's root. Also returns their targets, which are the chapters.
pub(super) fn summary(text: &str) -> (String, Vec<String>) {
    let (mut summary, mut chapters) = (String::new(), Vec::new());
    for line in text.lines() {
        let link = line.trim_end().strip_suffix(')').and_then(|line| line.rsplit_once("]("));
        match link.and_then(|(title, target)| Some((title, resolve(super::SUMMARY, target)?))) {
            Some((title, chapter)) => {
                summary += &format!("{title}]({chapter})\n");
                chapters.push(chapter);
            }
            None => summary += &format!("{line}\n"),
        }
    }
    (summary, chapters)
}

/// The path from the repository's root to the file that a page links to, or `None` if the link leaves the repository.
pub(super) fn resolve(page: &str, file: &str) -> Option<String> {
    let mut parts: Vec<_> = page.split('/').collect();
    if !file.is_empty() {
        parts.pop();
    }
    for part in file.split('/') {
        match part {
            ".." => drop(parts.pop()?),
            "" | "." => {}
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}

/// Rewrites a page's links, and labels the code blocks that rustdoc takes for Rust. mdBook hides `# ` lines only in labelled blocks.
pub(super) fn rewrite(page: &str, link: &mut impl FnMut(&str) -> Result<Link>) -> Result<String> {
    let (mut rewritten, mut prose, mut is_code) = (String::new(), String::new(), false);
    for line in page.split_inclusive('\n') {
        let label = line.trim().strip_prefix("```");
        match label {
            None if !is_code => prose += line,
            Some(label) if !is_code => {
                rewritten += &rewrite_links(&std::mem::take(&mut prose), link)?;
                let is_rust = ["", "no_run", "ignore", "should_panic", "compile_fail"].contains(&label);
                rewritten +=
                    &if is_rust { line.replace(&format!("```{label}"), "```rust") } else { line.into() };
            }
            _ => rewritten += line,
        }
        is_code ^= label.is_some();
    }
    Ok(rewritten + &rewrite_links(&prose, link)?)
}

/// Links to Rust items become plain text, web addresses stay, and `link` decides about the rest.
fn rewrite_links(mut rest: &str, link: &mut impl FnMut(&str) -> Result<Link>) -> Result<String> {
    let (mut rewritten, mut open_brackets) = (String::new(), Vec::new());
    while let Some(position) = rest.find(['`', '[', ']']) {
        let (before, from_mark) = rest.split_at(position);
        let (mark, after) = from_mark.split_at(code_span_length(from_mark).unwrap_or(1));
        rewritten += before;
        rest = after;
        if mark == "[" {
            open_brackets.push(rewritten.len());
        }
        let Some(start) = (mark == "]").then(|| open_brackets.pop()).flatten() else {
            rewritten += mark;
            continue;
        };
        let text = rewritten.split_off(start).split_off(1);
        let inline = rest.strip_prefix('(').and_then(|rest| rest.split_once(')'));
        rest = inline.map_or(rest, |(_, after)| after);
        rewritten += &match inline {
            None if code_span_length(&text) == Some(text.len()) => text,
            None => format!("[{text}]"),
            Some((target, _)) if target.contains("://") => format!("[{text}]({target})"),
            Some((target, _)) if target.contains("::") => text,
            Some((target, _)) => match link(target)? {
                Link::To(target) => format!("[{text}]({target})"),
                Link::Path(path) if text.contains(path.trim_end_matches('/')) => text,
                Link::Path(path) => format!("{text} (`{path}`)"),
            },
        };
    }
    Ok(rewritten + rest)
}

/// The length of the code span with which the text starts, including its backticks.
fn code_span_length(text: &str) -> Option<usize> {
    let (backticks, code) = text.split_at(text.find(|it| it != '`').filter(|count| *count > 0)?);
    Some(code.find(backticks)? + 2 * backticks.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(page: &str, expected: &str) {
        assert_eq!(rewrite(page, &mut |target| Ok(Link::To(target.to_uppercase()))).unwrap(), expected);
    }

    #[test]
    fn links_to_rust_items_become_text() {
        check("[`a::B`], [`c`](crate::C::c) and [`d`](d.md)", "`a::B`, `c` and [`d`](D.MD)");
        check("[![é](a.svg)](b.md) [two\nlines](c.md)", "[![é](A.SVG)](B.MD) [two\nlines](C.MD)");
    }

    #[test]
    fn code_and_other_brackets_stay() {
        let page = "`a[0](b)` ``[`c`]`` [0, 1] ] [d](http://[::1]/) [ `\n```sh\n# [`e`](f)\n```\n";
        check(page, page);
    }

    #[test]
    fn doctests_are_labelled_as_rust() {
        check("```\n# a\n```\n1. b\n   ```no_run\n   ```", "```rust\n# a\n```\n1. b\n   ```rust\n   ```");
    }

    #[test]
    fn chapters_are_relative_to_the_root() {
        let (text, chapters) = summary("# Part\n- [A (a)](a.md)\n  - [B](../raft/README.md)\n");
        assert_eq!(text, "# Part\n- [A (a)](docs/a.md)\n  - [B](raft/README.md)\n");
        assert_eq!(chapters, ["docs/a.md", "raft/README.md"]);
    }
}
