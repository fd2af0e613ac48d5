//! Conditional requests (RFC 9110, section 13). The entity tag of a key is its version in quotes.
//!
//! Keys have no modification date and ranges aren't supported, so the RFC has us ignore the other conditional headers.

use std::collections::BTreeSet;

use axum::http::{HeaderMap, HeaderName, header};

use super::problem::Problem;
use crate::service::{Expect, Version};

/// No key has this version, because the log begins at index 1.
const NEVER: Expect = Expect::Version(0);

/// `If-Match` and `If-None-Match` of one request.
#[derive(Debug)]
pub(super) struct Conditions {
    if_match: Option<Tags>,
    if_none_match: Option<Tags>,
}

/// Section 13.2.2.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Proceed,
    /// `If-Match` is false: 412.
    Mismatch,
    /// `If-None-Match` is false: 304 for a read, and 412 for a write.
    NotModified,
}

#[derive(Debug)]
enum Tags {
    Any,
    /// Tags that can match no version are left out.
    Versions(BTreeSet<Version>),
}

/// Section 8.8.3.2.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Strong,
    Weak,
}

impl Conditions {
    /// A malformed header is an error, because ignoring it would make a write unconditional.
    pub(super) fn parse(headers: &HeaderMap) -> Result<Self, Problem> {
        Ok(Self {
            if_match: Tags::parse(headers, &header::IF_MATCH, Comparison::Strong)?,
            if_none_match: Tags::parse(headers, &header::IF_NONE_MATCH, Comparison::Weak)?,
        })
    }

    pub(super) fn evaluate(&self, current: Option<Version>) -> Verdict {
        if self.if_match.as_ref().is_some_and(|tags| !tags.matches(current)) {
            Verdict::Mismatch
        } else if self.if_none_match.as_ref().is_some_and(|tags| tags.matches(current)) {
            Verdict::NotModified
        } else {
            Verdict::Proceed
        }
    }

    /// The same condition in a form that the log can hold, if there is one.
    pub(super) fn as_expect(&self) -> Option<Expect> {
        match (&self.if_match, &self.if_none_match) {
            (None, Some(Tags::Any)) => Some(Expect::Absent),
            (Some(_), Some(Tags::Any)) => Some(NEVER),
            (Some(Tags::Versions(versions)), _) => {
                let mut possible = versions.iter().filter(|it| self.evaluate(Some(**it)) == Verdict::Proceed);
                let first = possible.next().map_or(NEVER, |version| Expect::Version(*version));
                possible.next().is_none().then_some(first)
            }
            (_, Some(Tags::Versions(excluded))) if !excluded.is_empty() => None,
            (Some(Tags::Any), _) => Some(Expect::Present),
            (None, _) => Some(Expect::Anything),
        }
    }

    /// A condition that implies this one from now on, given that this one held for `current` at the log index `index`.
    pub(super) fn expect_after(&self, current: Option<Version>, index: u64) -> Expect {
        // Later versions exceed `index`, so concurrent writes can't produce an excluded one, and needn't cause a retry.
        let stays_true = matches!(&self.if_none_match, Some(Tags::Versions(it)) if it.last() <= Some(&index));
        match &self.if_match {
            None if stays_true => Expect::Anything,
            Some(Tags::Any) if stays_true => Expect::Present,
            _ => current.map_or(Expect::Absent, Expect::Version),
        }
    }
}

impl Tags {
    /// Several header lines are one list (section 5.3).
    fn parse(
        headers: &HeaderMap,
        name: &HeaderName,
        comparison: Comparison,
    ) -> Result<Option<Self>, Problem> {
        let lines: Vec<_> = headers.get_all(name).iter().map(|line| line.as_bytes().trim_ascii()).collect();
        match lines.as_slice() {
            [] => Ok(None),
            [b"*"] => Ok(Some(Self::Any)),
            lines => match versions(&lines.join(&b','), comparison) {
                Some(versions) => Ok(Some(Self::Versions(versions))),
                None => Err(Problem::BadRequest(format!(
                    "{name} is neither * nor a list of quoted entity tags such as \"17\""
                ))),
            },
        }
    }

