//! Converts JSON values by the rules in "Scalar values" in the SDK specification.
//!
//! Each function returns `None` if its grammar doesn't include the value. We check the text before
//! calling `str::parse`, which also accepts forms such as "inf" and "007".

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use serde_json::Value;

const LENGTH_MAX: usize = 1000;

/// 2^53. A float this large may be an integer that was rounded before it reached us.
const EXACT_FLOAT_LIMIT: f64 = 9_007_199_254_740_992.0;

const SECOND: u64 = 1_000_000_000;

pub(super) fn to_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if number.is_f64() => {
            let float = number
                .as_f64()
                .filter(|float| float.abs() < EXACT_FLOAT_LIMIT)?;
            let text = float.to_string();
            Some(if text.contains('.') {
                text
            } else {
                text + ".0"
            })
        }
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

pub(super) fn to_boolean(value: &Value) -> Option<bool> {
    match trimmed_text(value)?.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Returns an integer in plain digits, so that the caller can parse it at any width.
pub(super) fn to_integer(value: &Value) -> Option<String> {
    Decimal::parse(&trimmed_text(value)?)?.integer()
}

pub(super) fn to_float<F: FromStr + Display + Into<f64> + Copy>(value: &Value) -> Option<F> {
    let text = if value.is_f64() {
        value.to_string()
    } else {
        trimmed_text(value)?
    };
    let decimal = Decimal::parse(&text)?;
    let nearest: F = text.parse().ok()?;
    let fits = if nearest.into() == 0.0 {
        decimal.digits.is_empty()
    } else {
        text.contains(['.', 'e', 'E']) || decimal.integer()? == format!("{nearest:.0}")
    };
    (fits && nearest.into().is_finite()).then_some(nearest)
}

pub(super) fn to_duration(value: &Value) -> Option<Duration> {
    let trimmed = trimmed_text(value)?;
    let text = trimmed.strip_prefix('+').unwrap_or(&trimmed);
    let lowercase = text.to_ascii_lowercase();
    let nanoseconds = match lowercase.strip_prefix('p') {
        Some(iso) => iso_nanoseconds(&iso.replace(',', "."))?,
        None if text == "0" => 0,
        None => total_nanoseconds(&duration_parts(text)?)?,
    };
    i64::try_from(nanoseconds).ok()?;
    Some(Duration::from_nanos(nanoseconds))
}

/// A number whose value is `digits` times 10 to the power of `exponent`.
struct Decimal {
    is_negative: bool,
    /// The digits without any leading or trailing zeros, which makes this empty for zero.
    digits: String,
    exponent: isize,
}

impl Decimal {
    fn parse(text: &str) -> Option<Self> {
        let (mantissa, exponent) = unsigned(text)
            .split_once(['e', 'E'])
            .unwrap_or((unsigned(text), "0"));
        let (whole, fraction) = split_amount(mantissa)?;
        if (whole.len() > 1 && whole.starts_with('0')) || unsigned(exponent).len() > 3 {
            return None;
        }
        let all = format!("{whole}{fraction}");
        let significant = all.trim_end_matches('0');
        let exponent = exponent.parse::<isize>().ok()?;
        Some(Self {
            is_negative: text.starts_with('-'),
            digits: significant.trim_start_matches('0').to_owned(),
            exponent: exponent
                .checked_add_unsigned(whole.len())?
                .checked_sub_unsigned(significant.len())?,
        })
    }

    fn integer(&self) -> Option<String> {
        if self.digits.is_empty() {
            return Some("0".to_owned());
        }
        let sign = if self.is_negative { "-" } else { "" };
        let zeros = "0".repeat(self.exponent.try_into().ok()?);
        Some(format!("{sign}{}{zeros}", self.digits))
    }
}

/// Parses what follows the `p` in a lowercase ISO 8601 duration.
fn iso_nanoseconds(text: &str) -> Option<u64> {
    if text.contains(' ') || text.ends_with('t') {
        return None;
    }
    let (date, time) = text.split_once('t').unwrap_or((text, ""));
    let (date, time) = (duration_parts(date)?, duration_parts(time)?);
    let is_ordered =
        has_units_in_order(&date, &["w", "d"]) && has_units_in_order(&time, &["h", "m", "s"]);
    total_nanoseconds(&[date, time].concat()).filter(|_| is_ordered)
}

fn has_units_in_order(parts: &[(&str, &str)], units: &[&str]) -> bool {
    let mut remaining = units.iter();
    parts
        .iter()
        .all(|(_, unit)| remaining.any(|next| next == unit))
}

/// Splits a duration into amounts and their units.
fn duration_parts(mut text: &str) -> Option<Vec<(&str, &str)>> {
    let mut parts = Vec::new();
    while !text.is_empty() {
        let (amount, rest) = text.split_at(text.find(|c| !matches!(c, '0'..='9' | '.'))?);
        let rest = rest.trim_start_matches(' ');
        let (unit, rest) = rest.split_at(
            rest.find(|c: char| !c.is_alphabetic())
                .unwrap_or(rest.len()),
        );
        unit_nanoseconds(unit)?;
        parts.push((amount, unit));
        text = rest.trim_start_matches(' ');
    }
    Some(parts)
}

fn total_nanoseconds(parts: &[(&str, &str)]) -> Option<u64> {
    parts
        .iter()
        .map(|(amount, unit)| scale(amount, unit_nanoseconds(unit)?))
        .reduce(|total, part| total?.checked_add(part?))?
}

/// Multiplies a decimal amount by `unit`, rounding up.
fn scale(amount: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = split_amount(amount)?;
    let whole: u64 = format!("0{whole}").parse().ok()?;
    // Working from the last digit keeps the intermediate values small for a fraction of any length.
    let digits = fraction.bytes().rev().map(|digit| u64::from(digit - b'0'));
    let part = digits.fold(0, |carry, digit| (digit * unit + carry).div_ceil(10));
    whole.checked_mul(unit)?.checked_add(part)
}

fn unit_nanoseconds(name: &str) -> Option<u64> {
    Some(match name {
        "ns" | "nsec" | "nanos" => 1,
        "us" | "\u{b5}s" | "\u{3bc}s" | "usec" => 1_000,
        "ms" | "msec" | "millis" => 1_000_000,
        "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
        "m" | "min" | "mins" | "minute" | "minutes" => 60 * SECOND,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3600 * SECOND,
        "d" | "day" | "days" => 86_400 * SECOND,
        "w" | "wk" | "wks" | "week" | "weeks" => 604_800 * SECOND,
        _ => return None,
    })
}

/// Returns the digits before and after the decimal point.
fn split_amount(amount: &str) -> Option<(&str, &str)> {
    let (whole, fraction) = amount.split_once('.').unwrap_or((amount, ""));
    let mut digits = whole.bytes().chain(fraction.bytes()).peekable();
    (digits.peek().is_some() && digits.all(|digit| digit.is_ascii_digit()))
        .then_some((whole, fraction))
}

fn unsigned(text: &str) -> &str {
    text.strip_prefix(['+', '-']).unwrap_or(text)
}

fn trimmed_text(value: &Value) -> Option<String> {
    let text = to_text(value)?;
    let trimmed = text.trim_matches([' ', '\t', '\r', '\n']);
    (trimmed.len() <= LENGTH_MAX).then(|| trimmed.to_owned())
}
