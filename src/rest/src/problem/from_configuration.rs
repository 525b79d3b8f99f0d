//! Converts errors from the `configuration` crate to problems.

use configuration::{Error, SchemaError};
use rest_model::Violation;

use crate::problem::{Kind, Problem, ProblemExtensions};

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        match error {
            Error::Invalid(detail) => Self::invalid(detail),
            Error::ConfigTooLarge(detail) => Self::new(Kind::ConfigTooLarge, detail),
            Error::ValueTooLarge(detail) => Self::new(Kind::ValueTooLarge, detail),
            Error::SecretUnreadable(detail) => Self::new(Kind::SecretUnreadable, detail),
            Error::Schema(error) => schema_violation(error),
            Error::CheckerTimeout => Self::new(Kind::DeadlineExceeded, error.to_string()),
            Error::Checker(error) => {
                tracing::warn!(%error, "failed to run the JSON schema validation subprocess");
                Self::new(
                    Kind::Internal,
                    "failed to run schema validation; see the member's log for details",
                )
            }
            Error::Internal(detail) => Self::new(Kind::Internal, detail),
        }
    }
}

fn schema_violation(error: SchemaError) -> Problem {
    let errors: Vec<_> = error
        .violations
        .into_iter()
        .map(|violation| Violation {
            pointer: violation.pointer,
            detail: violation.detail,
        })
        .collect();
    Problem::new(Kind::SchemaViolation, error.reason).with(ProblemExtensions {
        errors: (!errors.is_empty()).then_some(errors),
        ..ProblemExtensions::default()
    })
}
