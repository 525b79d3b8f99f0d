//! Defines the cluster versions that this build supports, and the error returned for unsupported
//! versions.
//!
//! The cluster version is the format level that every member supports. Anything that changes what
//! an entry writes, rejects, or costs waits for the version that introduces it, so that a log means
//! the same thing to every release. A build supports all the versions before its own.
//!
//! | Version | First release |
//! |---|---|
//! | 1 | 0.1 |
//! | 2 | 0.2 |
//! | 3 | 0.3 |
//!
//! A new cluster is at version 0 until all of its members have started, and behaves like version 1.

use thiserror::Error;

use crate::ClusterVersion;

impl ClusterVersion {
    /// The first cluster version. Every later build must keep supporting it.
    pub const OLDEST: Self = Self::new(1);

    /// The version that Quorate 0.2 introduces.
    pub const V2: Self = Self::new(2);

    /// The version that Quorate 0.3 introduces.
    pub const V3: Self = Self::new(3);

    /// The newest cluster version that this build supports. Once it has been released, the next
    /// format change needs a new one.
    pub const NEWEST: Self = Self::V3;

    /// Returns the cluster version after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self::new(self.get().saturating_add(1))
    }

    /// Checks that this build supports the version of the stored data.
    ///
    /// # Errors
    ///
    /// Returns [`UnsupportedClusterVersion`] if the version belongs to a later release.
    pub fn check_data(self) -> Result<(), UnsupportedClusterVersion> {
        self.check("the data is")
    }

    /// Checks that this build supports the version reported by another member.
    ///
    /// # Errors
    ///
    /// Returns [`UnsupportedClusterVersion`] if the version belongs to a later release.
    pub fn check_cluster(self) -> Result<(), UnsupportedClusterVersion> {
        self.check("the cluster is")
    }

    fn check(self, subject: &'static str) -> Result<(), UnsupportedClusterVersion> {
        if self <= Self::NEWEST {
            Ok(())
        } else {
            Err(UnsupportedClusterVersion {
                subject,
                cluster_version: self,
            })
        }
    }
}

/// The error returned when the data or the cluster is at a version that's newer than this build.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "{subject} at version {cluster_version}, but this build ({build}) supports versions {oldest} \
     to {newest}; use a newer release of Quorate",
    build = env!("CARGO_PKG_VERSION"),
    oldest = ClusterVersion::OLDEST,
    newest = ClusterVersion::NEWEST
)]
pub struct UnsupportedClusterVersion {
    subject: &'static str,
    cluster_version: ClusterVersion,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_earlier_cluster_version_stays_supported() {
        assert_eq!(ClusterVersion::OLDEST.get(), 1);
        for version in (0..=ClusterVersion::NEWEST.get()).map(ClusterVersion::new) {
            assert_eq!(version.check_data(), Ok(()));
            assert_eq!(version.check_cluster(), Ok(()));
        }
    }

    #[test]
    fn error_for_unsupported_cluster_version_suggests_newer_release() {
        let (newest, newer) = (ClusterVersion::NEWEST, ClusterVersion::NEWEST.next());
        let build = env!("CARGO_PKG_VERSION");
        assert_eq!(
            newer.check_data().unwrap_err().to_string(),
            format!(
                "the data is at version {newer}, but this build ({build}) supports versions 1 to \
                 {newest}; use a newer release of Quorate"
            )
        );
        assert!(
            newer
                .check_cluster()
                .unwrap_err()
                .to_string()
                .starts_with("the cluster is at version ")
        );
    }
}
