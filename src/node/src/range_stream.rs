//! Streams the result of a range read in parts.
//!
//! Every part is read at the same revision, and only one part is in memory at a time.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use model::{Identity, KeyRange, KeyValue, RangeRequest, Revision};
use state::{Page, PageBounds, PageEnd};

use crate::error::Error;
use crate::handle::Handle;
use crate::kv::KEYS_AT_ONCE;

/// The maximum number of keys in the first part, as in etcd. It's small so that a client that only
/// needs a few keys gets them immediately.
const FIRST_PART_KEYS: usize = 10;

/// A range read that returns its keys in parts. A clone resumes from the same position.
#[derive(Clone, Debug)]
pub struct RangeStream {
    handle: Handle,
    identity: Identity,
    request: RangeRequest,
    /// The portion of the range that we haven't read yet, or `None` once the stream has finished.
    rest: Option<KeyRange>,
    /// The store's revision when the first part was read.
    revision: Revision,
    sent: i64,
    keys_max: usize,
    bytes_max: usize,
}

/// One part of a streamed range read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangePart {
    /// The key-value pairs in this part, sorted by key.
    pub kvs: Vec<KeyValue>,
    /// A summary of the whole read, which is only set on the last part.
    pub end: Option<RangeEnd>,
}

/// The summary that comes with the last part of a streamed range read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeEnd {
    /// The store's revision when the first part was read.
    pub revision: Revision,
    /// Whether any keys were left out because of the request's limit.
    pub more: bool,
    /// The total number of keys in the range, regardless of the limit.
    pub count: i64,
}

impl Handle {
    /// Starts a streamed read that returns keys in order, in parts of roughly `part_bytes` bytes.
    ///
    /// The request's sort order and revision bounds are ignored. Every part is read at the
    /// requested revision or, if there isn't one, at the revision of the first part.
    ///
    /// # Errors
    ///
    /// A rejection, such as a missing permission, should be reported to the client.
    /// [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read, so
    /// retry with backoff or on another member.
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
    /// Returns the next part, or `None` after the last one.
    ///
    /// # Errors
    ///
    /// Returns [`model::Rejection::Compacted`] if the revision was compacted mid-stream, in which
    /// case the caller should start a new stream. Other rejections should be reported to the
    /// client. [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the
    /// read, so retry with backoff or on another member.
    ///
    /// The stream returns no more parts after any error.
    pub async fn next(&mut self) -> Result<Option<RangePart>, Error> {
        let Some(rest) = self.rest.take() else {
            return Ok(None);
        };
        // Check again for each part, since a slow reader may lose its permission mid-stream.
        self.handle.auth().permit_read(&self.identity, &rest)?;
        if self.request.count_only {
            let count = self.count(rest, self.request.revision).await?;
            self.handle.reject_skipped(self.request.revision)?;
            return Ok(Some(RangePart {
                kvs: Vec::new(),
                end: Some(count),
            }));
        }
        let page = self.read(rest).await?;
        if self.sent == 0 {
            self.handle.reject_skipped(self.request.revision)?;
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
            Some(_) if self.request.limit > 0 && self.sent >= self.request.limit => {
                let last = page.kvs.last().expect("only the last page can be empty");
                let unsent = self.count_after(last.key.clone()).await?;
                Some(RangeEnd {
                    revision: self.revision,
                    more: true,
                    count: self.sent + unsent,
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
        // A `keys_only` request can't take the fast path, because we still read the values and they
        // may be large.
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

    /// Doubles the number of keys per part if the last part was less than half full, as etcd does.
    ///
    /// etcd also halves the number after a part that was twice as large as allowed. We don't need
    /// to, because we cut a part off as soon as it's full.
    fn adapt(&mut self, bytes: usize) {
        if bytes < self.bytes_max / 2 {
            self.keys_max = self.keys_max.saturating_mul(2);
        }
    }

    /// Counts the keys that the limit left out.
    async fn count_after(&self, last_key: Bytes) -> Result<i64, Error> {
        let (range, at, keys) = (self.request.range.clone(), self.request.revision, self.sent);
        self.handle
            .read_blocking(&self.identity, move |reader| {
                let page = PageEnd {
                    range: &range,
                    last_key: &last_key,
                    keys,
                };
                reader.count_after(page, at)
            })
            .await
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
