//! Identifies and holds the release that a request or stream is using.

use std::sync::Arc;

use configuration::item::check_parsed_bytes;
use configuration::release::Release;
use configuration::summary::Summary;
use model::Revision;
use recipes::config::Item;

use crate::config::shared::Shared;

/// Uniquely identifies a release. The number alone isn't enough, because it can be reused after the
/// set is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReleaseId {
    /// The release number, or `None` if nothing has been published for the client.
    pub version: Option<u64>,
    /// The revision that created the release, or `None` if the release doesn't exist.
    pub made_at: Option<Revision>,
}

/// A client's release, if it has one. It's cheap to clone.
///
/// Everyone in a tenant who holds the release shares one copy, which counts toward that tenant's
/// memory limit for watched keys.
#[derive(Clone, Debug)]
pub struct HeldRelease {
    /// The release's ID.
    pub id: ReleaseId,
    /// The outer option is `None` if `id` doesn't refer to an existing release. The inner one is
    /// `None` if the release was deleted before we could read it, or if its value is invalid.
    pub(super) release: Option<Shared<Option<Arc<Release>>>>,
}

impl ReleaseId {
    pub(super) const NONE: Self = Self {
        version: None,
        made_at: None,
    };

    /// Returns whether the release has been deleted since we read its number at `revision`. If it
    /// has, then either the number no longer exists or a later release has reused it.
    pub(super) fn is_deleted_after(self, revision: Revision) -> bool {
        self.version.is_some() && self.made_at.is_none_or(|made_at| made_at > revision)
    }
}

impl HeldRelease {
    /// Returns the release, if there is one.
    pub fn get(&self) -> Option<&Release> {
        self.release.as_ref()?.as_deref()
    }

    /// Returns the size of the release's items, in bytes.
    pub fn size(&self) -> usize {
        self.get().map_or(0, Release::size)
    }

    /// Returns the items to use in a response. They're empty if the release is missing.
    ///
    /// # Errors
    ///
    /// Fails if the parsed items would use too much memory, which can only happen if other software
    /// wrote the release.
    pub fn entries(
        &self,
    ) -> Result<impl Iterator<Item = (&String, &Item, &Arc<Summary>)>, configuration::Error> {
        check_parsed_bytes(self.get().map_or(0, Release::parsed_bytes))?;
        Ok(self
            .get()
            .into_iter()
            .flat_map(|release| release.content().entries()))
    }
}
