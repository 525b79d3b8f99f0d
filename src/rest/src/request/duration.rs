//! Durations. Requests have a number with a unit (`10s`, `250ms`, `5m`, `1h`) or a number of
//! seconds. Answers always have seconds (`6.666s`).
//!
//! Each field has its own bounds: see [`Span::within`].

use std::fmt;
use std::time::Duration;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::problem::{Kind, Problem};

/// Longest text of a duration: it has more digits than any bound.
const TEXT_BYTES_MAX: usize = 20;

/// A duration in a request or an answer, in whole milliseconds unless it is [exact](Span::exact).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span(Duration);

#[cfg(test)]
impl utoipa::PartialSchema for Span {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
        use utoipa::openapi::schema::{ObjectBuilder, SchemaType, Type};
        let seconds_too = SchemaType::from_iter([Type::String, Type::Number]);
        let duration = ObjectBuilder::new()
            .schema_type(seconds_too)
            .minimum(Some(0.0));
        duration
            .pattern(Some("^[0-9]+([.][0-9]+)?(ms|s|m|h)?$"))
            .examples(["10s", "0.25s", "5m"])
            .into()
    }
}

#[cfg(test)]
impl utoipa::ToSchema for Span {}

/// The error for a text that is not a duration.
const MALFORMED: &str = "a duration is a number with one of the units ms, s, m, h, such as \"10s\" or \"250ms\", or a number of seconds";

struct SpanVisitor;

impl Visitor<'_> for SpanVisitor {
    type Value = Span;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration such as \"10s\", or a number of seconds")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Span, E> {
        Span::parse(text).map_err(E::custom)
    }

    fn visit_u64<E: de::Error>(self, seconds: u64) -> Result<Span, E> {
        Span::parse(&seconds.to_string()).map_err(E::custom)
    }

    fn visit_f64<E: de::Error>(self, seconds: f64) -> Result<Span, E> {
        Span::parse(&seconds.to_string()).map_err(E::custom)
    }
}

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(SpanVisitor)
    }
}

impl Serialize for Span {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.to_string())
    }
}

/// Decimal seconds, the form of answers.
impl fmt::Display for Span {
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

impl From<Duration> for Span {
    fn from(duration: Duration) -> Self {
        Self(Duration::new(
            duration.as_secs(),
            duration.subsec_millis() * 1_000_000,
        ))
    }
}

impl Span {
    /// A measured duration, which answers show with its microseconds.
    pub(crate) const fn exact(duration: Duration) -> Self {
        Self(duration)
    }

    /// Parses a duration, rounded down to milliseconds.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(MALFORMED);
        }
        let end = text
            .bytes()
            .take_while(|byte| byte.is_ascii_digit() || *byte == b'.')
            .count();
        let (number, unit) = text.split_at(end);
        let micros_in_unit: u64 = match unit {
            "ms" => 1000,
            "" | "s" => 1_000_000,
            "m" => 60_000_000,
            "h" => 3_600_000_000,
            _ => return Err(MALFORMED),
        };
        let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
        let whole: u64 = whole.parse().map_err(|_| MALFORMED)?;
        if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(MALFORMED);
        }
        // Six digits are enough: further digits are below a millisecond for every unit.
        let digits: u64 = format!("{fraction:0<6.6}").parse().map_err(|_| MALFORMED)?;
        let part = digits * (micros_in_unit / 1000) / 1000;
        let micros = whole
            .checked_mul(micros_in_unit)
            .and_then(|whole| whole.checked_add(part))
            .ok_or(MALFORMED)?;
        Ok(Self(Duration::from_millis(micros / 1000)))
    }

    /// The duration, if it is within the bounds of `field`.
    pub(crate) fn within(
        self,
        field: &str,
        least: Duration,
        most: Duration,
    ) -> Result<Duration, Problem> {
        if (least..=most).contains(&self.0) {
            return Ok(self.0);
        }
        let detail = format!("{field} must be between {} and {}", Self(least), Self(most));
        Err(Problem::new(Kind::InvalidRequest, detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_is_read() {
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
            ("0.0009s", 0),
        ] {
            assert_eq!(
                Span::parse(text),
                Ok(Span(Duration::from_millis(millis))),
                "{text}"
            );
        }
    }

    #[test]
    fn anything_else_is_refused() {
        let huge = format!("{}h", u64::MAX);
        let long = "1".repeat(1000) + "s";
        for text in [
            "", "s", "10 s", " 10s", "10s ", "-1s", "+1s", ".5s", "1.s", "1.2.3s", "1m30s", "10S",
            "1d", "٣s", &huge, &long,
        ] {
            assert_eq!(Span::parse(text), Err(MALFORMED), "{text:?}");
        }
    }

    #[test]
    fn json_has_texts_and_numbers_of_seconds() {
        let read = |document: &str| {
            serde_json::from_str::<Span>(document).map_err(|error| error.to_string())
        };
        for (document, millis) in [
            ("\"10s\"", 10_000),
            ("10", 10_000),
            ("0.25", 250),
            ("\"30\"", 30_000),
        ] {
            assert_eq!(
                read(document),
                Ok(Span(Duration::from_millis(millis))),
                "{document}"
            );
        }
        for document in ["-1", "true", "null", "1e300"] {
            assert!(read(document).is_err(), "{document}");
        }
    }

    #[test]
    fn answers_have_decimal_seconds() {
        for (millis, text) in [
            (90_000, "90s"),
            (6666, "6.666s"),
            (250, "0.25s"),
            (0, "0s"),
            (3_600_000, "3600s"),
        ] {
            assert_eq!(Span(Duration::from_millis(millis)).to_string(), text);
        }
        let short = Duration::from_nanos(1_000_700_999);
        assert_eq!(
            (
                Span::from(short).to_string(),
                Span::exact(short).to_string()
            ),
            ("1s".into(), "1.0007s".into())
        );
    }

    #[test]
    fn bounds_are_included_and_named() {
        let least = Duration::from_millis(500);
        let most = Duration::from_secs(60);
        let within = |text: &str| Span::parse(text).unwrap().within("wait", least, most);
        assert_eq!(within("500ms").unwrap(), least);
        assert_eq!(within("1m").unwrap(), most);
        assert!(
            within("61s")
                .unwrap_err()
                .detail()
                .contains("wait must be between 0.5s and 60s")
        );
        assert!(within("499ms").is_err());
    }
}
