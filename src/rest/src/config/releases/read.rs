//! Reads releases and their metadata, through the cache.

use std::sync::Arc;

use bytes::Bytes;
use configuration::layers::Selection;
use configuration::release::Release;
use configuration::set::ConfigSet;
use model::{Identity, KeyRange, RangeRequest, Revision};
use recipes::config::{Content, about_key, release_key};

use crate::config::cache::Key;
use crate::config::releases::layered::{Effective, ReleaseId};
use crate::config::releases::metadata::ReleaseMetadata;
use crate::config::shared::Shared;
use crate::problem::{Kind, Problem};
use crate::state::Rest;

/// The release of a set with this number, if there is one. The read is linearizable.
pub(crate) async fn find_release(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    version: u64,
) -> Result<Option<Arc<Content>>, Problem> {
    rest.handle
        .confirm_reads()
        .await
        .map_err(Problem::of_read)?;
    let found = local_release(rest, caller, set, Some(version)).await?;
    Ok(found.map(|release| Arc::clone(release.content())))
}

/// The release with a number that the caller has read at this member, if there is one.
pub(crate) async fn local_release(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    version: Option<u64>,
) -> Result<Option<Arc<Release>>, Problem> {
    match locate(set, identify(rest, caller, set, version).await?) {
        Some((key, made_at)) => load(rest, caller, set, key, made_at).await,
        None => Ok(None),
    }
}

/// The release of a set with this number, or the problem that there is none.
pub(crate) async fn release_at(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    version: u64,
) -> Result<Arc<Content>, Problem> {
    let found = find_release(rest, caller, set, version).await?;
    found.ok_or_else(|| {
        let detail = format!("there is no release {version} of {}/{}", set.app, set.env);
        Problem::new(Kind::ConfigNotFound, detail)
    })
}

/// The content to which the changes of a release refer: that of release `version`, or none.
pub(crate) async fn base_at(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    version: Option<u64>,
) -> Result<Arc<Content>, Problem> {
    let found = local_release(rest, caller, set, version).await?;
    Ok(found.map_or_else(Arc::default, |release| Arc::clone(release.content())))
}

/// The metadata of a release.
pub(crate) async fn about(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    version: u64,
) -> Result<ReleaseMetadata, Problem> {
    let key = KeyRange::Single(about_key(&set.prefix(), version));
    let read = RangeRequest {
        serializable: true,
        ..RangeRequest::new(key)
    };
    let read = rest
        .handle
        .range(caller, read)
        .await
        .map_err(Problem::of_read)?;
    Ok(read
        .kvs
        .first()
        .map(|kv| ReleaseMetadata::read(&kv.value))
        .unwrap_or_default())
}

/// Looks up the releases of all layers at this member, and checks the caller's right to them.
pub(crate) async fn identify_layers(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
    versions: &[Option<u64>],
) -> Result<Vec<ReleaseId>, Problem> {
    let mut ids = Vec::with_capacity(versions.len());
    for (set, version) in selection.layers.iter().zip(versions) {
        ids.push(identify(rest, caller, set, *version).await?);
    }
    Ok(ids)
}

/// Checks the same rights as [`identify_layers`], without a read.
pub(crate) fn permit_layers(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
    versions: &[Option<u64>],
) -> Result<(), Problem> {
    for (set, version) in selection.layers.iter().zip(versions) {
        let Some(version) = version else { continue };
        let key = KeyRange::Single(release_key(&set.prefix(), *version));
        rest.handle
            .auth()
            .permit_read(caller, &key)
            .map_err(Problem::of_read)?;
    }
    Ok(())
}

impl Effective {
    /// Reads the layers at these versions from this member. A layer has no release if that was
    /// deleted.
    pub(crate) async fn read(
        rest: &Rest,
        caller: &Identity,
        selection: &Selection,
        versions: &[Option<u64>],
    ) -> Result<Self, Problem> {
        let ids = identify_layers(rest, caller, selection, versions).await?;
        Self::load(rest, caller, selection, ids).await
    }

    /// Loads the releases that [`identify_layers`] has found for this caller.
    pub(crate) async fn load(
        rest: &Rest,
        caller: &Identity,
        selection: &Selection,
        mut ids: Vec<ReleaseId>,
    ) -> Result<Self, Problem> {
        let mut releases = Vec::with_capacity(ids.len());
        for (set, id) in selection.layers.iter().zip(&mut ids) {
            let held = match locate(set, *id) {
                Some((key, made_at)) => Some(hold(rest, caller, set, key, made_at).await?),
                None => None,
            };
            if held.as_deref().is_none_or(Option::is_none) {
                id.made_at = None;
            }
            releases.push(held);
        }
        Ok(Self { ids, releases })
    }
}

async fn identify(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    version: Option<u64>,
) -> Result<ReleaseId, Problem> {
    let mut made_at = None;
    if let Some(version) = version {
        let probe = RangeRequest {
            keys_only: true,
            ..RangeRequest::new(KeyRange::Single(release_key(&set.prefix(), version)))
        };
        let read = rest
            .latest(caller)
            .range(probe)
            .await
            .map_err(Problem::of_read)?;
        made_at = read.kvs.first().map(|kv| kv.mod_revision);
    }
    Ok(ReleaseId { version, made_at })
}

/// The key and the revision of a release that exists.
fn locate(set: &ConfigSet, id: ReleaseId) -> Option<(Bytes, Revision)> {
    let (version, made_at) = id.version.zip(id.made_at)?;
    Some((release_key(&set.prefix(), version), made_at))
}

/// Loads a release, and counts its memory once for all holders of the caller's tenant.
async fn hold(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    key: Bytes,
    made_at: Revision,
) -> Result<Shared<Option<Arc<Release>>>, Problem> {
    let held_key = (caller.tenant().to_owned(), key.clone(), made_at);
    let counted = || async {
        let release = load(rest, caller, set, key, made_at).await?;
        let bytes = release.as_deref().map_or(0, Release::memory);
        let memory = rest
            .handle
            .reserve_followed(caller, set.namespace.as_str().as_bytes(), bytes)
            .map_err(Problem::of_read)?;
        Ok((release, memory))
    };
    rest.configs.releases.get_or_create(held_key, counted).await
}

/// Gets a release from the cache, or parses it. `None` if it has just been deleted, or if another
/// program wrote an invalid value to its key.
async fn load(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    key: Bytes,
    made_at: Revision,
) -> Result<Option<Arc<Release>>, Problem> {
    let cache_key = Key::Release(key.clone(), made_at);
    let read = || async {
        let _permit = rest
            .rendering
            .permit_to_read_release(caller, &set.namespace)
            .await;
        let stored = rest
            .latest(caller)
            .key(key)
            .await
            .map_err(Problem::of_read)?;
        let Some(kv) = stored.filter(|kv| kv.mod_revision == made_at) else {
            return Ok((None, 0));
        };
        let parse = || Content::read(&kv.value).map(Release::new);
        let release = rest.render(caller, kv.value.len(), parse).await;
        let bytes = release.as_ref().map_or(0, Release::memory);
        Ok((release.map(Arc::new), bytes))
    };
    let cached = rest
        .configs
        .cache
        .get_or_make(caller.tenant(), cache_key, read);
    cached.await.map(Arc::unwrap_or_clone)
}
