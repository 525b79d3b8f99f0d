//! Reads releases by number, going through the cache.

use std::sync::Arc;

use bytes::Bytes;
use configuration::release::Release;
use configuration::set::ConfigSet;
use configuration::summary::SummarizedContent;
use model::{Identity, KeyRange, RangeRequest, Revision};
use recipes::config::{Content, about_key, number, part, release_key};

use crate::cache::{Cache, Key};
use crate::config::error::Error;
use crate::config::held_release::ReleaseId;
use crate::config::metadata::ReleaseMetadata;
use crate::config::store::{confirm_reads, read_part};
use crate::coordinator::Coordinator;

/// Content that this member is about to propose. As long as this exists, loading the new release
/// doesn't have to parse the stored form.
pub(super) struct ProposedContent {
    pub(super) stored: Bytes,
    content: Arc<Content>,
}

impl ProposedContent {
    pub(super) fn new(
        coordinator: &Coordinator,
        set: &ConfigSet,
        content: Arc<Content>,
    ) -> Arc<Self> {
        let stored = content.write();
        let proposed = Arc::new(Self { stored, content });
        let cache = &coordinator.shared.cache;
        cache.set_hint(Key::Proposed(set.prefix()), &proposed);
        proposed
    }
}

/// Returns the number of the live release. The read is linearizable.
///
/// # Errors
///
/// Returns [`Error::Read`] if a read on the caller's behalf fails.
pub async fn live(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
) -> Result<Option<u64>, Error> {
    let (_, kv) = read_part(coordinator, caller, set, part::LIVE).await?;
    Ok(kv.and_then(|kv| number(&kv.value)))
}

/// Returns the content of a release. The read is linearizable.
///
/// # Errors
///
/// Returns [`Error::NoRelease`] if the release doesn't exist, or [`Error::Read`] if a read fails.
pub async fn content(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    version: u64,
) -> Result<Arc<SummarizedContent>, Error> {
    confirm_reads(coordinator).await?;
    let release = local(coordinator, caller, set, Some(version))
        .await?
        .ok_or_else(|| Error::no_release(set, version))?;
    Ok(Arc::clone(release.content()))
}

/// Returns the content of a release, or empty content if there's no such release.
///
/// The caller must have read `version` on this member.
///
/// # Errors
///
/// Returns [`Error::Read`] if a read on the caller's behalf fails.
pub async fn content_or_empty(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    version: Option<u64>,
) -> Result<Arc<SummarizedContent>, Error> {
    let found = local(coordinator, caller, set, version).await?;
    Ok(found.map_or_else(Arc::default, |release| Arc::clone(release.content())))
}

/// Reads a release's metadata from the local store. The result is empty if there isn't any.
///
/// # Errors
///
/// Returns [`Error::Read`] if a read on the caller's behalf fails.
pub async fn metadata(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    version: u64,
) -> Result<ReleaseMetadata, Error> {
    let stored = coordinator
        .latest(caller)
        .key(about_key(&set.prefix(), version))
        .await
        .map_err(Error::Read)?;
    Ok(stored
        .map(|kv| ReleaseMetadata::read(&kv.value))
        .unwrap_or_default())
}

/// Reads a release from the local store. The caller must have read `version` on this member.
pub(super) async fn local(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    version: Option<u64>,
) -> Result<Option<Arc<Release>>, Error> {
    match locate(set, identify(coordinator, caller, set, version).await?) {
        Some((key, made_at)) => load(coordinator, caller, set, key, made_at).await,
        None => Ok(None),
    }
}

/// Looks up a release's ID in the local store, which also checks that the caller is allowed to read
/// the release.
pub(super) async fn identify(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    version: Option<u64>,
) -> Result<ReleaseId, Error> {
    let mut made_at = None;
    if let Some(version) = version {
        let probe = RangeRequest {
            keys_only: true,
            ..RangeRequest::new(KeyRange::Single(release_key(&set.prefix(), version)))
        };
        let read = coordinator
            .latest(caller)
            .range(probe)
            .await
            .map_err(Error::Read)?;
        made_at = read.kvs.first().map(|kv| kv.mod_revision);
    }
    Ok(ReleaseId { version, made_at })
}

/// Returns a release's key and the revision that created it, or `None` if the release doesn't
/// exist.
pub(super) fn locate(set: &ConfigSet, id: ReleaseId) -> Option<(Bytes, Revision)> {
    let (version, made_at) = id.version.zip(id.made_at)?;
    Some((release_key(&set.prefix(), version), made_at))
}

/// Returns a release from the cache, or parses it on a miss.
///
/// Returns `None` if the release was just deleted, or if other software wrote an invalid value to
/// its key.
pub(super) async fn load(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    key: Bytes,
    made_at: Revision,
) -> Result<Option<Arc<Release>>, Error> {
    let cache = &coordinator.shared.cache;
    let cache_key = Key::Release(key.clone(), made_at);
    let read = || async {
        let _permit = coordinator
            .read_permits()
            .permit_to_read_release(caller, &set.namespace)
            .await;
        let stored = coordinator
            .latest(caller)
            .key(key)
            .await
            .map_err(Error::Read)?;
        let Some(kv) = stored.filter(|kv| kv.mod_revision == made_at) else {
            return Ok((None, 0));
        };
        let parse = || parse(cache, set, &kv.value);
        let release = coordinator.render(caller, kv.value.len(), parse).await;
        let bytes = release.as_deref().map_or(0, Release::memory);
        Ok((release, bytes))
    };
    let cached = cache.get_or_make(caller.tenant(), cache_key, read);
    cached.await.map(Arc::unwrap_or_clone)
}

/// Builds a release from its stored form, reusing whatever it has in common with the last release
/// that we loaded for the set.
fn parse(cache: &Cache, set: &ConfigSet, stored: &[u8]) -> Option<Arc<Release>> {
    let content = match cache.hint::<ProposedContent>(&Key::Proposed(set.prefix())) {
        Some(proposed) if proposed.stored == stored => Arc::clone(&proposed.content),
        _ => Arc::new(Content::read(stored)?),
    };
    let last_loaded = Key::LastLoaded(set.prefix());
    let release = Arc::new(Release::new(content, cache.hint(&last_loaded).as_deref()));
    cache.set_hint(last_loaded, &release);
    Some(release)
}
