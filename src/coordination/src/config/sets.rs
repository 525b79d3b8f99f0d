//! Lists and summarizes the sets in a namespace.
//!
//! Counting flags and secrets means reading whole releases, so we cache those counts until clients
//! get a different release.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use configuration::report::{Report, Status};
use configuration::secret::{Vault, is_sealed};
use configuration::set::ConfigSet;
use model::{Identity, KeyRange, RangeRequest, Revision};
use node::{Entry, FolderRequest};
use recipes::config::{Content, Item, Rollout, all_sets, number, part, parts_of};
use recipes::names::Namespace;

use crate::config::error::Error;
use crate::config::release;
use crate::config::state::SetCounts;
use crate::coordinator::Coordinator;
use crate::read_at::{ReadAt, bytes_of};

/// The maximum number of sets whose counts we cache.
const COUNTED_SETS_MAX: usize = 10_000;

/// How many client reports we hold in memory while counting them.
const REPORTS_AT_ONCE: i64 = 2000;

/// The state of a set at one revision.
#[derive(Debug)]
pub struct Summary {
    /// The number of the live release.
    pub live: Option<u64>,
    /// The number of the newest release.
    pub newest: Option<u64>,
    /// The set's latest rollout.
    pub rollout: Option<Rollout>,
    /// The number of clients that have reported their status and still have an open session.
    pub clients: i64,
    /// The number of those clients that failed to apply the live release or rejected it.
    pub failed_clients: usize,
    /// Counts of the set's flags and secrets.
    pub counts: SetCounts,
}

/// The result of a search: the set that owns the first key in the range (if any), and the next key
/// that could belong to a different set.
pub type Found = (Option<ConfigSet>, Bytes);

/// Finds the set that owns the first key in `range`, and returns it along with the revision
/// that it was read at.
///
/// `range` must extend to the end of the sets of `namespace`. The read happens at revision `at`, or
/// at the latest revision if `at` is zero.
///
/// # Errors
///
/// Returns the same errors as [`node::Handle::range`].
pub async fn next_set(
    coordinator: &Coordinator,
    caller: &Identity,
    namespace: &Namespace,
    range: &KeyRange,
    at: Revision,
) -> Result<(Revision, Option<Found>), node::Error> {
    // Unlike a range read, this doesn't count the remaining keys.
    let first = FolderRequest {
        prefix: all_sets(namespace).into(),
        from: range.start().clone(),
        revision: at,
        limit: 1,
        serializable: at > Revision::ZERO,
        names_only: true,
        ..FolderRequest::default()
    };
    let first = coordinator.handle.folder(caller, first).await?;
    let found = first.entries.into_iter().find_map(Entry::into_key);
    Ok((first.at, found.map(|kv| set_of_key(namespace, &kv.key))))
}

/// Summarizes the state of a set.
///
/// # Errors
///
/// Returns [`Error::Read`] if a read on the caller's behalf fails.
pub async fn summary(at: ReadAt<'_>, set: &ConfigSet, vault: &Vault) -> Result<Summary, Error> {
    let live = at.key(set.key(part::LIVE)).await.map_err(Error::Read)?;
    let newest = at.key(set.key(part::LATEST)).await.map_err(Error::Read)?;
    let rollout = at.key(set.key(part::ROLLOUT)).await.map_err(Error::Read)?;
    let live = live.and_then(|kv| number(&kv.value));
    let rollout = rollout.and_then(|kv| Rollout::parse(&kv.value));
    let active = rollout.as_ref().filter(|rollout| rollout.state.is_active());
    let rolling = active.map(|rollout| rollout.version);
    Ok(Summary {
        live,
        newest: newest.and_then(|kv| number(&kv.value)),
        clients: at
            .count(set.key(part::CLIENTS))
            .await
            .map_err(Error::Read)?,
        failed_clients: failed_clients(at, set, live).await.map_err(Error::Read)?,
        counts: counts(at, set, vault, live, rolling).await?,
        rollout,
    })
}

