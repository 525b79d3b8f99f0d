//! Parses and formats durations.
//!
//! Requests can use Go's syntax (`10s`, `250ms`, or `1m30s`) or a number of seconds. Responses
//! always use seconds, as in `6.666s`. Each field has its own bounds, which are checked by
//! [`ApiDuration::within`].

use std::fmt;
use std::time::Duration;

use model::go_duration;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The maximum length of a duration's text. This leaves room for more digits than any field's
/// bounds require.
const TEXT_BYTES_MAX: usize = 64;

/// A regular expression that matches the strings we accept, for the OpenAPI document.
const PATTERN: &str = concat!(
    "^[+]?([0-9]+([.][0-9]*)?|[.][0-9]+",
    "|(([0-9]+([.][0-9]*)?|[.][0-9]+)(ns|us|µs|μs|ms|s|m|h))+)$",
);

/// A duration in whole milliseconds, unless it's [exact](ApiDuration::exact).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiDuration(Duration);

impl utoipa::PartialSchema for ApiDuration {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
        // We leave numbers out of the schema because many generators can't handle a value with two
        // types.
        utoipa::openapi::ObjectBuilder::new()
            .schema_type(utoipa::openapi::Type::String)
            .pattern(Some(PATTERN))
            .max_length(Some(TEXT_BYTES_MAX))
            .examples(["10s", "0.25s", "5m"])
            .into()
    }
}

impl utoipa::ToSchema for ApiDuration {}

const MALFORMED: &str =
    "expected a duration such as \"10s\", \"250ms\", or \"1h30m\", or a number of seconds";

struct ApiDurationVisitor;

impl Visitor<'_> for ApiDurationVisitor {
    type Value = ApiDuration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration such as \"10s\", or a number of seconds")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<ApiDuration, E> {
        ApiDuration::parse(text).map_err(E::custom)
    }

    fn visit_u64<E: de::Error>(self, seconds: u64) -> Result<ApiDuration, E> {
        ApiDuration::parse(&seconds.to_string()).map_err(E::custom)
    }

    fn visit_f64<E: de::Error>(self, seconds: f64) -> Result<ApiDuration, E> {
        ApiDuration::parse(&seconds.to_string()).map_err(E::custom)
    }
}

impl<'de> Deserialize<'de> for ApiDuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ApiDurationVisitor)
    }
}

impl Serialize for ApiDuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Formats the duration as decimal seconds, as it appears in responses.
impl fmt::Display for ApiDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        let micros = self.0.subsec_micros();
        if micros == 0 {
            return write!(f, "{seconds}s");
        }
        let fraction = format!("{micros:06}");
        write!(f, "{seconds}.{}s", fraction.trim_end_matches('0'))
    }
}

impl From<Duration> for ApiDuration {
    fn from(duration: Duration) -> Self {
        Self(Duration::new(
            duration.as_secs(),
            duration.subsec_millis() * 1_000_000,
        ))
    }
}

impl From<ApiDuration> for Duration {
    fn from(duration: ApiDuration) -> Self {
        duration.0
    }
}

impl ApiDuration {
    /// Wraps a measured duration, which is shown with microsecond precision.
    pub const fn exact(duration: Duration) -> Self {
        Self(duration)
    }

    /// Parses a duration, rounding down to whole milliseconds.
    ///
    /// # Errors
    ///
    /// Fails with a description of the accepted formats if `text` is malformed.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(MALFORMED);
        }
        let duration = if text.contains(char::is_alphabetic) {
            go_duration(text)
        } else {
            go_duration(&format!("{text}s"))
        };
        duration.map(Self::from).map_err(|_| MALFORMED)
    }

    /// Returns the duration.
    ///
    /// # Errors
    ///
    /// Fails with a message for the client if the duration is outside the bounds for `field`.
    pub fn within(self, field: &str, least: Duration, most: Duration) -> Result<Duration, String> {
        if (least..=most).contains(&self.0) {
            return Ok(self.0);
        }
        Err(format!(
            "`{field}` must be between {} and {}",
            Self(least),
            Self(most)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_accepts_every_duration_format() {
        for (text, millis) in [
            ("10s", 10_000),
            ("1500ms", 1500),
            ("5m", 300_000),
            ("2h", 7_200_000),
            ("0s", 0),
            ("007s", 7000),
            ("30", 30_000),
            ("0.25", 250),
            ("6.666s", 6666),
            ("1.5m", 90_000),
            ("1m30s", 90_000),
            ("+.5s", 500),
            ("2500us", 2),
            ("0.0009s", 0),
        ] {
            assert_eq!(
                ApiDuration::parse(text),
                Ok(ApiDuration(Duration::from_millis(millis))),
                "{text}"
            );
        }
    }

    #[test]
    fn parse_rejects_malformed_durations() {
        let huge = format!("{}h", u64::MAX);
        let long = "1".repeat(1000) + "s";
        for text in [
            "", "s", "10 s", " 10s", "10s ", "-1s", ".", "1e3", "1.2.3s", "1m30", "10S", "1d",
            "٣s", &huge, &long,
        ] {
            assert_eq!(ApiDuration::parse(text), Err(MALFORMED), "{text:?}");
        }
    }

    #[test]
    fn duration_pattern_agrees_with_parser() {
        let pattern = regex::Regex::new(PATTERN).unwrap();
        let tokens = ["", "0", "15", ".", "+", "-", "m", "s", "h", "µs", "ns"];
        let pairs: Vec<_> = tokens
            .iter()
            .flat_map(|a| tokens.map(|b| format!("{a}{b}")))
            .collect();
        for head in &pairs {
            for tail in &pairs {
                let text = format!("{head}{tail}");
                assert_eq!(
                    pattern.is_match(&text),
                    ApiDuration::parse(&text).is_ok(),
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn duration_deserializes_from_string_or_number_of_seconds() {
        let read = |document: &str| {
            serde_json::from_str::<ApiDuration>(document).map_err(|error| error.to_string())
        };
        for (document, millis) in [
            ("\"10s\"", 10_000),
            ("10", 10_000),
            ("0.25", 250),
            ("\"30\"", 30_000),
        ] {
            assert_eq!(
                read(document),
                Ok(ApiDuration(Duration::from_millis(millis))),
                "{document}"
            );
        }
        for document in ["-1", "true", "null", "1e300"] {
            assert!(read(document).is_err(), "{document}");
        }
    }

    #[test]
    fn duration_formats_as_decimal_seconds() {
        for (millis, text) in [
            (90_000, "90s"),
            (6666, "6.666s"),
            (250, "0.25s"),
            (0, "0s"),
            (3_600_000, "3600s"),
        ] {
            assert_eq!(ApiDuration(Duration::from_millis(millis)).to_string(), text);
        }
        let short = Duration::from_nanos(1_000_700_999);
        assert_eq!(
            (
                ApiDuration::from(short).to_string(),
                ApiDuration::exact(short).to_string()
            ),
            ("1s".into(), "1.0007s".into())
        );
    }

    #[test]
    fn duration_bounds_are_inclusive_and_reported_in_error() {
        let least = Duration::from_millis(500);
        let most = Duration::from_secs(60);
        let within = |text: &str| {
            ApiDuration::parse(text)
                .unwrap()
                .within("wait", least, most)
        };
        assert_eq!(within("500ms").unwrap(), least);
        assert_eq!(within("1m").unwrap(), most);
        assert!(
            within("61s")
                .unwrap_err()
                .contains("`wait` must be between 0.5s and 60s")
        );
        assert!(within("499ms").is_err());
    }
}
