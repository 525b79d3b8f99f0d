//! A range in parts, all at one revision, with memory for one part.

use std::sync::atomic::Ordering;

use model::{Identity, KeyRange, KeyValue, RangeRequest, Revision};
use state::{Page, PageBounds};

use crate::error::Error;
use crate::handle::{Handle, KEYS_AT_ONCE};

/// Number of keys in the first part (etcd's figure): a client that needs few keys gets them at
/// once.
const FIRST_PART_KEYS: usize = 10;

/// Stream of the parts of a range. A clone continues from the same position.
#[derive(Clone, Debug)]
pub struct RangeStream {
    handle: Handle,
    identity: Identity,
    request: RangeRequest,
    /// The range that is still to be read; `None` at the end.
    rest: Option<KeyRange>,
    /// Revision of the store when the first part was read.
    revision: Revision,
    sent: i64,
    keys_max: usize,
    bytes_max: usize,
}

/// A part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangePart {
    /// Its pairs, by key.
    pub kvs: Vec<KeyValue>,
    /// Summary of the range, with the last part.
    pub end: Option<RangeEnd>,
}

/// Summary of a whole range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeEnd {
    /// Revision of the store when the first part was read.
    pub revision: Revision,
    /// Whether the limit left keys out.
    pub more: bool,
    /// Number of keys in the range, regardless of the limit.
    pub count: i64,
}

impl Handle {
    /// Begins to read a range in parts, in the order of the keys. The requested order and the
    /// bounds of revisions are ignored. The parts are of one revision, the one asked for or that of
    /// the first part. A part holds about `part_bytes` bytes.
    ///
    /// # Errors
    ///
    /// A rejection, such as a missing permission: report it to the client. [`Error::Unavailable`]
    /// or [`Error::Fault`]: this member cannot serve the read; retry with backoff, or at another
    /// member.
    pub async fn range_stream(
        &self,
        identity: Identity,
        request: RangeRequest,
        part_bytes: usize,
    ) -> Result<RangeStream, Error> {
        request.check()?;
        if !request.serializable {
            self.confirm_reads().await?;
        }
        self.context()
            .metrics
            .ranges
            .fetch_add(1, Ordering::Relaxed);
        self.auth().permit_read(&identity, &request.range)?;
        Ok(RangeStream {
            handle: self.clone(),
            identity,
            rest: Some(request.range.clone()),
            revision: Revision::ZERO,
            sent: 0,
            keys_max: FIRST_PART_KEYS,
            bytes_max: part_bytes,
            request,
        })
    }
}

impl RangeStream {
    /// Returns the next part, or `None` after the last.
    ///
    /// # Errors
    ///
    /// [`model::Rejection::Compacted`]: the revision was compacted meanwhile; start a new stream.
    /// Report other rejections to the client. [`Error::Unavailable`] or [`Error::Fault`]: this
    /// member cannot serve the read; retry with backoff, or at another member. No part follows an
    /// error.
    pub async fn next(&mut self) -> Result<Option<RangePart>, Error> {
        let Some(rest) = self.rest.take() else {
            return Ok(None);
        };
        // A client can read slowly, and lose its rights meanwhile.
        self.handle.auth().permit_read(&self.identity, &rest)?;
        if self.request.count_only {
            let count = self.count(rest, self.request.revision).await?;
            return Ok(Some(RangePart {
                kvs: Vec::new(),
                end: Some(count),
            }));
        }
        let page = self.read(rest).await?;
        if self.sent == 0 {
            self.revision = page.revision;
            self.request.revision = page.at;
        }
        self.sent += i64::try_from(page.kvs.len()).unwrap_or(i64::MAX);
        self.adapt(page.bytes);
        let end = match page.next {
            None => Some(RangeEnd {
                revision: self.revision,
                more: false,
                count: self.sent,
            }),
            Some(key) if self.request.limit > 0 && self.sent >= self.request.limit => {
                let unsent = self
                    .count(self.request.range.starting_at(key), page.at)
                    .await?;
                Some(RangeEnd {
                    revision: self.revision,
                    more: true,
                    count: self.sent + unsent.count,
                })
            }
            Some(key) => {
                self.rest = Some(self.request.range.starting_at(key));
                None
            }
        };
        Ok(Some(RangePart { kvs: page.kvs, end }))
    }

    async fn read(&self, rest: KeyRange) -> Result<Page, Error> {
        let wanted = match usize::try_from(self.request.limit - self.sent) {
            Ok(left) if self.request.limit > 0 => left,
            _ => usize::MAX,
        };
        let keys_max = self.keys_max.min(wanted);
        let bounds = PageBounds {
            keys_max,
            bytes_max: self.bytes_max,
            keys_only: self.request.keys_only,
        };
        let requested = self.request.revision;
        // Even if only keys were requested, their values are read, and these can be long.
        let reader = &self.handle.context().reader;
        if keys_max <= KEYS_AT_ONCE
            && !self.request.keys_only
            && reader.skips_little(&rest, requested)
        {
            return Ok(reader.page(&rest, requested, bounds)?);
        }
        self.handle
            .read_blocking(&self.identity, move |reader| {
                reader.page(&rest, requested, bounds)
            })
            .await
    }

    /// etcd's rule: twice as many keys after a part that was less than half full. It takes half as
    /// many after one that was twice too large; here none is, because a part that is full ends.
    fn adapt(&mut self, bytes: usize) {
        if bytes < self.bytes_max / 2 {
            self.keys_max = self.keys_max.saturating_mul(2);
        }
    }

    async fn count(&self, range: KeyRange, at: Revision) -> Result<RangeEnd, Error> {
        let request = RangeRequest {
            count_only: true,
            ..RangeRequest::new(range).at(at)
        };
        let counted = self
            .handle
            .read_blocking(&self.identity, move |reader| reader.range(&request))
            .await?;
        Ok(RangeEnd {
            revision: counted.revision,
            more: false,
            count: counted.count,
        })
    }
}
