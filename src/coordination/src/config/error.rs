//! Defines the errors that configuration requests can return.

use configuration::flags::InvalidFlag;
use configuration::set::ConfigSet;
use model::{Rejection, Revision};
use recipes::config::MissingClients;

/// The maximum number of keys or releases to name in a message.
const LISTED_MAX: usize = 20;

/// The reason a configuration request failed. Nothing was modified unless the error is
/// [`Error::Write`].
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A read failed, or the caller is over its memory limit.
    #[error(transparent)]
    Read(node::Error),
    /// A proposal failed. The inner error says whether it may still commit.
    #[error(transparent)]
    Write(node::Error),
    /// The items, the schema, or one of the secrets is invalid or too large.
    #[error(transparent)]
    Content(#[from] configuration::Error),
    /// Some feature flags are invalid, and the client has to fix them.
    #[error("{summary}")]
    InvalidFlags {
        /// A message that names the set and describes the first problem.
        summary: String,
        /// The first few problems that were found.
        flags: Vec<InvalidFlag>,
    },
    /// The release never existed or has been deleted.
    #[error("release {version} of {}/{} not found", set.app, set.env)]
    NoRelease {
        /// The set that was searched.
        set: Box<ConfigSet>,
        /// The release number that was requested.
        version: u64,
    },
    /// The latest release isn't the one the client expected, so the client has to review the latest
    /// release first.
    #[error("the latest release is {latest}")]
    LatestChanged {
        /// The number of the latest release, or zero if there isn't one.
        latest: u64,
        /// The store revision at the time of the check.
        revision: Revision,
    },
    /// The client based its change on a release other than the live one, so it has to reread the
    /// live release.
    #[error("the live release has changed; nothing was written")]
    LiveChanged,
    /// Publishing this release requires permission to change the schema. The string explains why
    /// and what to do instead.
    #[error("{0}, or use an access token that also has the config:schema scope")]
    SchemaProtected(String),
    /// Encrypting these values wouldn't hide them. The client has to choose new values, delete the
    /// releases, or insist.
    #[error(
        "encrypting {} won't hide the value, because it's readable in these releases: {}. Use a \
         new value, or publish it anyway with \"allow_exposed\": true (--allow-exposed in the CLI)",
        list(keys),
        list(releases)
    )]
    SecretExposed {
        /// The keys that were about to become secret.
        keys: Vec<String>,
        /// The releases that have any of the values in plaintext.
        releases: Vec<u64>,
    },
    /// The client has to say whether the rollback should keep or restore these secrets.
    #[error(
        "this rollback would change these secrets: {}. Set \"rollback_secrets\" to \"keep\" to \
         leave them as they are, or to \"restore\" to roll them back too (--keep-secrets or \
         --restore-secrets in the CLI)",
        list(keys)
    )]
    RollbackChangesSecrets {
        /// The secrets that would be replaced, added, or removed.
        keys: Vec<String>,
    },
    /// A rollout is in progress. The client has to wait for it to finish, or abort it.
    #[error("a rollout of release {version} is in progress")]
    RolloutActive {
        /// The number of the release being rolled out.
        version: u64,
    },
    /// No clients are reporting their status, so a rollout couldn't make progress. Start a client,
    /// or publish without a rollout.
    #[error(
        "can't start a rollout because no clients are reporting status for this configuration; \
         publish without a rollout, or start a client first. Status is reported by the SDKs, \
         \"config exec --restart\", and \"config follow\" (when given a command or --to). To \
         enable a flag for a percentage of users, use a \"fractional\" rule instead"
    )]
    NoClients,
    /// This canary pattern doesn't match any reporting client. Fix the pattern or start the canary.
    #[error(
        "the canary {0:?} doesn't match any connected client; use a name from the configuration's \
         client list, or a prefix followed by *"
    )]
    UnmatchedCanary(String),
    /// Every attempt conflicted with a concurrent change to the set. The client may retry.
    #[error("gave up after repeated conflicts with concurrent changes to the configuration")]
    Contended,
}

impl From<MissingClients> for Error {
    fn from(missing: MissingClients) -> Self {
        match missing {
            MissingClients::All => Self::NoClients,
            MissingClients::Canary(pattern) => Self::UnmatchedCanary(pattern),
        }
    }
}

impl Error {
    pub(super) fn invalid(detail: impl Into<String>) -> Self {
        configuration::Error::Invalid(detail.into()).into()
    }

    pub(super) fn too_large(detail: impl Into<String>) -> Self {
        configuration::Error::ConfigTooLarge(detail.into()).into()
    }

    pub(super) fn no_release(set: &ConfigSet, version: u64) -> Self {
        Self::NoRelease {
            set: Box::new(set.clone()),
            version,
        }
    }

    pub(super) const fn is_compacted(&self) -> bool {
        matches!(
            self,
            Self::Read(node::Error::Rejected(Rejection::Compacted))
        )
    }
}

fn list(all: &[impl ToString]) -> String {
    let mut listed: Vec<_> = all
        .iter()
        .take(LISTED_MAX)
        .map(ToString::to_string)
        .collect();
    if all.len() > LISTED_MAX {
        listed.push(format!("and {} more", all.len() - LISTED_MAX));
    }
    listed.join(", ")
}
