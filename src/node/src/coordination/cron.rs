//! Cron expressions: the times at which a schedule is due, with five fields as in crontab(5), in a
//! time zone.
//!
//! - A local time that daylight saving leaves out is due at the moment of the change. One that
//!   occurs twice is due the first time.
//! - Both rules are for fixed hours. If the hour field begins with `*`, every matching time that
//!   the clock shows is due.
//!
//! The time zones are built in, so all members of one version have the same rules.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, TimeZone};
use thiserror::Error;

/// Longest expression, and longest name of a time zone, in bytes.
const TEXT_BYTES_MAX: usize = 256;

/// Days that are searched for the next time. Within 41 years each date falls on each day of the
/// week.
const DAYS_MAX: usize = 41 * 366;

const MINUTE_MS: i64 = 60_000;

/// Times at which a schedule is due.
#[derive(Clone, Debug)]
pub struct Cron {
    minutes: Field,
    hours: Field,
    days: Field,
    months: Field,
    weekdays: Field,
    zone: TimeZone,
}

/// Error in a cron expression or its time zone.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CronError {
    /// There are not five fields.
    #[error(
        "cron has five fields: minute, hour, day of month, month and day of week, such as \"0 3 * * *\""
    )]
    Fields,
    /// A field is invalid.
    #[error(
        "cron: {text:?} is wrong as {field}: use numbers from {least} to {most}, 1-5, */15, and lists of these"
    )]
    Field {
        /// Name of the field.
        field: &'static str,
        /// Its text.
        text: String,
        /// Its least number.
        least: u8,
        /// Its greatest number.
        most: u8,
    },
    /// There is no such date.
    #[error("cron: no day of any year matches")]
    Never,
    /// There is no such time zone.
    #[error("there is no time zone {0:?}: use an IANA name, such as \"Europe/Berlin\"")]
    Zone(String),
}

/// Numbers and names that a field accepts.
struct Kind {
    name: &'static str,
    least: u8,
    most: u8,
    /// Names of its numbers, from the least on.
    names: &'static [&'static str],
}

const MINUTE: Kind = Kind {
    name: "the minute",
    least: 0,
    most: 59,
    names: &[],
};
const HOUR: Kind = Kind {
    name: "the hour",
    least: 0,
    most: 23,
    names: &[],
};
const DAY: Kind = Kind {
    name: "the day of the month",
    least: 1,
    most: 31,
    names: &[],
};
const MONTH: Kind = Kind {
    name: "the month",
    least: 1,
    most: 12,
    names: &[
        "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
    ],
};
const WEEKDAY: Kind = Kind {
    name: "the day of the week",
    least: 0,
    most: 7,
    names: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"],
};

/// The numbers that match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Field {
    /// A bit for each.
    numbers: u64,
    /// Whether the field begins with `*`.
    is_star: bool,
}

impl Kind {
    fn read(&self, text: &str) -> Result<Field, CronError> {
        let parts = text.split(',').map(|part| self.part(part));
        let numbers = parts.reduce(|all, part| Some(all? | part?)).flatten();
        let wrong = || CronError::Field {
            field: self.name,
            text: text.to_owned(),
            least: self.least,
            most: self.most,
        };
        Ok(Field {
            numbers: numbers.ok_or_else(wrong)?,
            is_star: text.starts_with('*'),
        })
    }

    /// The numbers of a range or a number.
    fn part(&self, text: &str) -> Option<u64> {
        let (range, step) = match text.split_once('/') {
            Some((range, step)) => (range, Some(number(step).filter(|step| *step > 0)?)),
            None => (text, None),
        };
        let (from, to) = match range.split_once('-') {
            _ if range == "*" => (self.least, self.most),
            Some((from, to)) => (self.number(from)?, self.number(to)?),
            // A step is valid only with a range.
            None if step.is_some() => return None,
            None => self.number(range).map(|only| (only, only))?,
        };
        let numbers = (from..=to).step_by(step.unwrap_or(1).into());
        Some(numbers.fold(0, |all, number| all | (1 << number))).filter(|numbers| *numbers != 0)
    }

    fn number(&self, text: &str) -> Option<u8> {
        let named = self
            .names
            .iter()
            .position(|name| name.eq_ignore_ascii_case(text));
        let named = named
            .and_then(|at| u8::try_from(at).ok())
            .map(|at| self.least + at);
        named
            .or_else(|| number(text))
            .filter(|number| (self.least..=self.most).contains(number))
    }
}

fn number(text: &str) -> Option<u8> {
    text.bytes()
        .all(|byte| byte.is_ascii_digit())
        .then(|| text.parse().ok())
        .flatten()
}

impl Field {
    fn has(self, number: i8) -> bool {
        self.numbers & (1 << number) != 0
    }
}

