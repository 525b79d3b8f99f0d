//! Converts a number's spelling to a JSON number, or fails if that would change its digits.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::{Number, Value};

/// Matches the numbers in YAML 1.2's core schema.
static YAML_NUMBER: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x) \A (?:
        [-+]? (?: \. [0-9]+ | [0-9]+ (?: \. [0-9]* )? ) (?: [eE] [-+]? [0-9]+ )?
      | 0o [0-7]+ | 0x [0-9a-fA-F]+
      | [-+]? \. (?: inf | Inf | INF ) | \. (?: nan | NaN | NAN )
    ) \z";
    Regex::new(pattern).expect("it is valid")
});

/// Returns whether an unquoted YAML scalar is a number.
pub(super) fn is_yaml(text: &str) -> bool {
    YAML_NUMBER.is_match(text)
}

/// Converts a scalar that passes [`is_yaml`].
pub(super) fn from_yaml(text: &str) -> Result<Value, String> {
    for (prefix, radix) in [("0x", 16), ("0o", 8)] {
        if let Some(digits) = text.strip_prefix(prefix) {
            let integer = u64::from_str_radix(digits, radix);
            return integer.map(Value::from).map_err(|_| inexact(text));
        }
    }
    let digits = text.trim_start_matches(['-', '+']);
    if digits.len() > 1 && digits.starts_with('0') && digits.bytes().all(|b| b.is_ascii_digit()) {
        return Err(format!(
            "{text} is ambiguous, because some tools read it as octal; remove the leading zero, or \
             quote it to store it as a string"
        ));
    }
    from_decimal(text)
}

/// Converts an integer, or a number with a fraction or an exponent.
pub(super) fn from_decimal(text: &str) -> Result<Value, String> {
    let number = (text.parse::<i64>().ok().map(Number::from))
        .or_else(|| text.parse::<u64>().ok().map(Number::from))
        .or_else(|| Number::from_f64(text.parse().ok()?));
    let exact = number.filter(|_| model::is_exact_number(text));
    exact.map(Value::from).ok_or_else(|| inexact(text))
}

fn inexact(text: &str) -> String {
    format!("{text} doesn't fit in a 64-bit number; quote it to store it as a string")
}
