//! `cargo xtask book`: builds the manual with mdBook, and checks the links in the result.
//!
//! The chapters are spread over the repository, but mdBook copies everything below its source directory into the book. So this task
//! stages the chapters and the files that they link to, in the layout of the repository, and runs mdBook on that copy.
//!
//! A link to a directory leads to its README. Links to a directory without one, to a page under `xtask` and
//! to a Rust item become plain text. Like rustdoc, the book takes an unlabelled code block for Rust, and
//! hides its lines that start with `# `.
//!
//! The task also fails on a warning of mdBook, and on a page in `docs` that `SUMMARY.md` omits. Unless the
//! right version of mdBook is on `PATH`, the task installs it from conda-forge with `micromamba`, or else
//! with `cargo install`.

mod markdown;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use markdown::Link;

use crate::Verdict;

const SUMMARY: &str = "docs/SUMMARY.md";

/// Replaces mdBook's `index.html`, which is a copy of the first chapter whose relative links start in the wrong directory.
const INDEX: &str = r#"<!DOCTYPE html><meta http-equiv="refresh" content="0; url=docs/introduction.html">"#;

pub(crate) fn run() -> Result<Verdict> {
    let root = crate::workspace_root()?;
    let (staged, book) = (root.join("target/book-source"), root.join("target/book"));
    if staged.exists() {
        fs::remove_dir_all(&staged)?;
    }
    let (summary, chapters) = markdown::summary(&read(&root.join(SUMMARY))?);
    write(&staged.join("book.toml"), read(&root.join("docs/book.toml"))?)?;
    write(&staged.join("src/SUMMARY.md"), summary)?;
    for chapter in &chapters {
        stage_chapter(&root, &staged.join("src"), chapter)?;
    }

    let mut findings = build(&staged, &book)?;
    findings.extend(omitted_pages(&root, "docs", &chapters)?);
    for chapter in &chapters {
        findings.extend(dead_links(&book, chapter)?);
    }
    for finding in &findings {
        println!("{finding}");
    }
    println!("wrote {} chapters: open {}", chapters.len(), book.join("index.html").display());
    Ok(if findings.is_empty() { Verdict::Holds } else { Verdict::Broken })
}

fn stage_chapter(root: &Path, staged: &Path, chapter: &str) -> Result<()> {
    let text = read(&root.join(chapter)).with_context(|| format!("{SUMMARY} lists {chapter}"))?;
    let page = markdown::rewrite(&text, &mut |target| stage_target(root, staged, chapter, target))?;
    write(&staged.join(chapter), page)
}

/// Stages the file that a link leads to, and says what the link becomes. A dead link stays, so that [`dead_links`] reports it.
fn stage_target(root: &Path, staged: &Path, chapter: &str, target: &str) -> Result<Link> {
    let file = target.split_once('#').map_or(target, |(file, _)| file);
    let path = markdown::resolve(chapter, file).filter(|path| root.join(path).exists());
    let Some(path) = path.filter(|path| !path.ends_with(".md") || path.starts_with("xtask/")) else {
        return Ok(Link::To(target.to_owned()));
    };
    let source = root.join(&path);
    if source.join("README.md").exists() {
        Ok(Link::To(format!("{}/README.md", file.trim_end_matches('/'))))
    } else if source.is_dir() {
        Ok(Link::Path(format!("{path}/")))
    } else if path.ends_with(".md") {
        // The pages of the tools in `xtask` are not chapters.
        Ok(Link::Path(path))
    } else if path.ends_with(".svg") || path.ends_with(".png") {
        write(&staged.join(path), fs::read(source)?)?;
        Ok(Link::To(target.to_owned()))
    } else {
        // A browser would download most source files instead of showing them.
        let text = read(&source)?.replace('&', "&amp;").replace('<', "&lt;");
        let page = format!("<!DOCTYPE html><meta charset=utf-8><title>{path}</title><pre>\n{text}</pre>");
        write(&staged.join(format!("{path}.html")), page)?;
        Ok(Link::To(format!("{file}.html")))
    }
}

/// Runs mdBook and returns its warnings. It warns if a page loses text, such as a `<T>` outside backticks.
fn build(staged: &Path, book: &Path) -> Result<Vec<String>> {
    let mut mdbook = Command::new(xtask::tools::mdbook()?);
    mdbook.arg("build").arg(staged).arg("--dest-dir").arg(book).env("MDBOOK_LOG", "warn");
    let output = mdbook.output().context("cannot start mdbook")?;
    let log = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "mdbook has failed: {log}");
    write(&book.join("index.html"), INDEX)?;
    Ok(log.lines().map(str::to_owned).collect())
}