    fn matches(&self, current: Option<Version>) -> bool {
        current.is_some_and(|current| match self {
            Self::Any => true,
            Self::Versions(versions) => versions.contains(&current),
        })
    }
}

/// Parses `#entity-tag`. A tag may contain commas, and a list may have empty elements (section 5.6.1.2).
fn versions(mut list: &[u8], comparison: Comparison) -> Option<BTreeSet<Version>> {
    let (mut versions, mut has_tag) = (BTreeSet::new(), false);
    loop {
        while let [b',' | b' ' | b'\t', rest @ ..] = list {
            list = rest;
        }
        if list.is_empty() {
            // The grammar allows an empty list, but it is usually a script's unset variable, and would not protect its write.
            return has_tag.then_some(versions);
        }
        let weak = list.strip_prefix(b"W/");
        let mut parts = weak.unwrap_or(list).strip_prefix(b"\"")?.splitn(2, |byte| *byte == b'"');
        let (opaque, rest) = (parts.next()?, parts.next()?.trim_ascii_start());
        if opaque.iter().any(|byte| matches!(byte, 0..=b' ' | 0x7f)) || !matches!(rest, [] | [b',', ..]) {
            return None;
        }
        if weak.is_none() || comparison == Comparison::Weak {
            let version = std::str::from_utf8(opaque).ok().and_then(|text| text.parse::<Version>().ok());
            versions.extend(version.filter(|version| version.to_string().as_bytes() == opaque));
        }
        (list, has_tag) = (rest, true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(if_match: &[&str], if_none_match: &[&str]) -> Result<Conditions, Problem> {
        let mut headers = HeaderMap::new();
        for (name, lines) in [(header::IF_MATCH, if_match), (header::IF_NONE_MATCH, if_none_match)] {
            for line in lines {
                headers.append(&name, line.parse().unwrap());
            }
        }
        Conditions::parse(&headers)
    }

    #[test]
    fn malformed_conditions_are_never_ignored() {
        let lines =
            ["17", "\"17", "17\"", "w/\"17\"", "W/ \"17\"", "\"1\" \"2\"", "\"1 7\"", "*, \"1\"", "", ","];
        for lines in lines.iter().map(std::slice::from_ref).chain([&["*", "\"1\""][..]]) {
            assert!(matches!(parse(lines, &[]), Err(Problem::BadRequest(_))), "{lines:?}");
            assert!(matches!(parse(&[], lines), Err(Problem::BadRequest(_))), "{lines:?}");
        }
    }

    #[test]
    fn what_goes_into_the_log_never_allows_more_than_the_headers() {
        let forms: [&[&str]; 8] = [
            &[],
            &["*"],
            &["\"1\""],
            &["W/\"2\""],
            &["\"1\", \"2\""],
            &["\"2\"", "\"4\""],
            &["\"01\""],
            &["\"0\""],
        ];
        let states = [None, Some(1), Some(2), Some(3), Some(4), Some(5)];
        for (if_match, if_none_match) in forms.iter().flat_map(|a| forms.iter().map(move |b| (a, b))) {
            let conditions = parse(if_match, if_none_match).unwrap();
            let holds = |state: &Option<Version>| conditions.evaluate(*state) == Verdict::Proceed;
            if let Some(expect) = conditions.as_expect() {
                assert!(states.iter().all(|it| expect.is_met_by(*it) == holds(it)), "{conditions:?}");
            }
            for read in states.into_iter().filter(holds) {
                for index in read.unwrap_or(0)..=5 {
                    let expect = conditions.expect_after(read, index);
                    assert!(expect.is_met_by(read), "{conditions:?}");
                    let mut later = states.iter().filter(|it| it.is_none_or(|version| version > index));
                    assert!(later.all(|it| !expect.is_met_by(*it) || holds(it)), "{conditions:?} at {index}");
                }
            }
        }
    }
}
