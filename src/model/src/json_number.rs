//! Finds the JSON numbers that would lose digits.
//!
//! We hold a parsed number as a 64-bit integer or a double, and the parser silently rounds anything
//! that doesn't fit. Only the original text can show that this has happened.

/// The number of significant digits that's enough to identify any double.
const DOUBLE_DIGITS_MAX: usize = 17;

/// Returns the offset of the first number in `json` that isn't [exact](is_exact_number). The text
/// must be valid JSON.
#[must_use]
pub fn find_inexact_number(json: &[u8]) -> Option<usize> {
    let is_in_number = |byte: &&u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
    let mut is_in_string = false;
    let mut offset = 0;
    while let Some(byte) = json.get(offset) {
        let mut length = 1;
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => length = 2,
            b'-' | b'0'..=b'9' if !is_in_string => {
                length = json[offset..].iter().take_while(is_in_number).count();
                if !str::from_utf8(&json[offset..offset + length]).is_ok_and(is_exact_number) {
                    return Some(offset);
                }
            }
            _ => {}
        }
        offset += length;
    }
    None
}

/// Returns whether the number `literal` keeps its value when it's parsed. An integer must fit in 64
/// bits, and any other number must be a way to print a double, such as the `%.17g` format.
#[must_use]
pub fn is_exact_number(literal: &str) -> bool {
    if !literal.contains(['.', 'e', 'E']) {
        return literal.parse::<i64>().is_ok() || literal.parse::<u64>().is_ok();
    }
    let digits = significant_digits(literal);
    let precision = digits.len().saturating_sub(1);
    let prints_same = |number: f64| {
        // Near a power of two, the shortest spelling isn't always the closest one of its length.
        digits == significant_digits(&format!("{number:e}"))
            || digits == significant_digits(&format!("{number:.precision$e}"))
    };
    let is_exact = |number: f64| number.is_finite() && prints_same(number);
    digits.len() <= DOUBLE_DIGITS_MAX && literal.parse().is_ok_and(is_exact)
}

fn significant_digits(literal: &str) -> String {
    let mantissa = literal.split(['e', 'E']).next().unwrap_or_default();
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_is_exact_only_if_it_keeps_its_digits() {
        for literal in [
            "0",
            "-0",
            "0.0",
            "18446744073709551615",
            "-9223372036854775808",
            "0.1",
            "1.10",
            "1E+23",
            "0.30000000000000004",
            "2.9802322387695312e-8",
            "0.10000000000000001",
            "9.9999999999999992e+22",
            "5.684341886080802e-14",
            "5e-324",
            "1.7976931348623157e308",
        ] {
            assert!(is_exact_number(literal), "{literal}");
        }
        for literal in [
            "18446744073709551616",
            "-9223372036854775809",
            "12345678901234567890123",
            "100000000000000000000",
            "9007199254740993.0",
            "3.14159265358979323846",
            "0.100000000000000006",
            "0.30000000000000003",
            "1e-999",
            "1e999",
        ] {
            assert!(!is_exact_number(literal), "{literal}");
        }
    }

    #[test]
    fn search_skips_digits_inside_strings() {
        let long = "12345678901234567890123";
        let start = format!(r#"{{"\"{long}": ["{long}\\", true, -1.5e3, "#);
        assert_eq!(find_inexact_number(format!("{start}1]}}").as_bytes()), None);
        assert_eq!(
            find_inexact_number(format!("{start}{long}]}}").as_bytes()),
            Some(start.len())
        );
    }
}
