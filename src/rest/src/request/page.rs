//! Paginates lists using a limit and a token for the next page.
//!
//! Every page is read at the same revision as the first, so a scan sees a snapshot. A token
//! contains that revision, the name of the list, and the last entry. It's opaque to clients, and is
//! laid out like this:
//!
//! ```text
//! token = base64url( format:u8(=1) revision:i64 prefix_length:u32 prefix after )
//!
//! Integers are big-endian.
//! ```

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut, Bytes};
use model::Revision;
use recipes::json_memory;
use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

use crate::problem::{Kind, Problem};
use crate::request::query::Positive;

const FORMAT: u8 = 1;

const LIMIT_DEFAULT: i64 = 100;

const LIMIT_MAX: i64 = 1000;

/// A page, event, or nested list is full once its entries take up this many bytes of memory.
const PAGE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A running total of the memory used by a page's entries. Clients control how large the entries
/// are, so limiting their number isn't enough.
#[derive(Debug, Default)]
pub(crate) struct PageSize(usize);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    /// The maximum number of entries, from 1 to 1000.
    pub(crate) limit: i64,
    /// Where the previous page ended, or `None` for the first page.
    pub(crate) from: Option<PageToken>,
}

/// Marks where a page ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageToken {
    /// The revision that all of the pages are read at.
    pub(crate) revision: Revision,
    /// The prefix that the entries share, which identifies the list.
    pub(crate) prefix: Bytes,
    /// The last entry, in a format that depends on the list.
    pub(crate) after: Bytes,
}

/// Query parameters for paginating a list.
#[derive(Default, PartialEq, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PageParams {
    /// The maximum number of items to return, from 1 to 1000. Defaults to 100. A page may contain
    /// fewer items even if there are more to come.
    #[param(value_type = Option<i64>)]
    limit: Option<Positive>,
    /// The `next_page_token` from the previous response, to fetch the next page.
    page_token: Option<String>,
}

impl PageSize {
    /// Adds an entry's size to the total and returns the entry.
    pub(crate) fn count<T: Serialize>(&mut self, entry: T) -> T {
        self.0 += serde_json::to_vec(&entry).map_or(0, |text| json_memory(&text));
        entry
    }

    /// Returns whether the page is full. An empty page never is.
    pub(crate) const fn is_full(&self) -> bool {
        self.0 >= PAGE_BYTES_MAX
    }
}

impl Page {
    /// Parses the `limit` and `page_token` parameters for the list identified by `prefix`.
    pub(crate) fn new(params: PageParams, prefix: &Bytes) -> Result<Self, Problem> {
        let limit = params.limit.map_or(LIMIT_DEFAULT, |limit| limit.0);
        if limit > LIMIT_MAX {
            return Err(Problem::invalid(format!(
                "`limit` must be between 1 and {LIMIT_MAX}"
            )));
        }
        let Some(token) = params.page_token else {
            return Ok(Self { limit, from: None });
        };
        let cursor = PageToken::parse(&token).filter(|cursor| cursor.prefix == *prefix);
        Ok(Self {
            limit,
            from: Some(cursor.ok_or_else(invalid_token)?),
        })
    }

    /// Returns the revision to read at, or zero for the latest.
    pub(crate) fn revision(&self) -> Revision {
        self.from
            .as_ref()
            .map_or(Revision::ZERO, |cursor| cursor.revision)
    }

    /// Converts a read error to a problem. If compaction has made the page unavailable, the problem
    /// says that the page has expired.
    pub(crate) fn problem(&self, error: impl Into<node::Error>) -> Problem {
        let problem = Problem::from_read_error(error);
        if self.from.is_some() && problem.kind() == Kind::RevisionCompacted {
            return Problem::new(
                Kind::PageExpired,
                "`page_token` has expired because its revision was compacted; start over from \
                 the first page",
            );
        }
        problem
    }
}

pub(crate) fn invalid_token() -> Problem {
    Problem::invalid("`page_token` is not valid for this list")
}

impl PageToken {
    fn parse(token: &str) -> Option<Self> {
        let mut bytes = Bytes::from(URL_SAFE_NO_PAD.decode(token).ok()?);
        if bytes.try_get_u8().ok()? != FORMAT {
            return None;
        }
        let revision = bytes.try_get_i64().ok().filter(|revision| *revision > 0)?;
        let prefix_length = usize::try_from(bytes.try_get_u32().ok()?).ok()?;
        if prefix_length > bytes.len() {
            return None;
        }
        let prefix = bytes.split_to(prefix_length);
        Some(Self {
            revision: Revision::new(revision),
            prefix,
            after: bytes,
        })
    }

    pub(crate) fn encode(&self) -> String {
        let mut bytes = Vec::with_capacity(13 + self.prefix.len() + self.after.len());
        bytes.put_u8(FORMAT);
        bytes.put_i64(self.revision.get());
        bytes.put_u32(
            u32::try_from(self.prefix.len()).expect("a prefix that came in a request is short"),
        );
        bytes.put_slice(&self.prefix);
        bytes.put_slice(&self.after);
        URL_SAFE_NO_PAD.encode(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor() -> PageToken {
        PageToken {
            revision: Revision::new(18_423),
            prefix: "/a/".into(),
            after: Bytes::from_static(b"/a/\xffz"),
        }
    }

    fn page(query: &str, prefix: &'static str) -> Result<Page, Problem> {
        Page::new(
            crate::request::query::parse(query)?,
            &Bytes::from_static(prefix.as_bytes()),
        )
    }

    #[test]
    fn page_token_preserves_list_position() {
        let token = cursor().encode();
        let page = page(&format!("page_token={token}&limit=7"), "/a/").unwrap();
        assert_eq!(
            page,
            Page {
                limit: 7,
                from: Some(cursor())
            }
        );
    }

    #[test]
    fn page_limit_defaults_to_100_and_rejects_over_1000() {
        assert_eq!(page("", "").unwrap().limit, 100);
        assert_eq!(page("limit=1000", "").unwrap().limit, 1000);
        assert!(page("limit=1001", "").is_err());
        assert!(page("limit=0", "").is_err());
    }

    #[test]
    fn foreign_and_malformed_page_tokens_are_rejected() {
        let token = cursor().encode();
        assert!(
            page(&format!("page_token={token}"), "/b/").is_err(),
            "of another list"
        );
        for broken in [
            &token[1..],
            &token[..6],
            "",
            "AAAA",
            "!",
            "AQAAAAAAAAAAAAAAAA",
        ] {
            assert!(
                page(&format!("page_token={broken}"), "/a/").is_err(),
                "{broken}"
            );
        }
        let mut bytes = URL_SAFE_NO_PAD.decode(&token).unwrap();
        bytes[9..13].copy_from_slice(&u32::MAX.to_be_bytes());
        assert!(
            page(
                &format!("page_token={}", URL_SAFE_NO_PAD.encode(bytes)),
                "/a/"
            )
            .is_err()
        );
    }

    #[test]
    fn compacted_revision_is_reported_as_page_expired_only_on_later_pages() {
        let first = Page {
            limit: 1,
            from: None,
        };
        let later = Page {
            limit: 1,
            from: Some(cursor()),
        };
        let compacted = || node::Error::from(model::Rejection::Compacted);
        assert_eq!(first.problem(compacted()).kind(), Kind::RevisionCompacted);
        assert_eq!(later.problem(compacted()).kind(), Kind::PageExpired);
    }
}
