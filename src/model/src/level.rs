//! Levels that this build supports, and the error for all others.
//!
//! Release 0.N brings level N, and also supports level N-1. So a cluster is updated member by
//! member: all its releases support the cluster's level, and it rises when all members support the
//! next one. New commands, records and messages are used only from their level on.

use thiserror::Error;

use crate::Level;

/// The minor number of this release.
const RELEASE: u32 = match u32::from_str_radix(env!("CARGO_PKG_VERSION_MINOR"), 10) {
    Ok(minor) => minor,
    Err(_) => panic!("a minor version is a decimal number"),
};

impl Level {
    /// The newest level that this build supports. Tests build the release after this one with the
    /// feature `next-release`.
    pub const NEWEST: Self = Self::new(if cfg!(feature = "next-release") {
        RELEASE + 1
    } else {
        RELEASE
    });

    /// The oldest level that this build supports.
    pub const OLDEST: Self = Self::new(if Self::NEWEST.get() > 1 {
        Self::NEWEST.get() - 1
    } else {
        1
    });

    /// The level after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self::new(self.get().saturating_add(1))
    }

    /// Checks the level of stored data.
    ///
    /// # Errors
    ///
    /// [`UnsupportedLevel`].
    pub fn check_data(self) -> Result<(), UnsupportedLevel> {
        self.check("these data are")
    }

    /// Checks the level of the cluster that another member reports.
    ///
    /// # Errors
    ///
    /// [`UnsupportedLevel`].
    pub fn check_cluster(self) -> Result<(), UnsupportedLevel> {
        self.check("the cluster is")
    }

    fn check(self, subject: &'static str) -> Result<(), UnsupportedLevel> {
        let is_supported = self == Self::default() || (Self::OLDEST..=Self::NEWEST).contains(&self);
        if is_supported {
            Ok(())
        } else {
            Err(UnsupportedLevel {
                subject,
                level: self,
            })
        }
    }
}

/// This build does not support the level of its data or of its cluster. Start the release that the
/// text names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "{subject} at level {level}; this build ({build}) supports {oldest} to {newest}. Use 0.{level}",
    build = env!("CARGO_PKG_VERSION"), oldest = Level::OLDEST, newest = Level::NEWEST
)]
pub struct UnsupportedLevel {
    subject: &'static str,
    level: Level,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsupported_level_names_the_release_that_supports_it() {
        let newer = Level::NEWEST.next();
        let build = env!("CARGO_PKG_VERSION");
        for supported in [Level::default(), Level::OLDEST, Level::NEWEST] {
            assert_eq!(supported.check_data(), Ok(()));
        }
        let range = format!("{} to {}", Level::OLDEST, Level::NEWEST);
        assert_eq!(
            newer.check_data().unwrap_err().to_string(),
            format!(
                "these data are at level {newer}; this build ({build}) supports {range}. Use 0.{newer}"
            )
        );
        assert!(
            newer
                .check_cluster()
                .unwrap_err()
                .to_string()
                .starts_with("the cluster is at level ")
        );
    }
}
