//! Reads releases and their metadata, through the cache.

use std::collections::BTreeMap;
use std::sync::Arc;

use configuration::item::{check_memory, size};
use configuration::layers::{Selection, merge};
use configuration::set::ConfigSet;
use model::{Identity, KeyRange, RangeRequest, Revision};
use recipes::config::{Content, Item, about_key, release_key};

use crate::config::releases::metadata::ReleaseMetadata;
use crate::config::shared::Shared;
use crate::problem::{Kind, Problem};
use crate::state::Rest;

/// Memory of a parsed release, and of each of its items, beside their texts.
const ENTRY_BYTES: usize = 200;

/// The release of a set with this number, if there is one.
pub(crate) async fn find_release(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    version: u64,
) -> Result<Option<Arc<Content>>, Problem> {
    let found = read_release(rest, caller, set, version).await?;
    Ok(found.map(|(_, release)| release))
}

/// The release of a set with this number, and the revision that made it.
async fn read_release(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    version: u64,
) -> Result<Option<(Revision, Arc<Content>)>, Problem> {
    let key = release_key(&set.prefix(), version);
    let _permit = rest
        .rendering
        .permit_to_read_release(caller, &set.namespace)
        .await;
    // Reads the key without its value first, to see whether the cached release is still in the
    // store.
    let single = || RangeRequest::new(KeyRange::Single(key.clone()));
    if let Some((made_at, release)) = rest.releases.get(&key) {
        let probe = RangeRequest {
            keys_only: true,
            serializable: true,
            ..single()
        };
        let probe = rest
            .handle
            .range(caller, probe)
            .await
            .map_err(Problem::of_read)?;
        if probe
            .kvs
            .first()
            .is_some_and(|kv| kv.mod_revision == made_at)
        {
            return Ok(Some((made_at, release)));
        }
    }
    let read = rest
        .handle
        .range(caller, single())
        .await
        .map_err(Problem::of_read)?;
    let Some(kv) = read.kvs.first() else {
        return Ok(None);
    };
    let parse = || {
        // After a change, many streams read the same release at once. Only the first one parses it.
        if let Some(cached) = rest
            .releases
            .get(&key)
            .filter(|(made_at, _)| *made_at == kv.mod_revision)
        {
            return Some(cached);
        }
        // Ignores values that another program wrote to this key.
        let release = Arc::new(Content::read(&kv.value)?);
        rest.releases.keep(
            key.clone(),
            kv.mod_revision,
            memory_of(&release),
            Arc::clone(&release),
        );
        Some((kv.mod_revision, release))
    };
    Ok(rest.render(caller, kv.value.len(), parse).await)
}

/// Estimates the memory of a parsed release in bytes.
fn memory_of(release: &Content) -> usize {
    let length = |text: &Option<String>| text.as_ref().map_or(0, String::len);
    let entries: usize = release
        .items
        .values()
        .map(|item| ENTRY_BYTES + length(&item.content_type))
        .sum();
    ENTRY_BYTES + length(&release.schema) + entries + size(&release.items)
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
    match version {
        Some(version) => Ok(find_release(rest, caller, set, version)
            .await?
            .unwrap_or_default()),
        None => Ok(Arc::default()),
    }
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

/// The releases of a configuration's layers. Their memory counts for the user, as the keys that it
/// follows.
#[derive(Debug)]
pub(crate) struct Effective {
    /// The release of each layer.
    pub(crate) versions: Vec<Option<u64>>,
    releases: Vec<Option<HeldRelease>>,
}

/// The release of a layer.
#[derive(Clone, Debug)]
struct HeldRelease {
    made_at: Revision,
    content: Shared<Arc<Content>>,
}

impl HeldRelease {
    async fn read(
        rest: &Rest,
        caller: &Identity,
        set: &ConfigSet,
        version: u64,
    ) -> Result<Option<Self>, Problem> {
        let Some((made_at, release)) = read_release(rest, caller, set, version).await? else {
            return Ok(None);
        };
        let counted = async move {
            let memory = rest
                .handle
                .reserve_followed(
                    caller,
                    set.namespace.as_str().as_bytes(),
                    memory_of(&release),
                )
                .map_err(Problem::of_read)?;
            Ok((release, memory))
        };
        let key = (
            caller.tenant().to_owned(),
            release_key(&set.prefix(), version),
            made_at,
        );
        let content = rest.releases.held.get_or_create(key, counted).await?;
        Ok(Some(Self { made_at, content }))
    }
}

impl Effective {
    /// Reads the layers at these versions. A layer has no release if that was deleted.
    pub(crate) async fn read(
        rest: &Rest,
        caller: &Identity,
        selection: &Selection,
        versions: Vec<Option<u64>>,
    ) -> Result<Self, Problem> {
        let mut releases = Vec::with_capacity(versions.len());
        for (set, version) in selection.layers.iter().zip(&versions) {
            releases.push(match version {
                Some(version) => HeldRelease::read(rest, caller, set, *version).await?,
                None => None,
            });
        }
        Ok(Self { versions, releases })
    }

    /// The versions of the releases, and the revisions that made them. They identify the items of
    /// the same layers.
    pub(crate) fn identity(&self) -> (&[Option<u64>], Vec<Option<Revision>>) {
        let made_at =
            |release: &Option<HeldRelease>| release.as_ref().map(|release| release.made_at);
        (&self.versions, self.releases.iter().map(made_at).collect())
    }

    /// The layers whose releases were deleted after `revision`, at which their versions were read.
    /// A later release can have the same number, if the whole set was deleted.
    pub(crate) fn deleted_after(&self, revision: Revision) -> Vec<usize> {
        let is_deleted = |layer: &usize| {
            let release = self.releases[*layer].as_ref();
            self.versions[*layer].is_some()
                && release.is_none_or(|release| release.made_at > revision)
        };
        (0..self.versions.len()).filter(is_deleted).collect()
    }

    /// Takes one layer from `other`.
    pub(crate) fn keep(&mut self, layer: usize, other: &Self) {
        self.versions[layer] = other.versions[layer];
        self.releases[layer].clone_from(&other.releases[layer]);
    }

    /// Size of the releases in bytes.
    pub(crate) fn size(&self) -> usize {
        self.releases
            .iter()
            .flatten()
            .map(|release| size(&release.content.items))
            .sum()
    }

    /// Refuses layers that together need too much memory in a response.
    pub(crate) fn check_memory(&self) -> Result<(), Problem> {
        let releases = self.releases.iter().flatten();
        Ok(check_memory(
            releases.flat_map(|release| &release.content.items),
        )?)
    }

    /// Whether a layer has a release.
    pub(crate) fn has_release(&self, layer: usize) -> bool {
        self.releases[layer].is_some()
    }

    /// All items, each with the layer that has it.
    pub(crate) fn items(&self) -> BTreeMap<&str, (usize, &Item)> {
        let releases = self.releases.iter();
        merge(releases.map(|release| release.as_ref().map(|release| &release.content.items)))
    }
}
