//! Parses and formats RFC 3339 timestamps. We write them in UTC with milliseconds, as in
//! `2026-12-18T03:00:00.000Z`.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use utoipa::ToSchema;

/// A timestamp in RFC 3339 format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ToSchema)]
#[schema(value_type = String, format = DateTime, examples("2026-12-18T03:00:00Z"))]
#[schema(as = ApiTimestamp)]
pub struct Timestamp(OffsetDateTime);

impl Timestamp {
    /// Converts a Unix time in milliseconds to a timestamp, or returns `None` if it's past the year
    /// 9999.
    pub fn from_ms(ms: u64) -> Option<Self> {
        OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000)
            .ok()
            .map(Self)
    }

    /// Returns the Unix time in milliseconds, or zero for a time before the epoch.
    pub fn as_ms(self) -> u64 {
        u64::try_from(self.0.unix_timestamp_nanos() / 1_000_000).unwrap_or(0)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Generated Rust clients send times like `2026-12-18 04:00:00 +01:00`, or with `UTC` in
        // place of the offset.
        let text = String::deserialize(deserializer)?;
        let text = match text.split(' ').collect::<Vec<_>>()[..] {
            [date, time, "UTC"] => format!("{date}T{time}Z"),
            [date, time, offset] if offset.starts_with(['+', '-']) => {
                format!("{date}T{time}{offset}")
            }
            _ => text.clone(),
        };
        OffsetDateTime::parse(&text, &Rfc3339)
            .ok()
            .and_then(|time| time.checked_to_offset(time::UtcOffset::UTC))
            .map(Self)
            .ok_or_else(|| {
                de::Error::custom("expected an RFC 3339 timestamp such as 2026-12-18T03:00:00Z")
            })
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (date, time) = (self.0.date(), self.0.time());
        write!(
            f,
            "{date}T{:02}:{:02}:{:02}.{:03}Z",
            time.hour(),
            time.minute(),
            time.second(),
            time.millisecond()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamp_allows_spaces_but_requires_time_zone() {
        let read = |text: &str| serde_json::from_value::<Timestamp>(text.into()).ok();
        for text in [
            "2026-12-18T03:00:00Z",
            "2026-12-18 03:00:00 UTC",
            "2026-12-18 04:00:00 +01:00",
        ] {
            assert_eq!(read(text), Timestamp::from_ms(1_797_562_800_000), "{text}");
        }
        for text in ["2026-12-18 03:00:00", "2026-12-18T04:00:00 01:00"] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn timestamp_formats_as_utc_with_milliseconds() {
        let time = Timestamp::from_ms(1_797_562_800_007).unwrap();
        assert_eq!(time.to_string(), "2026-12-18T03:00:00.007Z");
        assert_eq!(Timestamp::from_ms(u64::MAX), None);
    }
}
