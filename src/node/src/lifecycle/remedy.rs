//! Adds a file path and a suggested fix to startup failures that involve the data directory.
//!
//! The lower-level crates know what's wrong, but they often don't know where their data is or what
//! an operator can do about it. The common cases are covered in
//! `docs/operations/troubleshooting.md`.

use std::path::Path;

use consensus::{Error, LogError};
use state::Fault;

use crate::lifecycle::data_dir::{LOG, STATE};
use crate::lifecycle::failure::Failure;

const CHECK_ACCESS: &str =
    "Check that this user has write permission and that the disk is healthy and has free space";

const CHECK_PATH: &str = "Check --data-dir and --wal-dir, or move these files elsewhere";

const END_PROCESS: &str = "Stop that process or use different directories";

const USE_ITS_RELEASE: &str = concat!(
    "This version of Quorate (",
    env!("CARGO_PKG_VERSION"),
    ") has not modified the data. Run the version that wrote it"
);

/// We never give this advice to a member that has peers, because such a member rejoins them without
/// its data.
const SALVAGE: &str = "If the cluster has other members, add them to --initial-cluster and restart. \
     If this is the only member, salvage the store with `quorate snapshot save --data-dir DIR \
     FILE`, then restore that file or a backup";

const RESTORE: &str = "If the cluster has other members, restart this one with an empty data \
     directory. Restore a backup only if it has none";

const START_OTHERS: &str = "Restart this member once the others are running";

const COMPARE: &str = "Compare the members with `quorate endpoint hashkv`, and keep every data \
     directory until you know which one is correct";

const REPORT: &str = "Keep the data directory and report this error as a bug";

impl Failure {
    /// Adds the relevant file and a suggested fix to the message for a startup failure in
    /// `data_dir`. Failures caused by the settings or the cluster are returned unchanged.
    pub(crate) fn with_remedy(self, data_dir: &Path) -> Self {
        let (problem, remedy) = match &self {
            // Errors from the OS are the only ones that don't already suggest a fix.
            Self::DataDir { source, .. } | Self::WalDir { source, .. } => (
                format!("{self}: {source}"),
                source.get_ref().is_none().then_some(CHECK_ACCESS),
            ),
            Self::Store { source, .. } => (format!("{self}: {source}"), for_store(source)),
            Self::Diverged => (format!("{}: {self}", data_dir.display()), None),
            Self::OtherData => (format!("{}: {self}", data_dir.display()), Some(COMPARE)),
            Self::Consensus(error) => match for_consensus(error, data_dir) {
                Some(described) => described,
                None => return self,
            },
            Self::UnusableData(_)
            | Self::EtcdData { .. }
            | Self::UnfinishedRestore { .. }
            | Self::InUse { .. }
            | Self::Bootstrap(_)
            | Self::PeerPort(_)
            | Self::NoPeerPort
            | Self::AuthToken(_)
            | Self::Dismissed { .. }
            | Self::Task(_) => return self,
        };
        Self::UnusableData(match remedy {
            Some(remedy) => format!("{problem}. {remedy}"),
            None => problem,
        })
    }
}

/// Returns a message for `error` that names the file involved. Also returns a suggested fix, unless
/// the message already includes one. Returns `None` if no file is at fault.
fn for_consensus(error: &Error, data_dir: &Path) -> Option<(String, Option<&'static str>)> {
    let (path, remedy) = match error {
        Error::Log(cause) => return Some((error.to_string(), Some(for_log(cause)))),
        Error::State(fault) => (data_dir.join(STATE), for_store(fault)),
        Error::StateNotFetched { .. } => (data_dir.join(STATE), Some(START_OTHERS)),
        Error::LogBehindState { .. } => (data_dir.join(STATE), Some(RESTORE)),
        Error::StateAheadOfLog { .. } => (data_dir.join(LOG), Some(SALVAGE)),
        Error::StateConflictsWithLog { .. } => (data_dir.to_owned(), Some(RESTORE)),
        Error::ForeignData { .. } => (data_dir.join(LOG), Some(CHECK_PATH)),
        Error::Corrupt(_) => {
            // The log and the store share record formats, so the problem could be in either.
            let dir = data_dir.display();
            let problem = format!("{dir}: {error} (in {dir}/{LOG} or {dir}/{STATE})");
            return Some((problem, Some(USE_ITS_RELEASE)));
        }
        Error::Stopped(_) => (data_dir.to_owned(), Some(REPORT)),
        Error::Config(_)
        | Error::UnsupportedClusterVersion(_)
        | Error::Thread(_)
        | Error::Removed
        | Error::LostLog(_)
        | Error::CommittedEntryReplaced(_)
        | Error::OtherInitialMembers(_)
        | Error::Succeeded(_)
        | Error::RivalCluster(_)
        | Error::RestoreDiscarded(_)
        | Error::DiskStalled(_)
        | Error::DataGone(_) => return None,
    };
    Some((format!("{}: {error}", path.display()), remedy))
}

const fn for_log(error: &LogError) -> &'static str {
    match error {
        LogError::Locked { .. } => END_PROCESS,
        LogError::Foreign { .. } | LogError::NotFound { .. } | LogError::Exists { .. } => {
            CHECK_PATH
        }
        LogError::UnknownFormat {
            found: LogError::RESTORABLE_FORMAT,
            ..
        } => "The data has not been modified",
        LogError::UnknownFormat { .. } | LogError::UnknownRecord { .. } => USE_ITS_RELEASE,
        LogError::Corrupt { .. } => SALVAGE,
        LogError::Io { .. } => CHECK_ACCESS,
        LogError::OutOfOrder { .. }
        | LogError::TooLarge { .. }
        | LogError::Missing { .. }
        | LogError::Failed
        | LogError::Stopped
        | LogError::Output(_) => REPORT,
    }
}

/// Returns the suggested fix for `fault`, or `None` if its message already includes one.
const fn for_store(fault: &Fault) -> Option<&'static str> {
    match fault {
        Fault::Unread
        | Fault::CorruptFile(_)
        | Fault::StrayFile(_)
        | Fault::UnsupportedClusterVersion(_) => None,
        Fault::Storage(_) | Fault::NoSpace => Some(CHECK_ACCESS),
        Fault::Locked(_) => Some(END_PROCESS),
        Fault::ForeignDirectory { .. } | Fault::ForeignData => Some(CHECK_PATH),
        Fault::UnknownFormat { .. }
        | Fault::NewerFjallFormat { .. }
        | Fault::MalformedEntry { .. } => Some(USE_ITS_RELEASE),
        Fault::Corrupt(_) => Some(RESTORE),
        Fault::MalformedChunk(_)
        | Fault::Superseded
        | Fault::Abandoned
        | Fault::OutOfOrder { .. } => Some(REPORT),
    }
}
