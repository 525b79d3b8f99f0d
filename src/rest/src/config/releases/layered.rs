//! The releases of all layers of a configuration, and the items and flags that result.

use std::collections::BTreeMap;
use std::sync::Arc;

use configuration::item::check_parsed_bytes;
use configuration::layers::merge;
use configuration::release::Release;
use model::Revision;
use recipes::config::Item;

use crate::config::shared::Shared;
use crate::problem::Problem;

/// Identifies the release of a layer. The number alone does not: after the deletion of a set,
/// another release can get it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReleaseId {
    /// `None` if the pointers name no release.
    pub(crate) version: Option<u64>,
    /// The revision that made the release; `None` if it does not exist.
    pub(crate) made_at: Option<Revision>,
}

/// The releases of a configuration's layers. Their memory counts for the user, as the keys that it
/// follows.
#[derive(Debug)]
pub(crate) struct Effective {
    /// The release of each layer.
    pub(crate) ids: Vec<ReleaseId>,
    pub(super) releases: Vec<Option<Shared<Option<Arc<Release>>>>>,
}

impl Effective {
    /// The version of each layer.
    pub(crate) fn versions(&self) -> Vec<Option<u64>> {
        self.ids.iter().map(|id| id.version).collect()
    }

    /// The layers whose releases were deleted after `revision`, at which their versions were read.
    pub(crate) fn deleted_after(&self, revision: Revision) -> Vec<usize> {
        let is_deleted = |layer: &usize| {
            let ReleaseId { version, made_at } = self.ids[*layer];
            version.is_some() && made_at.is_none_or(|made_at| made_at > revision)
        };
        (0..self.ids.len()).filter(is_deleted).collect()
    }

    /// Takes one layer from `other`.
    pub(crate) fn keep(&mut self, layer: usize, other: &Self) {
        self.ids[layer] = other.ids[layer];
        self.releases[layer].clone_from(&other.releases[layer]);
    }

    /// Size of the releases in bytes.
    pub(crate) fn size(&self) -> usize {
        self.layers().flatten().map(Release::size).sum()
    }

    /// Size of their flags in bytes.
    pub(crate) fn flags_size(&self) -> usize {
        self.layers().flatten().map(Release::flags_size).sum()
    }

    /// Refuses layers that together need too much memory in a response.
    pub(crate) fn check_memory(&self) -> Result<(), Problem> {
        let bytes = self.layers().flatten().map(Release::parsed_bytes).sum();
        Ok(check_parsed_bytes(bytes)?)
    }

    /// Whether a layer has a release.
    pub(crate) fn has_release(&self, layer: usize) -> bool {
        self.ids[layer].made_at.is_some()
    }

    /// All items, each with the layer that has it.
    pub(crate) fn items(&self) -> BTreeMap<&str, (usize, &Item)> {
        merge(self.layers().map(|release| Some(&release?.content().items)))
    }

    /// One item, with the release that has it.
    pub(crate) fn item(&self, key: &str) -> Option<(&Release, &Item)> {
        let mut highest_first = self.layers().rev().flatten();
        highest_first.find_map(|release| Some((release, release.content().items.get(key)?)))
    }

    /// The keys of all flags, each with the release that has it.
    pub(crate) fn flags(&self) -> BTreeMap<&str, &Release> {
        let mut flags = BTreeMap::<&str, &Release>::new();
        for release in self.layers().flatten() {
            // An ordinary item also replaces a flag.
            flags.retain(|key, _| !release.content().items.contains_key(*key));
            flags.append(&mut release.flag_keys().map(|key| (key, release)).collect());
        }
        flags
    }

    fn layers(&self) -> impl DoubleEndedIterator<Item = Option<&Release>> {
        self.releases.iter().map(|held| held.as_ref()?.as_deref())
    }
}