fn omitted_pages(root: &Path, directory: &str, chapters: &[String]) -> Result<Vec<String>> {
    let mut findings = Vec::new();
    for entry in fs::read_dir(root.join(directory))? {
        let path = format!("{directory}/{}", entry?.file_name().to_string_lossy());
        if root.join(&path).is_dir() {
            findings.extend(omitted_pages(root, &path, chapters)?);
        } else if path.ends_with(".md") && path != SUMMARY && !chapters.contains(&path) {
            findings.push(format!("{path}: this page isn't in the book: add it to {SUMMARY}"));
        }
    }
    Ok(findings)
}

/// Checks the links and images in a chapter's HTML. Web addresses contain a colon, and aren't checked.
fn dead_links(book: &Path, chapter: &str) -> Result<Vec<String>> {
    let page = PathBuf::from(chapter).with_extension("html").to_string_lossy().into_owned();
    let html = read(&book.join(&page))?;
    let is_alive = |link: &str| {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let Some(path) = markdown::resolve(&page, file).map(|path| book.join(path)) else { return false };
        let has_anchor = |html: String| html.contains(&format!(" id=\"{anchor}\""));
        path.is_file() && (anchor.is_empty() || read(&path).is_ok_and(has_anchor))
    };
    let tags = html.split('<').filter(|tag| tag.starts_with("a ") || tag.starts_with("img "));
    let links = tags.filter_map(|tag| {
        let attributes = tag.split('>').next()?;
        let (_, value) = attributes.split_once(" href=\"").or_else(|| attributes.split_once(" src=\""))?;
        value.split('"').next()
    });
    let dead = links.filter(|link| !link.contains(':') && !is_alive(link));
    let advice = format!("correct the link, or add its page to {SUMMARY}");
    Ok(dead.map(|link| format!("{chapter}: `{link}` isn't in the book: {advice}")).collect())
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

fn write(path: &Path, contents: impl AsRef<[u8]>) -> Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    fs::write(path, contents).with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            write(&root.path().join(path), text).unwrap();
        }
        root
    }

    #[test]
    fn linked_files_are_staged() {
        let page = "[a](../raft/) [b](../raft/src) [c](../raft/src/lib.rs#L1) ![d](d.svg) [e](gone.rs)";
        let files = [("raft/README.md", ""), ("raft/src/lib.rs", "&Vec<u8>"), ("docs/d.svg", "<svg/>")];
        let (root, staged) = (tree(&[&files[..], &[("docs/a.md", page)]].concat()), tree(&[]));
        stage_chapter(root.path(), staged.path(), "docs/a.md").unwrap();
        let staged = |path| read(&staged.path().join(path)).unwrap();
        assert_eq!(
            staged("docs/a.md"),
            "[a](../raft/README.md) b (`raft/src/`) [c](../raft/src/lib.rs.html) ![d](d.svg) [e](gone.rs)"
        );
        assert!(staged("raft/src/lib.rs.html").contains("&amp;Vec&lt;u8>"));
        assert_eq!(staged("docs/d.svg"), "<svg/>");
    }

    #[test]
    fn pages_of_tools_are_only_named() {
        let files = [("a.md", "[a](a.md#a) [b](xtask/README.md#b)"), ("xtask/README.md", "")];
        let (root, staged) = (tree(&files), tree(&[]));
        stage_chapter(root.path(), staged.path(), "a.md").unwrap();
        assert_eq!(read(&staged.path().join("a.md")).unwrap(), "[a](a.md#a) b (`xtask/README.md`)");
    }

    #[test]
    fn dead_links_and_omitted_pages_are_found() {
        let page = r##"<h1 id="a"><a class="x" href="#a"><a href="../b.html#b"><a href="https://example.org">
            <a href="#b"><a href="../b.html#a"><img src="c.svg"><a href="../../b.html">"##;
        let root = tree(&[("docs/a.html", page), ("b.html", r#"<h1 id="b">"#), ("docs/more/c.md", "")]);
        let findings = dead_links(root.path(), "docs/a.md").unwrap();
        let dead: Vec<_> = findings.iter().filter_map(|finding| finding.split('`').nth(1)).collect();
        assert_eq!(dead, ["#b", "../b.html#a", "c.svg", "../../b.html"]);
        assert_eq!(omitted_pages(root.path(), "docs", &[]).unwrap().len(), 1);
        assert!(omitted_pages(root.path(), "docs", &["docs/more/c.md".to_owned()]).unwrap().is_empty());
    }
}
