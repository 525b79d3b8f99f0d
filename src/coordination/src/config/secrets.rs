//! The secret keys of a set. The member encrypts each value of such a key before it proposes it.

use std::collections::BTreeSet;

use configuration::item::size;
use configuration::redaction::redact;
use configuration::secret::{Vault, is_sealed};
use configuration::set::ConfigSet;
use model::{Identity, KeyRange, KeyValue, RangeRequest};
use recipes::config::{Content, Item, part, version_of_release};

use crate::config::error::Error;
use crate::config::release;
use crate::config::store::named;
use crate::coordinator::Coordinator;

/// Number of the newest releases that are searched for a plaintext value. A set keeps at most about
/// half as many, so the limit matters only if other programs have written releases.
const SEARCHED_RELEASES_MAX: usize = 200;

/// The secret keys of `set`, also those without an item. The read is linearizable.
///
/// # Errors
///
/// [`Error::Read`], or [`Error::Content`] if a key is not UTF-8.
pub async fn keys(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
) -> Result<BTreeSet<String>, Error> {
    let marks = read_keys(coordinator, caller, set.folder(part::SECRETS)).await?;
    Ok(named(set, part::SECRETS, marks)?.into_keys().collect())
}

/// The releases that have one of `keys` in the clear, oldest first. The read is linearizable.
///
/// # Errors
///
/// [`Error::Read`] if the member cannot read for the caller.
pub async fn releases_showing(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    keys: &BTreeSet<String>,
) -> Result<Vec<u64>, Error> {
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    let all = read_keys(coordinator, caller, set.folder(part::ABOUT)).await?;
    let mut showing = Vec::new();
    for about in &all[all.len().saturating_sub(SEARCHED_RELEASES_MAX)..] {
        let version = version_of_release(&about.key);
        let content = release::content_or_empty(coordinator, caller, set, version).await?;
        let mut items = keys.iter().filter_map(|key| content.items.get(key));
        if items.any(|item| !is_sealed(&item.value)) {
            showing.extend(version);
        }
    }
    Ok(showing)
}

/// Refuses new items for clients, if this member cannot decrypt a secret among them. The clients'
/// reads would fail.
///
/// # Errors
///
/// [`Error::Content`]: the operator must put the old key back, or write the secret again.
pub(super) async fn check_readable(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    vault: &Vault,
    mut items: Vec<(&String, &Item)>,
) -> Result<(), Error> {
    items.retain(|(_, item)| is_sealed(&item.value));
    let bytes = items.iter().map(|(_, item)| item.value.len()).sum();
    let open = || {
        items
            .iter()
            .try_for_each(|(key, item)| vault.open(set, key, item).map(drop))
    };
    Ok(coordinator.render(caller, bytes, open).await?)
}

/// Hides the secrets of release `version` in `text`. Call it only for a caller that may read them,
/// because any other caller could test a guess by looking at what is hidden. The read is
/// linearizable.
///
/// # Errors
///
/// [`Error::NoRelease`] or [`Error::Read`].
pub async fn redacted(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    vault: &Vault,
    version: u64,
    text: &str,
) -> Result<String, Error> {
    let content = release::content(coordinator, caller, set, version).await?;
    let mut sealed: Vec<_> = content.items.iter().collect();
    sealed.retain(|(_, item)| is_sealed(&item.value));
    // The text is searched once for each secret, so its length counts for each.
    let work = |(_, item): &(&String, &Item)| item.value.len() + text.len();
    let bytes = sealed.iter().map(work).sum();
    let hide = || {
        // Skip a secret that no key decrypts: the member cannot have sent it, and cannot search for
        // it.
        let secrets = sealed
            .iter()
            .filter_map(|(key, item)| vault.open(set, key, item).ok());
        redact(text, secrets)
    };
    Ok(coordinator.render(caller, bytes, hide).await)
}

/// Encrypts the clear values of the keys `secrets` in `content`.
pub(super) async fn seal(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    vault: &Vault,
    secrets: &BTreeSet<String>,
    content: &mut Content,
) -> Result<(), Error> {
    let clear: Vec<_> = content
        .items
        .iter_mut()
        .filter(|(key, item)| secrets.contains(*key) && !is_sealed(&item.value))
        .collect();
    let bytes = clear.iter().map(|(_, item)| item.value.len()).sum();
    let seal = || {
        for (key, item) in clear {
            *item = vault.seal(set, key, item.clone())?;
        }
        Ok(())
    };
    coordinator.render(caller, bytes, seal).await
}

/// The content of an older release for a rollback. Its secrets get the present key, so that the
/// live release does not depend on a key that the operator is about to remove.
pub(super) async fn restored(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    vault: &Vault,
    version: u64,
) -> Result<Content, Error> {
    let old = release::content(coordinator, caller, set, version).await?;
    let restore = || {
        let mut content = Content::clone(&old);
        for (key, item) in &mut content.items {
            *item = vault.with_first_key(set, key, item.clone())?;
        }
        Ok(content)
    };
    coordinator.render(caller, size(&old.items), restore).await
}

async fn read_keys(
    coordinator: &Coordinator,
    caller: &Identity,
    range: KeyRange,
) -> Result<Vec<KeyValue>, Error> {
    let request = RangeRequest {
        keys_only: true,
        ..RangeRequest::new(range)
    };
    let read = coordinator.handle.range(caller, request).await;
    Ok(read.map_err(Error::Read)?.kvs)
}
