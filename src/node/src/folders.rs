//! Lists the contents of a prefix as keys and directories.
//!
//! A directory (`Folder` in the code) consists of all the keys that share the same prefix up to a
//! delimiter. The cost of finding a directory doesn't depend on how many keys it has.

use bytes::Bytes;
use model::{
    EffectivePermissions, Identity, KeyRange, KeyValue, PermissionKind, RangeRequest,
    RangeResponse, Revision,
};
use state::{PageBounds, PageEnd, ReadError, Reader};

use crate::auth::authentication::ReadPermission;
use crate::error::Error;
use crate::handle::Handle;
use crate::request_size::has_few_keys;

/// The maximum number of keys per read. Once we've seen a directory's first key, we skip the rest of
/// that directory.
const KEYS_AT_ONCE: usize = 64;

/// A page is full once its keys and values reach this many bytes.
const BYTES_MAX: usize = 4 << 20;

/// A request to list the entries under a prefix.
#[derive(Clone, Debug, Default)]
pub struct FolderRequest {
    /// The prefix to list.
    pub prefix: Bytes,
    /// The delimiter that ends a directory name. If it's empty, only keys are listed.
    pub delimiter: Bytes,
    /// Where the page starts. Use the previous page's [`Folder::next`], or leave it empty for the
    /// first page.
    pub from: Bytes,
    /// The revision to read at, or zero for the latest.
    pub revision: Revision,
    /// The maximum number of entries to return, which must be at least 1.
    pub limit: usize,
    /// Whether to read the local state without confirming it with a quorum.
    pub serializable: bool,
    /// Whether to omit values and skip counting the keys in directories.
    pub names_only: bool,
}

/// One page of the entries under a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Folder {
    /// The entries, in key order.
    pub entries: Vec<Entry>,
    /// Where the next page starts, or `None` if this is the last one.
    pub next: Option<Bytes>,
    /// The revision that the page was read at.
    pub at: Revision,
    /// The number of entries that were examined.
    pub visits: usize,
}

/// A key or directory in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// A key that isn't in any directory below the prefix.
    Key(KeyValue),
    /// A directory, which stands for all the keys in it.
    Folder {
        /// The common prefix of the directory's keys, including the delimiter.
        prefix: Bytes,
        /// The number of keys in the directory, or `None` if only names were requested.
        keys: Option<i64>,
    },
}

impl Entry {
    /// Returns the key-value pair, or `None` for a directory.
    #[must_use]
    pub fn into_key(self) -> Option<KeyValue> {
        match self {
            Self::Key(kv) => Some(kv),
            Self::Folder { .. } => None,
        }
    }
}

impl Handle {
    /// Lists the entries under a prefix.
    ///
    /// # Errors
    ///
    /// - A rejection, such as a missing permission, should be reported to the client.
    /// - [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read.
    ///   Retry with backoff or on another member.
    pub async fn folder(
        &self,
        identity: &Identity,
        request: FolderRequest,
    ) -> Result<Folder, Error> {
        self.search(identity, request, usize::MAX, |_| true).await
    }

    /// Finds the `wanted` entries under a prefix. The page is cut short once `visits_max` entries
    /// have been examined.
    ///
    /// # Errors
    ///
    /// - A rejection, such as a missing permission, should be reported to the client.
    /// - [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read.
    ///   Retry with backoff or on another member.
    pub async fn search(
        &self,
        identity: &Identity,
        request: FolderRequest,
        visits_max: usize,
        wanted: impl Fn(&Entry) -> bool + Send + Sync + 'static,
    ) -> Result<Folder, Error> {
        let all = RangeRequest::new(KeyRange::prefix(request.prefix.clone())).at(request.revision);
        let all = RangeRequest {
            serializable: request.serializable,
            ..all
        };
        self.read_part(identity, &all, move |reader| {
            read(reader, &request, visits_max, &wanted)
        })
        .await
    }

