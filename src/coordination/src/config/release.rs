//! Reads releases by their numbers, through the cache.

use std::sync::Arc;

use bytes::Bytes;
use configuration::release::Release;
use configuration::set::ConfigSet;
use model::{Identity, KeyRange, RangeRequest, Revision};
use recipes::config::{Content, about_key, number, part, release_key};

use crate::config::cache::Key;
use crate::config::error::Error;
use crate::config::held_release::ReleaseId;
use crate::config::metadata::ReleaseMetadata;
use crate::config::store::{confirm_reads, read_part};
use crate::coordinator::Coordinator;

/// The number of the live release. The read is linearizable.
///
/// # Errors
///
/// [`Error::Read`] if the member cannot read for the caller.
pub async fn live(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
) -> Result<Option<u64>, Error> {
    let (_, kv) = read_part(coordinator, caller, set, part::LIVE).await?;
    Ok(kv.and_then(|kv| number(&kv.value)))
}

/// The content of a release. The read is linearizable.
///
/// # Errors
///
/// [`Error::NoRelease`] or [`Error::Read`].
pub async fn content(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    version: u64,
) -> Result<Arc<Content>, Error> {
    confirm_reads(coordinator).await?;
    let release = local(coordinator, caller, set, Some(version))
        .await?
        .ok_or_else(|| Error::no_release(set, version))?;
    Ok(Arc::clone(release.content()))
}

/// The content of a release whose number the caller has read at this member; empty if there is
/// none.
///
/// # Errors
///
/// [`Error::Read`] if the member cannot read for the caller.
pub async fn content_or_empty(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    version: Option<u64>,
) -> Result<Arc<Content>, Error> {
    let found = local(coordinator, caller, set, version).await?;
    Ok(found.map_or_else(Arc::default, |release| Arc::clone(release.content())))
}

/// The metadata of a release at this member; empty if there is none.
///
/// # Errors
///
/// [`Error::Read`] if the member cannot read for the caller.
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

/// The release with a number that the caller has read at this member, if there is one.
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

/// Looks up a release at this member, and checks the caller's right to it.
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

/// The key and the revision of a release that exists.
pub(super) fn locate(set: &ConfigSet, id: ReleaseId) -> Option<(Bytes, Revision)> {
    let (version, made_at) = id.version.zip(id.made_at)?;
    Some((release_key(&set.prefix(), version), made_at))
}

/// Gets a release from the cache, or parses it. `None` if it has just been deleted, or if another
/// program wrote an invalid value to its key.
pub(super) async fn load(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    key: Bytes,
    made_at: Revision,
) -> Result<Option<Arc<Release>>, Error> {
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
        let parse = || Content::read(&kv.value).map(Release::new);
        let release = coordinator.render(caller, kv.value.len(), parse).await;
        let bytes = release.as_ref().map_or(0, Release::memory);
        Ok((release.map(Arc::new), bytes))
    };
    let cached = coordinator
        .shared
        .configs
        .cache
        .get_or_make(caller.tenant(), cache_key, read);
    cached.await.map(Arc::unwrap_or_clone)
}
