//! Timestamps in RFC 3339: read with any offset, and written in UTC with milliseconds, as in
//! `2026-12-18T03:00:00.000Z`.

use serde::{Deserialize, Serialize};
use time::format_description::well_known::Rfc3339;
use time::{OffsetDateTime, UtcOffset};
use utoipa::ToSchema;

/// A timestamp in a request or a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(try_from = "String", into = "String")]
#[schema(value_type = String, format = DateTime, examples("2026-12-18T03:00:00Z"))]
pub(crate) struct Timestamp(OffsetDateTime);

impl Timestamp {
    /// The time `ms` milliseconds after the beginning of 1970; `None` after the year 9999.
    pub(crate) fn of_ms(ms: u64) -> Option<Self> {
        OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000)
            .ok()
            .map(Self)
    }

    /// Milliseconds since the beginning of 1970; 0 for earlier times.
    pub(crate) fn ms(self) -> u64 {
        u64::try_from(self.0.unix_timestamp_nanos() / 1_000_000).unwrap_or(0)
    }
}

impl TryFrom<String> for Timestamp {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let time = OffsetDateTime::parse(&text, &Rfc3339)
            .ok()
            .and_then(|time| time.checked_to_offset(UtcOffset::UTC));
        time.map(Self).ok_or(
            "a time is a date, a time of day and an offset, such as \"2026-12-18T03:00:00Z\"",
        )
    }
}

impl From<Timestamp> for String {
    fn from(time: Timestamp) -> Self {
        let date = time.0.date();
        let time = time.0.time();
        format!(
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
    fn a_moment_is_read_with_any_offset_and_written_without() {
        for text in [
            "2026-12-18T03:00:00Z",
            "2026-12-18T05:30:00+02:30",
            "2026-12-18t03:00:00.0009z",
        ] {
            let time = Timestamp::try_from(text.to_owned()).unwrap();
            assert_eq!(time.ms(), 1_797_562_800_000, "{text}");
            assert_eq!(
                String::from(Timestamp::of_ms(time.ms()).unwrap()),
                "2026-12-18T03:00:00.000Z"
            );
        }
        for text in [
            "",
            "now",
            "2026-12-18",
            "2026-12-18T03:00:00",
            "2026-13-18T03:00:00Z",
            "1797562800000",
        ] {
            assert!(Timestamp::try_from(text.to_owned()).is_err(), "{text}");
        }
        assert_eq!(
            Timestamp::try_from("1969-12-31T23:59:59Z".to_owned())
                .unwrap()
                .ms(),
            0
        );
        let last = Timestamp::try_from("9999-12-31T23:59:59-23:59".to_owned());
        assert!(last.is_err() && Timestamp::of_ms(u64::MAX).is_none());
    }
}