impl Cron {
    /// Parses `fields` for a time zone.
    ///
    /// # Errors
    ///
    /// [`CronError`], written for the author of the expression.
    pub fn parse(fields: &str, time_zone: &str) -> Result<Self, CronError> {
        if fields.len() > TEXT_BYTES_MAX {
            return Err(CronError::Fields);
        }
        let known = Some(time_zone)
            .filter(|name| name.len() <= TEXT_BYTES_MAX)
            .and_then(|name| TimeZone::get(name).ok());
        let zone = known
            .ok_or_else(|| CronError::Zone(time_zone.chars().take(TEXT_BYTES_MAX).collect()))?;
        let fields: Vec<&str> = fields.split_ascii_whitespace().collect();
        let [minute, hour, day, month, weekday] = &fields[..] else {
            return Err(CronError::Fields);
        };
        let mut weekdays = WEEKDAY.read(weekday)?;
        // Sunday has two numbers.
        weekdays.numbers |= weekdays.numbers >> 7;
        let minutes = MINUTE.read(minute)?;
        let hours = HOUR.read(hour)?;
        let cron = Self {
            minutes,
            hours,
            days: DAY.read(day)?,
            months: MONTH.read(month)?,
            weekdays,
            zone,
        };
        if cron.next(0).is_some() {
            Ok(cron)
        } else {
            Err(CronError::Never)
        }
    }

    /// Returns the first time after `after_ms`, both in milliseconds since 1970, or `None` if there
    /// is none within 40 years.
    #[must_use]
    pub fn next(&self, after_ms: u64) -> Option<u64> {
        let after_ms = i64::try_from(after_ms).ok()?;
        let next = if self.hours.is_star {
            self.next_shown(after_ms)
        } else {
            self.next_fixed(after_ms)
        };
        u64::try_from(next?).ok()
    }

    /// Whether a day matches. As in crontab(5), one match is enough if both kinds of days are
    /// restricted.
    fn is_on(&self, date: Date) -> bool {
        let is_day = self.days.has(date.day());
        let is_weekday = self.weekdays.has(date.weekday().to_sunday_zero_offset());
        let is_either = !self.days.is_star && !self.weekdays.is_star;
        self.months.has(date.month())
            && if is_either {
                is_day || is_weekday
            } else {
                is_day && is_weekday
            }
    }

    /// Returns the next matching time of the local clock. Checks each minute, and skips hours and
    /// days that do not match.
    fn next_shown(&self, after_ms: i64) -> Option<i64> {
        let mut at_ms = (after_ms / MINUTE_MS + 1) * MINUTE_MS;
        let mut days = 0;
        while days < DAYS_MAX {
            let local = self
                .zone
                .to_datetime(Timestamp::from_millisecond(at_ms).ok()?);
            if !self.is_on(local.date()) {
                let midnight = local.date().tomorrow().ok()?.at(0, 0, 0, 0);
                at_ms = self
                    .zone
                    .to_ambiguous_timestamp(midnight)
                    .compatible()
                    .ok()?
                    .as_millisecond();
                days += 1;
            } else if !self.hours.has(local.hour()) {
                at_ms += i64::from(60 - local.minute()) * MINUTE_MS;
            } else if !self.minutes.has(local.minute()) {
                at_ms += MINUTE_MS;
            } else {
                return Some(at_ms);
            }
        }
        None
    }

    /// Returns the moment of the next matching local time. These moments have the order of the
    /// local times.
    fn next_fixed(&self, after_ms: i64) -> Option<i64> {
        let shown = self
            .zone
            .to_datetime(Timestamp::from_millisecond(after_ms).ok()?);
        let mut date = shown.date();
        for _ in 0..DAYS_MAX {
            let hours = if self.is_on(date) { 0..24 } else { 0..0 };
            for hour in hours.filter(|hour| self.hours.has(*hour)) {
                for minute in (0..60).filter(|minute| self.minutes.has(*minute)) {
                    let local = date.at(hour, minute, 0, 0);
                    if local >= shown
                        && let Some(at_ms) = self.moment_of(local).filter(|at_ms| *at_ms > after_ms)
                    {
                        return Some(at_ms);
                    }
                }
            }
            date = date.tomorrow().ok()?;
        }
        None
    }

    fn moment_of(&self, local: DateTime) -> Option<i64> {
        let moment = match self.zone.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset }
            | AmbiguousOffset::Fold { before: offset, .. } => offset.to_timestamp(local).ok()?,
            // With the offset after the change, this time is before the change.
            AmbiguousOffset::Gap { after, .. } => self
                .zone
                .following(after.to_timestamp(local).ok()?)
                .next()?
                .timestamp(),
        };
        Some(moment.as_millisecond())
    }
}

