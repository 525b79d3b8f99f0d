//! Parses the config file's YAML, remembering how each value was spelled.
//!
//! Only a flag knows its type. To YAML, `01` is a number and `no` is a boolean, but either one
//! could be a member's name.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context, Result, anyhow};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::{NonFiniteFloatPolicy, Span, Spanned, UserMessageFormatter};

pub(super) enum Value {
    Null,
    Bool { written: String, meaning: bool },
    Number { written: String, decimal: String },
    String(String),
    List(Vec<Self>),
    Mapping(BTreeMap<String, Self>),
}

/// A value as serde reports it, which is without its spelling.
enum Parsed {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    List(Vec<Spanned<Self>>),
    Mapping(Entries),
}

type Entries = BTreeMap<String, Spanned<Parsed>>;

struct ParsedVisitor;

/// Parses a YAML mapping. A file with nothing but comments counts as an empty mapping.
pub(super) fn parse(text: &str) -> Result<BTreeMap<String, Value>> {
    // The parser would skip a byte order mark and leave it out of its offsets.
    let text = text.trim_start_matches('\u{feff}');
    let options =
        serde_saphyr::options! { non_finite_float_policy: NonFiniteFloatPolicy::PassThrough };
    let entries: Option<Entries> = serde_saphyr::from_str_with_options(text, options)
        .map_err(|error| anyhow!(error.render_with_formatter(&UserMessageFormatter)))?;
    mapping(entries.unwrap_or_default(), text)
}

fn mapping(entries: Entries, text: &str) -> Result<BTreeMap<String, Value>> {
    let entry = |(key, parsed)| Ok((key, value(parsed, text)?));
    entries.into_iter().map(entry).collect()
}

fn value(parsed: Spanned<Parsed>, text: &str) -> Result<Value> {
    let span = parsed.defined.span();
    let written = || slice(text, span).context("failed to locate a value in the file");
    Ok(match parsed.value {
        Parsed::Null => Value::Null,
        Parsed::Bool(meaning) => Value::Bool {
            written: written()?,
            meaning,
        },
        Parsed::Number(decimal) => Value::Number {
            written: written()?,
            decimal,
        },
        Parsed::String(string) => Value::String(string),
        Parsed::List(list) => {
            let values = list.into_iter().map(|parsed| value(parsed, text));
            Value::List(values.collect::<Result<_>>()?)
        }
        Parsed::Mapping(entries) => Value::Mapping(mapping(entries, text)?),
    })
}

fn slice(text: &str, span: Span) -> Option<String> {
    let start = usize::try_from(span.byte_offset()?).ok()?;
    let length = usize::try_from(span.byte_len()?).ok()?;
    text.get(start..start + length).map(str::to_owned)
}

impl<'de> Deserialize<'de> for Parsed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ParsedVisitor)
    }
}

impl<'de> Visitor<'de> for ParsedVisitor {
    type Value = Parsed;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a YAML value")
    }

    fn visit_unit<E>(self) -> Result<Parsed, E> {
        Ok(Parsed::Null)
    }

    fn visit_bool<E>(self, meaning: bool) -> Result<Parsed, E> {
        Ok(Parsed::Bool(meaning))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Parsed, E> {
        Ok(Parsed::Number(number.to_string()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Parsed, E> {
        Ok(Parsed::Number(number.to_string()))
    }

    fn visit_i128<E>(self, number: i128) -> Result<Parsed, E> {
        Ok(Parsed::Number(number.to_string()))
    }

    fn visit_u128<E>(self, number: u128) -> Result<Parsed, E> {
        Ok(Parsed::Number(number.to_string()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Parsed, E> {
        Ok(Parsed::Number(number.to_string()))
    }

    fn visit_str<E>(self, string: &str) -> Result<Parsed, E> {
        Ok(Parsed::String(string.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Parsed, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(Parsed::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<Parsed, A::Error> {
        Entries::deserialize(MapAccessDeserializer::new(entries)).map(Parsed::Mapping)
    }
}
