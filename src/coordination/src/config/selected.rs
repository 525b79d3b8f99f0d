//! Reads the release that's selected for a client.
//!
//! There are three steps: looking up the release number, loading the content, and rendering it. A
//! client that's already up to date only needs the first.

use std::sync::Arc;

use configuration::release::Release;
use configuration::selection::{Pointers, Selection};
use configuration::set::ConfigSet;
use model::{Identity, KeyRange, RangeRequest, Revision};
use node::{Consistency, Freshness, Unavailable};
use recipes::config::part;

use crate::cache::Key;
use crate::config::error::Error;
use crate::config::held_release::{HeldRelease, ReleaseId};
use crate::config::release::{identify, load, locate};
use crate::coordinator::Coordinator;

/// The release selected for a client at a particular revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lookup {
    /// The ID of the selected release.
    pub id: ReleaseId,
    /// The revision at which the release was selected.
    pub revision: Revision,
    /// Whether the leader confirmed the revision.
    pub freshness: Freshness,
    /// Whether the release belongs to an active rollout.
    pub is_rolling_out: bool,
}

/// Looks up a client's current release.
///
/// # Errors
///
/// Returns [`Error::Read`] if a read on the caller's behalf fails. A stale read that finds no
/// release also fails, since there may actually be one.
pub async fn lookup(
    coordinator: &Coordinator,
    caller: &Identity,
    selection: &Selection,
    consistency: Consistency,
) -> Result<Lookup, Error> {
    let prepared = coordinator.handle.prepare_reads(consistency).await;
    let freshness = prepared.map_err(|error| Error::Read(error.into()))?;
    let (revision, pointers) =
        pointers(coordinator, caller, &selection.set, Revision::ZERO).await?;
    let id = identify(
        coordinator,
        caller,
        &selection.set,
        pointers.version(selection),
    )
    .await?;
    if freshness == Freshness::Stale && id.made_at.is_none() {
        return Err(Error::Read(Unavailable::NoLeader.into()));
    }
    Ok(Lookup {
        id,
        revision,
        freshness,
        is_rolling_out: pointers.is_rolling_out(id.version),
    })
}

/// Reads `live` and the rollout from the local store at revision `at`, or at the latest revision if
/// `at` is zero.
///
/// Returns the pointers and the revision they were read at.
///
/// # Errors
///
/// Returns [`Error::Read`] if a read on the caller's behalf fails.
pub async fn pointers(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    at: Revision,
) -> Result<(Revision, Pointers), Error> {
    let live = RangeRequest::new(KeyRange::Single(set.key(part::LIVE)));
    let live = coordinator
        .at(caller, at)
        .range(live)
        .await
        .map_err(Error::Read)?;
    // Both keys must be read at the same revision. Completing a rollout changes them together, so
    // reading them at different revisions could send a client back to the previous release.
    let at = if at == Revision::ZERO {
        live.revision
    } else {
        at
    };
    let rollout = coordinator
        .at(caller, at)
        .key(set.key(part::ROLLOUT))
        .await
        .map_err(Error::Read)?;
    let mut pointers = Pointers::default();
    pointers.set_live(live.kvs.first().map(|kv| &*kv.value));
    pointers.set_rollout(rollout.as_ref().map(|kv| &*kv.value));
    Ok((at, pointers))
}

/// Loads a release and holds it in memory. The caller's tenant is only charged for it once, however
/// many holders there are.
///
/// `id` must come from this caller's own [`Lookup`], because that's where permissions are checked.
///
/// # Errors
///
/// Returns [`Error::Read`] if a read fails or the caller is over its memory limit for watched keys.
pub async fn hold(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    mut id: ReleaseId,
) -> Result<HeldRelease, Error> {
    let Some((key, made_at)) = locate(set, id) else {
        return Ok(HeldRelease { id, release: None });
    };
    let held_key = (caller.tenant().to_owned(), key.clone(), made_at);
    let counted = || async {
        let release = load(coordinator, caller, set, key, made_at).await?;
        let bytes = release.as_deref().map_or(0, Release::memory);
        Ok((release, reserve(coordinator, caller, set, bytes)?))
    };
    let releases = &coordinator.shared.configs.releases;
    let release = releases.get_or_create(held_key, counted).await?;
    if release.is_none() {
        id.made_at = None;
    }
    Ok(HeldRelease {
        id,
        release: Some(release),
    })
}

/// Returns a release rendered as a document.
///
/// `render` runs once for all the callers that pass the same `variant`, so `variant` must encode
/// every input other than the release itself.
///
/// # Errors
///
/// Returns [`Error::Content`] with the error from `render` if rendering fails.
pub async fn document(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    release: &HeldRelease,
    variant: &str,
    render: impl FnOnce() -> Result<String, configuration::Error>,
) -> Result<Arc<String>, Error> {
    let render = || {
        let text = render()?;
        let bytes = text.capacity();
        Ok((text, bytes))
    };
    let key = Key::Document(format!("{} {:?}", scoped(set, variant), release.id));
    let make = || coordinator.render(caller, release.size(), render);
    let cache = &coordinator.shared.cache;
    cache.get_or_make(caller.tenant(), key, make).await
}

/// Charges `bytes` against the caller's memory limit for watched keys. Fails if the caller is
/// already over the limit.
pub(super) fn reserve(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    bytes: usize,
) -> Result<node::MemoryReservation, Error> {
    let namespace = set.namespace.as_str().as_bytes();
    coordinator
        .handle
        .reserve_watched(caller, namespace, bytes)
        .map_err(Error::Read)
}

/// Joins a set's names with a render variant. The result is unambiguous because the names can't
/// contain slashes.
pub(super) fn scoped(set: &ConfigSet, variant: &str) -> String {
    [set.namespace.as_str(), &set.app, &set.env, variant].join("/")
}
