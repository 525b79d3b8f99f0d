//! Manages a set's secret keys. The member encrypts their values before proposing them.

use std::collections::BTreeSet;

use configuration::exposure::exposed_keys;
use configuration::item::{Items, size};
use configuration::redaction::redact;
use configuration::secret::{Vault, is_sealed};
use configuration::set::ConfigSet;
use model::{Identity, KeyRange, KeyValue, RangeRequest};
use recipes::config::{Content, Item, number, part, version_of_release};

use crate::config::error::Error;
use crate::config::release;
use crate::config::store::{named, read_part};
use crate::coordinator::Coordinator;

/// The maximum number of releases to scan for a plaintext value, starting with the newest. A set
/// retains no more than about half this many, so the limit only matters if other software has
/// written releases.
const SEARCHED_RELEASES_MAX: usize = 200;

/// Where a search found plaintext values.
#[derive(Default)]
struct Plaintext {
    keys: BTreeSet<String>,
    releases: Vec<u64>,
}

/// Returns the set's secret keys, including those that have no item. The read is linearizable.
///
/// # Errors
///
/// Returns [`Error::Read`] if the read fails, or [`Error::Content`] if a key isn't valid UTF-8.
pub async fn keys(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
) -> Result<BTreeSet<String>, Error> {
    let marks = read_keys(coordinator, caller, set.folder(part::SECRETS)).await?;
    Ok(named(set, part::SECRETS, marks)?.into_keys().collect())
}

/// Returns the releases that contain any of `keys` in plaintext, oldest first. The read is
/// linearizable.
///
/// # Errors
///
/// Returns [`Error::Read`] if a read on the caller's behalf fails.
pub async fn releases_showing(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    keys: &BTreeSet<String>,
) -> Result<Vec<u64>, Error> {
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    let shown = |items: &Items| {
        let is_shown = |key: &&String| items.get(*key).is_some_and(|item| !is_sealed(&item.value));
        keys.iter().filter(is_shown).cloned().collect()
    };
    let found = find_plaintext(coordinator, caller, set, 0, shown).await?;
    Ok(found.releases)
}

/// Checks that no retained release has the value of one of `secrets` in plaintext, under any
/// spelling of its key. Returns the number of the newest release, since the result only holds until
/// there's a newer one.
///
/// We read every release on the caller's behalf, whatever the values are, so the result tells the
/// caller nothing that they couldn't look up.
pub(super) async fn check_unexposed(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    secrets: &Items,
) -> Result<u64, Error> {
    let (_, latest) = read_part(coordinator, caller, set, part::LATEST).await?;
    let shown = |items: &Items| exposed_keys(secrets, items);
    let found = find_plaintext(coordinator, caller, set, size(secrets), shown).await?;
    if !found.keys.is_empty() {
        return Err(Error::SecretExposed {
            keys: found.keys.into_iter().collect(),
            releases: found.releases,
        });
    }
    Ok(latest.and_then(|kv| number(&kv.value)).unwrap_or(0))
}

/// Checks that this member can decrypt all the secrets in the items we're about to send to clients.
/// If it can't, the clients' reads would fail.
///
/// # Errors
///
/// Returns [`Error::Content`] if a secret can't be decrypted. The operator has to restore the old
/// encryption key or write the secret again.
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

/// Redacts any secrets from release `version` that appear in `text`. The read is linearizable.
///
/// Only use this for callers that are allowed to read those secrets. Anyone else could confirm a
/// guess by seeing what gets redacted.
///
/// # Errors
///
/// Returns [`Error::NoRelease`] if the release doesn't exist, or [`Error::Read`] if a read fails.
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
    // The text is scanned once for each secret, so we count its length each time.
    let work = |(_, item): &(&String, &Item)| item.value.len() + text.len();
    let bytes = sealed.iter().map(work).sum();
    let hide = || {
        // Skip any secret we can't decrypt. This member can't have sent it, and we have no way to
        // search for it.
        let secrets = sealed
            .iter()
            .filter_map(|(key, item)| vault.open(set, key, item).ok());
        redact(text, secrets)
    };
    Ok(coordinator.render(caller, bytes, hide).await)
}

/// Encrypts any plaintext values whose keys are in `secrets`, and returns the items as they were.
pub(super) async fn seal(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    vault: &Vault,
    secrets: &BTreeSet<String>,
    content: &mut Content,
) -> Result<Items, Error> {
    let clear: Vec<_> = content
        .items
        .iter_mut()
        .filter(|(key, item)| secrets.contains(*key) && !is_sealed(&item.value))
        .collect();
    let bytes = clear.iter().map(|(_, item)| item.value.len()).sum();
    let seal = || {
        let mut plaintext = Items::new();
        for (key, item) in clear {
            plaintext.insert(key.clone(), item.clone());
            *item = vault.seal(set, key, item.clone())?;
        }
        Ok(plaintext)
    };
    coordinator.render(caller, bytes, seal).await
}

/// Searches the retained releases with `shown_keys`, which reads a release's items and `bytes` of
/// other data.
async fn find_plaintext(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    bytes: usize,
    shown_keys: impl Fn(&Items) -> Vec<String> + Sync,
) -> Result<Plaintext, Error> {
    let mut found = Plaintext::default();
    let all = read_keys(coordinator, caller, set.folder(part::ABOUT)).await?;
    for about in &all[all.len().saturating_sub(SEARCHED_RELEASES_MAX)..] {
        let version = version_of_release(&about.key);
        let content = release::content_or_empty(coordinator, caller, set, version).await?;
        let search = || shown_keys(&content.items);
        let bytes = bytes + size(&content.items);
        let shown = coordinator.render(caller, bytes, search).await;
        found.releases.extend(version.filter(|_| !shown.is_empty()));
        found.keys.extend(shown);
    }
    Ok(found)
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
