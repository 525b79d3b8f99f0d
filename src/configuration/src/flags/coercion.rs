//! How rules convert and compare JSON values. JsonLogic takes most of this from JavaScript.
//!
//! Ids often have more digits than a float. So two strings are compared as strings, and two
//! integers as integers.

use std::borrow::Cow;
use std::cmp::Ordering;

use serde_json::{Number, Value};

/// Truth as in JavaScript, except that empty arrays and objects are false.
pub(super) fn is_truthy(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(values) => !values.is_empty(),
        Value::Object(members) => !members.is_empty(),
    }
}

/// `===`: equal, and of the same type.
pub(super) fn is_strictly_equal(left: &Value, right: &Value) -> bool {
    std::mem::discriminant(left) == std::mem::discriminant(right) && is_loosely_equal(left, right)
}

/// `==`. Null equals only null, so a missing attribute matches neither 0 nor false. Arrays and
/// objects equal nothing.
pub(super) fn is_loosely_equal(left: &Value, right: &Value) -> bool {
    left.is_null() == right.is_null() && compare(left, right) == Some(Ordering::Equal)
}

/// Compares two strings by their bytes, and other values as numbers, if they convert to numbers.
pub(super) fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    if let (Value::String(left), Value::String(right)) = (left, right) {
        return Some(left.cmp(right));
    }
    match (to_integer(left), to_integer(right)) {
        (Some(left), Some(right)) => Some(left.cmp(&right)),
        _ => to_float(left)?.partial_cmp(&to_float(right)?),
    }
}

/// The exact value of an integer, or of a string of digits.
fn to_integer(value: &Value) -> Option<i128> {
    match value {
        Value::Number(number) => number.as_i128(),
        Value::String(text) => text.trim().parse().ok(),
        _ => None,
    }
}

/// The value as a finite number. A string must be decimal or blank.
pub(super) fn to_float(value: &Value) -> Option<f64> {
    match value {
        Value::Null => Some(0.0),
        Value::Bool(value) => Some(f64::from(*value)),
        Value::Number(number) => number.as_f64(),
        Value::String(text) if text.trim().is_empty() => Some(0.0),
        Value::String(text) => text
            .trim()
            .parse()
            .ok()
            .filter(|float: &f64| float.is_finite()),
        Value::Array(_) | Value::Object(_) => None,
    }
}

/// The value of a number without a fraction, such as `5` or `5.0`. Arithmetic yields the latter.
pub(super) fn whole_number(value: &Value) -> Option<i128> {
    let number = value.as_number()?;
    let float = number.as_f64().filter(|float| float.fract() == 0.0);
    number.as_i128().or(float.map(truncate))
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the cast drops the fraction and saturates"
)]
pub(super) fn truncate(float: f64) -> i128 {
    float as i128
}

/// The value as JavaScript's `join` writes it: null is empty.
pub(super) fn to_text(value: &Value) -> Cow<'_, str> {
    match value {
        Value::Null => "".into(),
        Value::Bool(value) => value.to_string().into(),
        Value::Number(number) => format_number(number).into(),
        Value::String(text) => text.into(),
        Value::Array(values) => values
            .iter()
            .map(to_text)
            .collect::<Vec<_>>()
            .join(",")
            .into(),
        Value::Object(_) => "[object Object]".into(),
    }
}

fn format_number(number: &Number) -> String {
    match number.as_f64().filter(|_| number.is_f64()) {
        None => number.to_string(),
        Some(0.0) => "0".to_owned(),
        Some(float) if float.abs() >= 1e21 => format!("{float:e}").replace('e', "e+"),
        Some(float) if float.abs() < 1e-6 => format!("{float:e}"),
        Some(float) => float.to_string(),
    }
}
