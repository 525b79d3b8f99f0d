//! Namespaces: the list, their quotas and usage, and changes of quotas.

use bytes::Bytes;
use model::{Command, Identity, KeyRange, Revision, SetQuota, namespace_of};
use state::{Outcome, PageBounds, QuotaAccount, ReadError, Reader};

use crate::error::Error;
use crate::sub_handles::Namespaces;

/// Number of keys that are read together to find the next namespace. The first key is enough,
/// unless it is in no namespace.
const KEYS_AT_ONCE: usize = 16;

/// A part of the list of namespaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamePage {
    /// Their names, in the order of their keys.
    pub names: Vec<String>,
    /// Whether there are more.
    pub more: bool,
    /// Revision of the read.
    pub revision: Revision,
}

impl Namespaces<'_> {
    /// Quota and usage of a namespace in the local state; `None` without a quota.
    #[must_use]
    pub fn quota_account(self, namespace: &str) -> Option<QuotaAccount> {
        self.handle
            .context()
            .reader
            .quota_account(namespace.as_bytes())
    }

    /// The names of the namespaces that have a quota in the local state.
    #[must_use]
    pub fn with_quota(self) -> Vec<String> {
        let accounts = self.handle.context().reader.quota_accounts();
        accounts
            .iter()
            .map(|(name, _)| String::from_utf8_lossy(name).into_owned())
            .collect()
    }

    /// The namespaces after `after`, at most `limit`: those that have keys at a revision (zero:
    /// now), or a quota. The duration does not depend on the number of their keys.
    ///
    /// # Errors
    ///
    /// [`model::Rejection::Compacted`]: the revision is gone; start the list again. Other
    /// rejections refuse the request, for example of a client that is not root.
    /// [`Error::Unavailable`] or [`Error::Fault`]: this member cannot serve the read; retry with
    /// backoff, or at another member.
    pub async fn list(
        self,
        identity: &Identity,
        revision: Revision,
        after: String,
        limit: usize,
    ) -> Result<NamePage, Error> {
        self.handle.confirm_reads().await?;
        self.handle.auth().permit_root(identity)?;
        let revision = if revision > Revision::ZERO {
            revision
        } else {
            self.handle.revision()
        };
        self.handle
            .read_blocking(identity, move |reader| {
                names(reader, revision, &after, limit)
            })
            .await
    }

    /// Sets or removes the quota of a namespace. Before its first quota applies, all its keys are
    /// counted. Writes wait for that: about a second for a million keys.
    ///
    /// # Errors
    ///
    /// A rejection, for example of a client that is not root: nothing was written.
    /// [`Error::Unavailable`]: retry with backoff, but if `outcome_unknown()` is true, the write
    /// may still commit. It may also commit after [`Error::Fault`].
    pub async fn set_quota(self, identity: Identity, change: SetQuota) -> Result<Revision, Error> {
        match self
            .handle
            .propose(identity, Command::SetQuota(change))
            .await?
        {
            (revision, Outcome::QuotaSet) => Ok(revision),
            (_, other) => unreachable!("a quota had the outcome {other:?}"),
        }
    }
}

fn names(
    reader: &Reader,
    revision: Revision,
    after: &str,
    limit: usize,
) -> Result<NamePage, ReadError> {
    let mut names = Vec::new();
    let mut start = behind(after);
    while names.len() <= limit {
        let Some(name) = first_with_keys(reader, revision, start)? else {
            break;
        };
        start = behind(&name);
        names.push(name);
    }
    let with_quotas = reader
        .quota_accounts()
        .into_iter()
        .map(|(name, _)| String::from_utf8_lossy(&name).into_owned());
    names.extend(with_quotas.filter(|name| keys_of(name) > keys_of(after)));
    names.sort_by_cached_key(|name| keys_of(name));
    names.dedup();
    let more = names.len() > limit;
    names.truncate(limit);
    Ok(NamePage {
        names,
        more,
        revision,
    })
}

/// Prefix of the keys of a namespace; without a name, the prefix of all namespaces.
fn keys_of(name: &str) -> String {
    if name.is_empty() {
        "/".to_owned()
    } else {
        format!("/{name}/")
    }
}

/// Start of the keys in the namespaces after `name`: `0` follows the slash in byte order.
fn behind(name: &str) -> Bytes {
    if name.is_empty() {
        Bytes::from_static(b"/")
    } else {
        format!("/{name}0").into()
    }
}

/// Returns the first namespace with a key from `start` on whose name is valid UTF-8.
fn first_with_keys(
    reader: &Reader,
    revision: Revision,
    start: Bytes,
) -> Result<Option<String>, ReadError> {
    let bounds = PageBounds {
        keys_max: KEYS_AT_ONCE,
        bytes_max: usize::MAX,
        keys_only: true,
    };
    let name_of = |key: &[u8]| {
        String::from_utf8(namespace_of(key)?.0.to_vec())
            .ok()
            .filter(|name| !name.is_empty())
    };
    let mut next = Some(start);
    while let Some(start) = next {
        let page = reader.page(
            &KeyRange::from_wire(start, Bytes::from_static(b"0")),
            revision,
            bounds,
        )?;
        if let Some(name) = page.kvs.iter().find_map(|kv| name_of(&kv.key)) {
            return Ok(Some(name));
        }
        next = page.next;
    }
    Ok(None)
}