    /// Returns the first keys of a range in byte order, up to the request's `limit` and about 4
    /// MiB. The request must not sort or filter.
    ///
    /// # Errors
    ///
    /// - A rejection, such as a missing permission, should be reported to the client.
    /// - [`Error::Unavailable`] and [`Error::Fault`] mean that this member can't serve the read.
    ///   Retry with backoff or on another member.
    pub async fn first_of_range(
        &self,
        identity: &Identity,
        request: RangeRequest,
    ) -> Result<RangeResponse, Error> {
        let keys_max = usize::try_from(request.limit)
            .ok()
            .filter(|limit| *limit > 0)
            .unwrap_or(usize::MAX);
        let bounds = PageBounds {
            keys_max,
            bytes_max: BYTES_MAX,
            keys_only: request.keys_only,
        };
        let RangeRequest {
            range, revision, ..
        } = request.clone();
        self.read_part(identity, &request, move |reader| {
            let page = reader.page(&range, revision, bounds)?;
            let keys = i64::try_from(page.kvs.len()).unwrap_or(i64::MAX);
            let behind = match page.kvs.last().filter(|_| page.next.is_some()) {
                Some(last) => {
                    let end = PageEnd {
                        range: &range,
                        last_key: &last.key,
                        keys,
                    };
                    reader.count_after(end, page.at)?
                }
                None => 0,
            };
            Ok(RangeResponse {
                revision: page.revision,
                kvs: page.kvs,
                more: behind > 0,
                count: keys + behind,
            })
        })
        .await
    }

    /// Reads one page of a range. If the read might be slow, it runs off the request's thread so
    /// that other requests can continue.
    async fn read_part<T: Send + 'static>(
        &self,
        identity: &Identity,
        all: &RangeRequest,
        read: impl Fn(&Reader) -> Result<T, ReadError> + Send + Sync + 'static,
    ) -> Result<T, Error> {
        if !all.serializable {
            self.confirm_reads().await?;
        }
        let may_read =
            |permissions: &EffectivePermissions| permissions.may(PermissionKind::Read, &all.range);
        let permission = ReadPermission::check(self.auth().current(), identity, may_read)?;
        let reader = &self.context().reader;
        let is_short = all.revision == Revision::ZERO && has_few_keys(reader, &all.range);
        let part = if is_short {
            read(reader)?
        } else {
            self.read_blocking(identity, read).await?
        };
        permission.check_again(&self.auth().current())?;
        Ok(part)
    }
}

/// Lists the `wanted` entries in a directory, examining no more than `visits_max` entries.
///
/// # Errors
///
/// Fails if the store doesn't have the revision or can't be read.
pub fn read(
    reader: &Reader,
    request: &FolderRequest,
    visits_max: usize,
    wanted: impl Fn(&Entry) -> bool,
) -> Result<Folder, ReadError> {
    let all = KeyRange::prefix(request.prefix.clone());
    let mut bounds = PageBounds {
        keys_max: request.limit.saturating_add(1).min(KEYS_AT_ONCE),
        bytes_max: BYTES_MAX,
        keys_only: request.names_only,
    };
    let mut folder = Folder {
        entries: Vec::new(),
        next: None,
        at: request.revision,
        visits: 0,
    };
    let mut next = Some(request.from.clone().max(all.start().clone()));
    let mut bytes = 0;
    // The prefix of the most recent directory.
    let mut last: Option<Bytes> = None;
    while let Some(from) = next.take() {
        let rest = all.starting_at(from);
        if rest.is_empty() {
            break;
        }
        let page = reader.page(&rest, folder.at, bounds)?;
        (folder.at, next) = (page.at, page.next);
        bounds.keys_max = KEYS_AT_ONCE.min(2 * bounds.keys_max);
        for kv in page.kvs {
            if last
                .as_ref()
                .is_some_and(|prefix| kv.key.starts_with(prefix))
            {
                continue;
            }
            if folder.entries.len() >= request.limit
                || bytes >= BYTES_MAX
                || folder.visits >= visits_max
            {
                folder.next = Some(kv.key);
                return Ok(folder);
            }
            folder.visits += 1;
            last = folder_of(&kv.key, request);
            let size = kv.key.len() + kv.value.len();
            let mut entry = match &last {
                Some(prefix) => Entry::Folder {
                    prefix: prefix.clone(),
                    keys: None,
                },
                None => Entry::Key(kv),
            };
            if !wanted(&entry) {
                continue;
            }
            if let Entry::Folder { prefix, keys } = &mut entry
                && !request.names_only
            {
                *keys = Some(count(reader, prefix.clone(), folder.at)?);
            }
            bytes += size;
            folder.entries.push(entry);
        }
        // Skip the rest of that directory's keys.
        if let (Some(start), Some(prefix)) = (&next, &last)
            && start.starts_with(prefix)
        {
            next = match KeyRange::prefix(prefix.clone()) {
                KeyRange::Span { end, .. } => Some(end),
                KeyRange::From(_) | KeyRange::Single(_) => None,
            };
        }
    }
    Ok(folder)
}

