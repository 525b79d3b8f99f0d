//! The keyword `uniqueItems`. The library's hash is the same for many different values, such as all
//! nests of empty arrays. So its time can grow with the square of the number of items.

use std::collections::HashSet;

use jsonschema::{Keyword, ValidationError, ValidationOptions};
use serde_json::{Number, Value};

/// Replaces the keyword in the library's options.
pub(crate) fn add_keyword(options: ValidationOptions<'_>) -> ValidationOptions<'_> {
    options.with_keyword("uniqueItems", |_, value, _| {
        Ok(Box::new(UniqueItems {
            is_on: *value == Value::Bool(true),
        }))
    })
}

struct UniqueItems {
    is_on: bool,
}

impl<'i> Keyword<'i> for UniqueItems {
    fn validate(&self, value: &'i Value) -> Result<(), ValidationError<'i>> {
        if self.is_valid(value) {
            Ok(())
        } else {
            Err(ValidationError::custom("value has non-unique elements"))
        }
    }

    fn is_valid(&self, value: &'i Value) -> bool {
        let mut seen = HashSet::new();
        !self.is_on
            || value
                .as_array()
                .into_iter()
                .flatten()
                .all(|item| seen.insert(normalized(item)))
    }
}

/// A copy in which all whole numbers are integers, because `1.0` equals `1` in JSON Schema.
fn normalized(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(normalized).collect(),
        Value::Object(members) => members
            .iter()
            .map(|(name, value)| (name.clone(), normalized(value)))
            .collect(),
        Value::Number(number) => {
            let whole = number
                .as_f64()
                .filter(|float| number.is_f64() && float.fract() == 0.0);
            #[expect(
                clippy::cast_possible_truncation,
                reason = "a number that is too large stays a float"
            )]
            let integer = whole.and_then(|whole| Number::from_i128(whole as i128));
            integer.unwrap_or_else(|| number.clone()).into()
        }
        Value::Null | Value::Bool(_) | Value::String(_) => value.clone(),
    }
}
