//! Converts errors from `coordination::config` to problems.

use configuration::flags::InvalidFlag;
use coordination::config::Error;
use rest_model::Violation;

use crate::problem::{Kind, Problem, ProblemExtensions};

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let problem = |kind| Self::new(kind, error.to_string());
        match error {
            Error::Read(error) => Self::from_read_error(error),
            Error::Write(error) => Self::from_write_error(error),
            Error::Content(error) => error.into(),
            Error::InvalidFlags { summary, flags } => {
                let violation = |InvalidFlag { pointer, detail }| Violation { pointer, detail };
                Self::new(Kind::InvalidFlag, summary).with(ProblemExtensions {
                    errors: Some(flags.into_iter().map(violation).collect()),
                    ..ProblemExtensions::default()
                })
            }
            Error::NoRelease { .. } => problem(Kind::ConfigNotFound),
            Error::LatestChanged { latest, revision } => {
                let problem = match latest {
                    0 => Self::new(Kind::VersionConflict, "no release has been published yet"),
                    _ => problem(Kind::VersionConflict),
                };
                problem.seen_at(revision).with(current_version(latest))
            }
            Error::RolloutActive { version } => {
                problem(Kind::RolloutActive).with(current_version(version))
            }
            Error::SecretExposed { ref keys, .. } => problem(Kind::SecretExposed).with(about(keys)),
            Error::RollbackChangesSecrets { ref keys } => {
                problem(Kind::RollbackChangesSecrets).with(about(keys))
            }
            Error::SchemaProtected(_) => Self::denied_because(error.to_string()),
            Error::NoClients | Error::UnmatchedCanary(_) => problem(Kind::NoClients),
            Error::LiveChanged => problem(Kind::VersionConflict),
            Error::Contended => problem(Kind::ConfigContended),
        }
    }
}

fn current_version(version: u64) -> ProblemExtensions {
    ProblemExtensions {
        current_version: Some(version),
        ..ProblemExtensions::default()
    }
}

fn about(keys: &[String]) -> ProblemExtensions {
    ProblemExtensions {
        keys: Some(keys.to_vec()),
        ..ProblemExtensions::default()
    }
}