/// Returns the prefix of the directory that contains `key`, if any.
fn folder_of(key: &Bytes, request: &FolderRequest) -> Option<Bytes> {
    let name = &key[request.prefix.len()..];
    let delimiter = &request.delimiter;
    if delimiter.is_empty() {
        return None;
    }
    let at = name
        .windows(delimiter.len())
        .position(|part| part == &delimiter[..])?;
    Some(key.slice(..request.prefix.len() + at + delimiter.len()))
}

/// Counts the keys that start with `prefix` at revision `at`, where zero means the latest.
///
/// # Errors
///
/// Fails if the store doesn't have the revision or can't be read.
pub fn count(reader: &Reader, prefix: Bytes, at: Revision) -> Result<i64, ReadError> {
    let range = RangeRequest::new(KeyRange::prefix(prefix)).at(at);
    Ok(reader
        .range(&RangeRequest {
            count_only: true,
            ..range
        })?
        .count)
}

#[cfg(test)]
mod tests {
    use model::PutRequest;

    use super::*;
    use crate::testing;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn listing_finds_directories_regardless_of_size() {
        let directory = tempfile::tempdir().unwrap();
        let node = testing::start(directory.path().join("a")).await;
        let handle = node.handle();
        let mut keys: Vec<String> = (0..3 * KEYS_AT_ONCE)
            .map(|number| format!("/a/many/{number}"))
            .collect();
        keys.extend(
            [
                "/a/few/1", "/a/few/2", "/a/key", "/a/many", "/a/z/1", "/b/1",
            ]
            .map(str::to_owned),
        );
        for key in keys {
            let put = PutRequest {
                key: key.into(),
                value: "v".into(),
                ..PutRequest::default()
            };
            handle.put(Identity::default(), put).await.unwrap();
        }
        let request = FolderRequest {
            prefix: "/a/".into(),
            delimiter: "/".into(),
            limit: 2,
            ..FolderRequest::default()
        };
        let mut found = Vec::new();
        let mut from = Bytes::new();
        let mut revision = Revision::ZERO;
        loop {
            let request = FolderRequest {
                from,
                revision,
                ..request.clone()
            };
            let part = handle.folder(&Identity::default(), request).await.unwrap();
            assert!(part.entries.len() <= 2 && (revision == Revision::ZERO || part.at == revision));
            revision = part.at;
            found.extend(part.entries.into_iter().map(|entry| match entry {
                Entry::Folder { prefix, keys } => (prefix, keys),
                Entry::Key(kv) => (kv.key, None),
            }));
            let Some(next) = part.next else { break };
            from = next;
        }
        let many = i64::try_from(3 * KEYS_AT_ONCE).unwrap();
        let expected = [
            ("/a/few/", Some(2)),
            ("/a/key", None),
            ("/a/many", None),
            ("/a/many/", Some(many)),
            ("/a/z/", Some(1)),
        ];
        assert_eq!(
            found,
            expected.map(|(name, keys)| (Bytes::from_static(name.as_bytes()), keys))
        );
        let all = FolderRequest {
            delimiter: Bytes::new(),
            names_only: true,
            limit: 1000,
            ..request.clone()
        };
        let all = handle.folder(&Identity::default(), all).await.unwrap();
        assert_eq!((all.entries.len(), all.next), (3 * KEYS_AT_ONCE + 5, None));
        let is_few = |entry: &Entry| {
            matches!(
                entry,
                Entry::Folder { prefix, .. } if prefix.ends_with(b"few/")
            )
        };
        let search = async |from, visits_max| {
            let request = FolderRequest {
                from,
                ..request.clone()
            };
            handle
                .search(&Identity::default(), request, visits_max, is_few)
                .await
                .unwrap()
        };
        assert_eq!(
            search(Bytes::new(), 9).await.entries,
            [Entry::Folder {
                prefix: "/a/few/".into(),
                keys: Some(2)
            }]
        );
        let part = search("/a/key".into(), 2).await;
        assert_eq!(
            (part.entries, part.next),
            (Vec::new(), Some("/a/many/0".into()))
        );
        let elsewhere = FolderRequest {
            from: "/b/".into(),
            ..request
        };
        assert_eq!(
            handle
                .folder(&Identity::default(), elsewhere)
                .await
                .unwrap()
                .entries,
            []
        );
        drop(handle);
        node.stop().await.unwrap();
    }
}