async fn failed_clients(
    at: ReadAt<'_>,
    set: &ConfigSet,
    live: Option<u64>,
) -> Result<usize, node::Error> {
    let has_failed = |report: &Report| {
        Some(report.version) == live && matches!(report.status, Status::Failed | Status::Rejected)
    };
    let mut range = set.folder(part::CLIENTS);
    let mut failed = 0;
    loop {
        let page = RangeRequest::new(range.clone()).with_limit(REPORTS_AT_ONCE);
        let read = at.range(page).await?;
        let reports = read.kvs.iter().filter_map(|kv| Report::read(&kv.value));
        let count = || reports.filter(has_failed).count();
        failed += at
            .coordinator
            .render(at.caller, bytes_of(&read.kvs), count)
            .await;
        match read.kvs.last().filter(|_| read.more) {
            Some(last) => range = range.starting_at([&last.key[..], b"\0"].concat().into()),
            None => return Ok(failed),
        }
    }
}

async fn counts(
    at: ReadAt<'_>,
    set: &ConfigSet,
    vault: &Vault,
    live: Option<u64>,
    rolling: Option<u64>,
) -> Result<SetCounts, Error> {
    let counted = [
        release::identify(at.coordinator, at.caller, set, live).await?,
        release::identify(at.coordinator, at.caller, set, rolling).await?,
    ];
    let cache = &at.coordinator.shared.configs.counts;
    let known = cache.lock().get(&set.prefix()).copied();
    if let Some((_, counts)) = known.filter(|(known, _)| *known == counted) {
        return Ok(counts);
    }
    let live = release::local(at.coordinator, at.caller, set, live).await?;
    let flags = live.as_ref().map_or(0, |live| live.flag_keys().len());
    let live = live.map_or_else(Arc::default, |live| Arc::clone(live.content()));
    let rolling = release::content_or_empty(at.coordinator, at.caller, set, rolling).await?;
    let counts = SetCounts {
        flags,
        old_key_secrets: old_key_secrets(at, set, vault, &[&live, &rolling]).await,
    };
    let mut cache = cache.lock();
    if cache.len() >= COUNTED_SETS_MAX {
        cache.clear();
    }
    cache.insert(set.prefix(), (counted, counts));
    Ok(counts)
}

/// Counts the secrets in `contents` that the vault's first encryption key can't decrypt. Each item
/// key is only counted once.
async fn old_key_secrets(
    at: ReadAt<'_>,
    set: &ConfigSet,
    vault: &Vault,
    contents: &[&Content],
) -> usize {
    let mut sealed: Vec<(&String, &Item)> = Vec::new();
    for content in contents {
        sealed.extend(
            content
                .items
                .iter()
                .filter(|(_, item)| is_sealed(&item.value)),
        );
    }
    let bytes = sealed.iter().map(|(_, item)| item.value.len()).sum();
    let count = || {
        let old = sealed
            .iter()
            .filter(|(key, item)| vault.needs_other_key(set, key, item));
        old.map(|(key, _)| key).collect::<BTreeSet<_>>().len()
    };
    at.coordinator.render(at.caller, bytes, count).await
}

fn set_of_key(namespace: &Namespace, key: &Bytes) -> Found {
    let rest = std::str::from_utf8(key)
        .ok()
        .and_then(|key| key.strip_prefix(&all_sets(namespace)));
    let Some((app, env, part)) = rest.and_then(parts_of) else {
        return (None, [&key[..], b"\0"].concat().into());
    };
    // `0` comes right after `/` in byte order, so this sorts after all of the set's keys.
    let after = [&key[..key.len() - part.len() - 1], b"0"].concat().into();
    (ConfigSet::parse(namespace.clone(), app, env).ok(), after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_of_key_returns_config_set_and_position_to_resume_scan() {
        let found = |key: &'static str| {
            let (set, after) =
                set_of_key(&Namespace::default(), &Bytes::from_static(key.as_bytes()));
            (set, String::from_utf8(after.into()).unwrap())
        };
        let shop = |env: &str| Some(ConfigSet::parse(Namespace::default(), "shop", env).unwrap());
        assert_eq!(
            found("/default/config/shop/prod/secrets/a/b"),
            (shop("prod"), "/default/config/shop/prod0".to_owned())
        );
        assert_eq!(
            found("/default/config/shop/prod.eu/x"),
            (shop("prod.eu"), "/default/config/shop/prod.eu0".to_owned())
        );
        assert_eq!(
            found("/default/config/a b/c/d"),
            (None, "/default/config/a b/c0".to_owned())
        );
        assert_eq!(
            found("/default/config/shop/prod"),
            (None, "/default/config/shop/prod\0".to_owned())
        );
    }
}
