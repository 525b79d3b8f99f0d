//! Reads of one client at one revision of the local store.

use bytes::Bytes;
use model::{Identity, KeyRange, KeyValue, RangeRequest, RangeResponse, Revision};
use node::Error;
use tokio::task::yield_now;

use crate::coordinator::Coordinator;
use crate::rendering::INLINE_BYTES_MAX;

/// Reads from the store of this member at `revision`, which it has applied. Zero is the newest.
#[derive(Clone, Copy, Debug)]
pub struct ReadAt<'a> {
    /// The member.
    pub coordinator: &'a Coordinator,
    /// The client, whose rights each read needs.
    pub caller: &'a Identity,
    /// The revision.
    pub revision: Revision,
}

impl Coordinator {
    /// Reads of `caller` at `revision`.
    #[must_use]
    pub const fn at<'a>(&'a self, caller: &'a Identity, revision: Revision) -> ReadAt<'a> {
        ReadAt {
            coordinator: self,
            caller,
            revision,
        }
    }

    /// Reads of `caller` at the newest revision of this member.
    #[must_use]
    pub const fn latest<'a>(&'a self, caller: &'a Identity) -> ReadAt<'a> {
        self.at(caller, Revision::ZERO)
    }
}

impl ReadAt<'_> {
    /// Reads a range. Lets other tasks run after a large response, because a request can read
    /// thousands of records.
    ///
    /// # Errors
    ///
    /// Those of [`node::Handle::range`].
    pub async fn range(self, range: RangeRequest) -> Result<RangeResponse, Error> {
        let range = RangeRequest {
            serializable: true,
            ..range.at(self.revision)
        };
        let read = self.coordinator.handle.range(self.caller, range).await?;
        if bytes_of(&read.kvs) > INLINE_BYTES_MAX {
            yield_now().await;
        }
        Ok(read)
    }

    /// Reads a key, if it exists.
    ///
    /// # Errors
    ///
    /// Those of [`node::Handle::range`].
    pub async fn key(self, key: Bytes) -> Result<Option<KeyValue>, Error> {
        Ok(self
            .range(RangeRequest::new(KeyRange::Single(key)))
            .await?
            .kvs
            .pop())
    }

    /// Counts the keys with `prefix`.
    ///
    /// # Errors
    ///
    /// Those of [`node::Handle::range`].
    pub async fn count(self, prefix: Bytes) -> Result<i64, Error> {
        let keys = RangeRequest {
            count_only: true,
            ..RangeRequest::new(KeyRange::prefix(prefix))
        };
        Ok(self.range(keys).await?.count)
    }
}

/// Size of keys with their values in bytes.
pub fn bytes_of<'a>(kvs: impl IntoIterator<Item = &'a KeyValue>) -> usize {
    kvs.into_iter()
        .map(|kv| kv.key.len() + kv.value.len())
        .sum()
}
