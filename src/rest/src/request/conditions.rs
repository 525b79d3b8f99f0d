//! Handles conditional requests (`If-Match` and `If-None-Match`) and content negotiation
//! (`Accept`).
//!
//! An ETag that guards a write is a quoted number: either a key's `mod_revision` or a claim's
//! fencing token. The state machine checks the condition atomically with the write. Some reads use
//! other forms of ETag.

use axum::http::header::{ACCEPT, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use model::Revision;
use recipes::Expect;
use server::Effect;

use crate::operation::Operation;
use crate::problem::{Kind, Problem, ProblemExtensions};
use crate::request::header::short_header;

/// The header that requires a lock to be held. It's parsed in `lock/if_lock.rs`.
pub(crate) const IF_LOCK: HeaderName = HeaderName::from_static("if-lock");

/// The maximum number of tags in one header.
const TAGS_MAX: usize = 64;

/// The value of an `If-Match` or `If-None-Match` header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Tags {
    /// The wildcard, `*`.
    Any,
    /// Any of these tags. The list is never empty.
    Listed(Vec<Revision>),
}

impl Tags {
    /// Parses the header `name`, or returns `None` if it's absent.
    pub(crate) fn parse(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Self>, Problem> {
        let rejection = || {
            Problem::invalid(format!(
                "{name} must be \"*\" or a list of quoted numbers as returned in the ETag \
                 header, such as \"18423\""
            ))
        };
        let mut tags = Vec::new();
        for tag in tags_in(headers, name) {
            if tag == "*" {
                return Ok(Some(Self::Any));
            }
            if tags.len() == TAGS_MAX {
                return Err(Problem::invalid(format!(
                    "{name} is limited to {TAGS_MAX} ETags"
                )));
            }
            tags.push(revision(tag).ok_or_else(rejection)?);
        }
        Ok((!tags.is_empty()).then_some(Self::Listed(tags)))
    }

    /// Parses a header that may contain at most one tag.
    pub(crate) fn parse_one(
        headers: &HeaderMap,
        name: &HeaderName,
    ) -> Result<Option<Self>, Problem> {
        match Self::parse(headers, name)? {
            Some(Self::Listed(tags)) if tags.len() > 1 => Err(Problem::invalid(format!(
                "{name} must contain a single ETag for this operation"
            ))),
            tags => Ok(tags),
        }
    }

    /// Parses a mandatory `If-Match` header. `meaning` describes the revision in error messages.
    pub(crate) fn required(headers: &HeaderMap, meaning: &str) -> Result<Revision, Problem> {
        match Self::parse_one(headers, &IF_MATCH) {
            Ok(Some(Self::Listed(tags))) => Ok(tags[0]),
            Ok(Some(Self::Any)) | Err(_) => Err(Problem::invalid(format!(
                "If-Match must be set to {meaning} in double quotes, such as \"18423\"; \"*\" and \
                 lists aren't allowed for this operation"
            ))),
            Ok(None) => Err(Problem::new(
                Kind::PreconditionRequired,
                format!("If-Match is required; set it to {meaning} in double quotes"),
            )),
        }
    }

    pub(crate) fn matches(&self, revision: Revision) -> bool {
        match self {
            Self::Any => true,
            Self::Listed(tags) => tags.contains(&revision),
        }
    }
}

/// Rejects a conditional header that the operation doesn't declare, since we'd otherwise silently
/// ignore a condition that the client is relying on.
///
/// Reads may ignore `If-None-Match`, because a full response is always correct and caches add the
/// header on their own.
pub(crate) fn reject_ignored(operation: &Operation, headers: &HeaderMap) -> Result<(), Problem> {
    let reject = |header: HeaderName, name: &str| {
        if headers.contains_key(header) && !operation.takes(name) {
            return Err(Problem::invalid(format!(
                "this operation doesn't support {name}, so nothing was changed; see /docs for \
                 the conditional headers each operation accepts"
            )));
        }
        Ok(())
    };
    reject(IF_LOCK, "If-Lock")?;
    reject(IF_MATCH, "If-Match")?;
    if operation.facts.effect != Effect::Read {
        reject(IF_NONE_MATCH, "If-None-Match")?;
    }
    Ok(())
}

/// Returns whether the client already has `tag`, in which case a 304 is enough.
pub(crate) fn is_cached(headers: &HeaderMap, tag: &str) -> bool {
    cached_tags(headers).any(|cached| cached == tag || cached == "*")
}

/// Returns the tags in `If-None-Match`, including their quotes. The wildcard is returned as `*`.
pub(crate) fn cached_tags(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    tags_in(headers, &IF_NONE_MATCH)
}

/// Returns the tags from every line of a header. A line that isn't ASCII yields an empty tag, which
/// doesn't match anything.
///
/// We treat weak tags as strong, because compressing proxies add `W/` and the client sends it back.
fn tags_in<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = &'a str> + use<'a> {
    headers
        .get_all(name)
        .into_iter()
        .flat_map(|line| line.to_str().unwrap_or_default().split(','))
        .map(str::trim)
        .map(|tag| tag.strip_prefix("W/").unwrap_or(tag))
}

/// Parses a quoted number.
fn revision(tag: &str) -> Option<Revision> {
    let digits = tag.strip_prefix('"')?.strip_suffix('"')?;
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number
        .then(|| digits.parse().ok().map(Revision::new))
        .flatten()
}

pub(crate) fn etag(revision: Revision) -> HeaderValue {
    short_header(format_args!("\"{revision}\""))
}

/// Returns whether `Accept` explicitly lists `media_type`. Wildcards are ignored.
pub(crate) fn accepts(headers: &HeaderMap, media_type: &str) -> bool {
    let ranges = headers
        .get_all(ACCEPT)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    ranges
        .filter_map(|range| range.split(';').next())
        .any(|essence| essence.trim().eq_ignore_ascii_case(media_type))
}

/// Converts `If-Match` and `If-None-Match` to the conditions for writing a key with a TTL.
pub(crate) fn expectations(headers: &HeaderMap) -> Result<Vec<Expect>, Problem> {
    let matching = Tags::parse(headers, &IF_MATCH)?.map(|tags| match tags {
        Tags::Any => Expect::Present,
        Tags::Listed(tags) => Expect::WrittenAt(tags),
    });
    let differing = Tags::parse(headers, &IF_NONE_MATCH)?.map(|tags| match tags {
        Tags::Any => Expect::Absent,
        Tags::Listed(tags) => Expect::NotWrittenAt(tags),
    });
    Ok(matching.into_iter().chain(differing).collect())
}

/// Builds the error for a failed precondition.
///
/// `current` is the revision of the last write to `subject`, or zero if it doesn't exist.
/// `revision` is the revision at which the state machine answered.
pub(crate) fn conflict(subject: &str, current: Revision, revision: Revision) -> Problem {
    let detail = match current {
        Revision::ZERO => format!("{subject} does not exist"),
        current => format!("{subject} was last modified at revision {current}"),
    };
    let extensions = ProblemExtensions {
        current_revision: Some(current.get()),
        ..ProblemExtensions::default()
    };
    Problem::new(Kind::VersionConflict, detail)
        .seen_at(revision)
        .with(extensions)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(value: &'static str) -> Result<Option<Tags>, Problem> {
        Tags::parse(
            &HeaderMap::from_iter([(IF_MATCH, HeaderValue::from_static(value))]),
            &IF_MATCH,
        )
    }

    fn listed(revisions: &[i64]) -> Option<Tags> {
        Some(Tags::Listed(
            revisions
                .iter()
                .map(|revision| Revision::new(*revision))
                .collect(),
        ))
    }

    #[test]
    fn etags_parse_as_quoted_numbers() {
        assert_eq!(tags("\"18423\"").unwrap(), listed(&[18_423]));
        assert_eq!(tags("\"1\", W/\"2\"").unwrap(), listed(&[1, 2]));
        assert_eq!(tags("*").unwrap(), Some(Tags::Any));
        assert_eq!(Tags::parse(&HeaderMap::new(), &IF_MATCH).unwrap(), None);
        for value in [
            "18423",
            "\"\"",
            "\"abc\"",
            "\"1",
            "\"-1\"",
            "",
            "\"1\",",
            "\"9223372036854775808\"",
        ] {
            assert!(tags(value).is_err(), "{value}");
        }
    }

    #[test]
    fn if_none_match_accepts_weak_etags_and_checks_every_header_line() {
        let is_found = |lines: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(IF_NONE_MATCH, HeaderValue::from_static(line));
            }
            is_cached(&headers, "\"42.7.9\"")
        };
        for line in ["\"42.7.9\"", "W/\"42.7.9\"", "\"x\", W/\"42.7.9\"", "*"] {
            assert!(is_found(&[line]), "{line}");
            assert!(is_found(&["\"y\"", line]), "{line}");
        }
        for line in ["\"42\"", "\"42.8.9\"", "\"142.7.9\"", "42.7.9", ""] {
            assert!(!is_found(&[line]), "{line}");
        }
        assert!(!is_found(&[]));
    }

    #[test]
    fn header_that_expects_one_etag_rejects_multiple_etags() {
        let headers = HeaderMap::from_iter([(IF_MATCH, HeaderValue::from_static("\"1\", \"2\""))]);
        assert!(Tags::parse_one(&headers, &IF_MATCH).is_err());
    }

    #[test]
    fn accept_header_matches_only_media_types_it_names_explicitly() {
        let accept =
            |value: &'static str| HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static(value))]);
        assert!(accepts(
            &accept("text/html, Text/Event-Stream;q=0.5"),
            "text/event-stream"
        ));
        assert!(!accepts(&accept("*/*"), "text/event-stream"));
        assert!(!accepts(&HeaderMap::new(), "text/event-stream"));
    }
}