/// Formats a time for messages: `2026-12-23T02:00:00.000Z`.
pub(crate) fn text_of(at_ms: u64) -> String {
    let moment = i64::try_from(at_ms)
        .ok()
        .and_then(|at_ms| Timestamp::from_millisecond(at_ms).ok());
    moment
        .unwrap_or(Timestamp::MAX)
        .strftime("%Y-%m-%dT%H:%M:%S.000Z")
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(text: &str) -> u64 {
        text.parse::<Timestamp>()
            .unwrap()
            .as_millisecond()
            .try_into()
            .unwrap()
    }

    /// Returns the first times after `after`.
    fn times<const N: usize>(fields: &str, zone: &str, after: &str) -> [String; N] {
        let cron = Cron::parse(fields, zone).unwrap();
        let mut at_ms = ms(after);
        [(); N].map(|()| {
            at_ms = cron.next(at_ms).unwrap();
            text_of(at_ms).replace(":00.000Z", "Z")
        })
    }

    #[test]
    fn fields_mean_what_crontab_says() {
        let next = |fields| times::<2>(fields, "UTC", "2026-12-22T03:00:00Z");
        assert_eq!(
            next("* * * * *"),
            ["2026-12-22T03:01Z", "2026-12-22T03:02Z"]
        );
        assert_eq!(
            next("0 3 * * *"),
            ["2026-12-23T03:00Z", "2026-12-24T03:00Z"],
            "after, and not at"
        );
        assert_eq!(
            next("*/20 8-10/2 * * *"),
            ["2026-12-22T08:00Z", "2026-12-22T08:20Z"]
        );
        assert_eq!(
            next("5,50 */12 * * *"),
            ["2026-12-22T12:05Z", "2026-12-22T12:50Z"]
        );
        assert_eq!(
            next("0 0 1 JAN,mar *"),
            ["2027-01-01T00:00Z", "2027-03-01T00:00Z"]
        );
        assert_eq!(
            next("0 0 * * 7"),
            ["2026-12-27T00:00Z", "2027-01-03T00:00Z"]
        );
        assert_eq!(
            next("0 0 25 * fri"),
            ["2026-12-25T00:00Z", "2027-01-01T00:00Z"],
            "one kind of days is enough"
        );
        assert_eq!(
            next("0 0 29 2 *"),
            ["2028-02-29T00:00Z", "2032-02-29T00:00Z"]
        );
        assert_eq!(
            times::<1>("0 3 * * *", "Europe/Berlin", "2026-12-22T09:00:00Z"),
            ["2026-12-23T02:00Z"]
        );
    }

    #[test]
    fn a_local_time_that_is_left_out_is_due_at_the_change() {
        let after = "2026-03-28T12:00:00Z";
        assert_eq!(
            times::<2>("30 2 * * *", "Europe/Berlin", after),
            ["2026-03-29T01:00Z", "2026-03-30T00:30Z"]
        );
        assert_eq!(
            times::<2>("0,30 2 * * *", "Europe/Berlin", after),
            ["2026-03-29T01:00Z", "2026-03-30T00:00Z"]
        );
    }

    #[test]
    fn a_local_time_that_comes_twice_is_due_once() {
        let after = "2026-10-24T12:00:00Z";
        assert_eq!(
            times::<2>("30 2 * * *", "Europe/Berlin", after),
            ["2026-10-25T00:30Z", "2026-10-26T01:30Z"]
        );
    }

    #[test]
    fn what_goes_by_the_hour_follows_the_clock() {
        let quarters = |after| times::<3>("*/15 * * * *", "Europe/Berlin", after);
        assert_eq!(
            quarters("2026-03-29T00:45:00Z"),
            [
                "2026-03-29T01:00Z",
                "2026-03-29T01:15Z",
                "2026-03-29T01:30Z"
            ]
        );
        assert_eq!(
            quarters("2026-10-25T00:45:00Z"),
            [
                "2026-10-25T01:00Z",
                "2026-10-25T01:15Z",
                "2026-10-25T01:30Z"
            ]
        );
        let even = times::<2>("0 */2 * * *", "Europe/Berlin", "2026-03-28T22:00:00Z");
        assert_eq!(
            even,
            ["2026-03-28T23:00Z", "2026-03-29T02:00Z"],
            "the clock never shows two"
        );
    }

    #[test]
    fn what_is_wrong_is_named() {
        let error = |fields| Cron::parse(fields, "UTC").unwrap_err().to_string();
        for (fields, named) in [
            ("", "five fields"),
            ("* * * *", "five fields"),
            ("* * * * * *", "five fields"),
            ("60 * * * *", "the minute"),
            ("* 24 * * *", "the hour"),
            ("* * 0 * *", "the day of the month"),
            ("* * * 13 *", "the month"),
            ("* * * * 8", "the day of the week"),
            ("*/0 * * * *", "the minute"),
            ("5-1 * * * *", "the minute"),
            ("5/10 * * * *", "the minute"),
            ("+5 * * * *", "the minute"),
            ("1,,2 * * * *", "the minute"),
            ("0 0 30 2 *", "no day"),
        ] {
            assert!(error(fields).contains(named), "{fields}: {}", error(fields));
        }
        let long = "x".repeat(TEXT_BYTES_MAX + 1);
        assert_eq!(Cron::parse(&long, "UTC").unwrap_err(), CronError::Fields);
        for zone in ["", "Europe/Nowhere", "../../etc/passwd", &long] {
            assert!(
                matches!(Cron::parse("* * * * *", zone), Err(CronError::Zone(_))),
                "{zone}"
            );
        }
    }
}
