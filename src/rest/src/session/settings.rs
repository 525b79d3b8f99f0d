//! Defines and validates the settings for a new session.

use std::collections::BTreeMap;
use std::time::Duration;

use coordination::session::{SessionRecord, TEXT_BYTES_MAX};
use rest_model::ApiDuration;
use serde::Deserialize;
use utoipa::ToSchema;

use crate::problem::Problem;

/// The default session TTL.
///
/// A client sends a keepalive after a third of the TTL and gives up after two thirds. With a
/// 30-second TTL, the keepalive has 10 seconds to succeed, which is longer than a failover or a
/// cluster restart takes. The tradeoff is that a crashed client's claims linger for up to the full
/// TTL.
const TTL_DEFAULT: Duration = Duration::from_secs(30);

const TTL_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

const LABELS_MAX: usize = 64;

/// A request to open a session. All fields are optional.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"ttl": "60s"}))]
pub(crate) struct SessionRequest {
    /// How long the session lasts without a keepalive, from `1ms` to `8760h`. Defaults to `30s`.
    /// Rounded up to whole seconds, with a minimum of 1.5 times the cluster's election timeout. If
    /// your client crashes, its locks stay held for up to this long.
    pub(crate) ttl: Option<ApiDuration>,
    /// A human-readable name for the session, up to 256 bytes.
    pub(crate) name: Option<String>,
    /// Up to 64 key-value labels to attach to the session. Each key and value can be up to 256
    /// bytes.
    pub(crate) labels: Option<BTreeMap<String, String>>,
}

impl SessionRequest {
    /// Validates the settings, and returns the TTL in seconds and the record to store.
    pub(crate) fn check(self) -> Result<(i64, SessionRecord), Problem> {
        let ttl = ttl_seconds(self.ttl.unwrap_or(TTL_DEFAULT.into()))?;
        let labels = self.labels.unwrap_or_default();
        let labels_fit = labels.len() <= LABELS_MAX
            && labels
                .iter()
                .all(|(label, value)| !label.is_empty() && is_text(label) && is_text(value));
        if !labels_fit || !self.name.as_deref().is_none_or(is_text) {
            return Err(Problem::invalid(format!(
                "invalid session name or labels; the name and each label key and value must be \
                 at most {TEXT_BYTES_MAX} bytes with no control characters, label keys cannot be \
                 empty, and at most {LABELS_MAX} labels are allowed"
            )));
        }
        Ok((
            ttl,
            SessionRecord {
                name: self.name,
                labels,
            },
        ))
    }
}

/// Validates a TTL and rounds it up to whole seconds.
pub(crate) fn ttl_seconds(ttl: ApiDuration) -> Result<i64, Problem> {
    lifetime_seconds("ttl", ttl)
}

/// Validates a lifetime and rounds it up to whole seconds. `name` is the field or parameter that it
/// came from.
pub(super) fn lifetime_seconds(name: &str, ttl: ApiDuration) -> Result<i64, Problem> {
    let ttl = ttl
        .within(name, Duration::from_millis(1), TTL_MAX)
        .map_err(Problem::invalid)?;
    let seconds = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
    Ok(i64::try_from(seconds).expect("the longest TTL is a year"))
}

fn is_text(text: &str) -> bool {
    text.len() <= TEXT_BYTES_MAX && !text.chars().any(char::is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(json: &str) -> Result<(i64, SessionRecord), Problem> {
        serde_json::from_str::<SessionRequest>(json)
            .unwrap()
            .check()
    }

    #[test]
    fn ttl_rounds_up_to_whole_seconds() {
        for (json, ttl) in [
            ("{}", 30),
            (r#"{"ttl":"1500ms"}"#, 2),
            (r#"{"ttl":"1ms"}"#, 1),
            (r#"{"ttl":"1h"}"#, 3600),
        ] {
            assert_eq!(check(json).unwrap().0, ttl, "{json}");
        }
        assert!(check(r#"{"ttl":"0s"}"#).is_err());
        assert!(check(r#"{"ttl":"8761h"}"#).is_err());
    }

    #[test]
    fn oversized_session_names_and_labels_are_rejected() {
        let long = "x".repeat(TEXT_BYTES_MAX + 1);
        assert!(check(&format!(r#"{{"name":"{long}"}}"#)).is_err());
        assert!(check(&format!(r#"{{"labels":{{"a":"{long}"}}}}"#)).is_err());
        assert!(check(r#"{"labels":{"":"a"}}"#).is_err());
        assert!(check(r#"{"name":"a\nb"}"#).is_err());
        let many: BTreeMap<String, String> = (0..=LABELS_MAX)
            .map(|label| (label.to_string(), String::new()))
            .collect();
        assert!(
            SessionRequest {
                labels: Some(many),
                ..SessionRequest::default()
            }
            .check()
            .is_err()
        );
    }
}
