//! Parses query parameters into typed structs.
//!
//! A struct derives `Deserialize` and `IntoParams`, so it both parses and documents its parameters.
//! See [`PageParams`](crate::request::page::PageParams) for an example. Unknown and duplicate
//! parameters are errors, since a mistyped filter would otherwise be silently ignored.
//!
//! We don't use `serde_urlencoded` because it replaces bytes that aren't valid UTF-8, and keys can
//! contain any bytes.

use std::fmt;

use axum::extract::FromRequestParts;
use axum::http::Uri;
use axum::http::request::Parts;
use bytes::Bytes;
use percent_encoding::percent_decode;
use serde::de::value::{Error, MapDeserializer};
use serde::de::{self, DeserializeOwned, Error as _, IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};

use crate::problem::Problem;
use crate::state::Rest;

const PARAMETERS_MAX: usize = 32;

/// Extracts all of the query parameters.
///
/// `T` can be a struct, a tuple of structs that divide the parameters between them, or `()` if
/// there are none. A field can be a string, a `bool`, an enum of words, [`Positive`], [`Binary`],
/// or anything else that deserializes from a string.
#[derive(Debug)]
pub(crate) struct Query<T>(pub(crate) T);

/// An integer from 1 to `i64::MAX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Positive(pub(crate) i64);

/// A value that doesn't have to be valid UTF-8.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Binary(pub(crate) Bytes);

/// A request's decoded query parameters, or the reason why they're invalid.
#[derive(Debug)]
pub(crate) struct Parameters(Result<Vec<Parameter>, Problem>);

#[derive(Debug)]
struct Parameter {
    name: String,
    value: Vec<u8>,
}

/// The parameters that haven't been consumed by a struct yet.
struct Unread<'a>(Vec<&'a Parameter>);

impl<T: DeserializeOwned> FromRequestParts<Rest> for Query<T> {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        rest.resolved().query.parse().map(Self)
    }
}

impl Parameters {
    pub(crate) fn from_uri(uri: &Uri) -> Self {
        Self(split(uri.query().unwrap_or_default()))
    }

    /// Parses all of the parameters.
    fn parse<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        let mut unread = Unread(self.0.as_ref().map_err(Problem::clone)?.iter().collect());
        let parsed = T::deserialize(&mut unread)
            .map_err(|error| Problem::invalid(format!("invalid query string: {error}")))?;
        let Some(Parameter { name, .. }) = unread.0.first() else {
            return Ok(parsed);
        };
        Err(Problem::invalid(format!(
            "unknown query parameter {name:?}"
        )))
    }

    /// Parses `T`'s parameters and ignores the rest, for use in middleware. If this returns `None`,
    /// the handler will reject the request.
    pub(crate) fn peek<T: DeserializeOwned>(&self) -> Option<T> {
        T::deserialize(&mut Unread(self.0.as_ref().ok()?.iter().collect())).ok()
    }
}

/// Parses a query string, which is the text after the `?`.
#[cfg(test)]
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, Problem> {
    Parameters(split(text)).parse()
}

fn split(text: &str) -> Result<Vec<Parameter>, Problem> {
    let mut parameters: Vec<Parameter> = Vec::new();
    for pair in text.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let name = String::from_utf8_lossy(&decode(name)).into_owned();
        if parameters.len() == PARAMETERS_MAX {
            return Err(Problem::invalid(format!(
                "too many query parameters (the limit is {PARAMETERS_MAX})"
            )));
        }
        if parameters.iter().any(|known| known.name == name) {
            return Err(Problem::invalid(format!(
                "duplicate query parameter {name:?}"
            )));
        }
        let value = decode(value);
        parameters.push(Parameter { name, value });
    }
    Ok(parameters)
}

impl<'a> Unread<'a> {
    fn take(&mut self, names: &[&'static str]) -> Vec<(&'static str, &'a Parameter)> {
        let take = |&name| {
            let at = self.0.iter().position(|known| known.name == name)?;
            Some((name, self.0.remove(at)))
        };
        names.iter().filter_map(take).collect()
    }
}

/// Decodes form-encoded text, in which `+` stands for a space.
fn decode(text: &str) -> Vec<u8> {
    percent_decode(text.replace('+', " ").as_bytes()).collect()
}

impl<'de> Deserializer<'de> for &mut Unread<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_map(MapDeserializer::new(self.take(fields).into_iter()))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple_struct map enum identifier ignored_any
    }
}

impl<'de> de::SeqAccess<'de> for Unread<'_> {
    type Error = Error;

    fn next_element_seed<T: de::DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        seed.deserialize(self).map(Some)
    }
}

impl Parameter {
    /// Passes the value to `read` as a string, adding the parameter's name to any error.
    fn read<T>(&self, read: impl FnOnce(&str) -> Result<T, Error>) -> Result<T, Error> {
        str::from_utf8(&self.value)
            .map_err(Error::custom)
            .and_then(read)
            .map_err(|error| Error::custom(format_args!("parameter {:?}: {error}", self.name)))
    }
}

impl IntoDeserializer<'_> for &Parameter {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for &Parameter {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.read(|text| visitor.visit_str(text))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        // Generated PHP clients send `1` and `0`, while Python and .NET clients send `True` and
        // `False`.
        self.read(|text| match text {
            "true" | "True" | "1" => visitor.visit_bool(true),
            "false" | "False" | "0" => visitor.visit_bool(false),
            _ => Err(Error::custom("expected `true` or `false`")),
        })
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bytes(&self.value)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.read(|text| visitor.visit_enum(text.into_deserializer()))
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string byte_buf unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

impl Positive {
    pub(crate) const fn unsigned(self) -> u64 {
        self.0.cast_unsigned()
    }
}

impl<'de> Deserialize<'de> for Positive {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(PositiveVisitor)
    }
}

struct PositiveVisitor;

impl Visitor<'_> for PositiveVisitor {
    type Value = Positive;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a positive integer")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Positive, E> {
        match text.parse() {
            Ok(number @ 1..) => Ok(Positive(number)),
            _ => Err(E::invalid_value(de::Unexpected::Str(text), &self)),
        }
    }
}

impl<'de> Deserialize<'de> for Binary {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(BinaryVisitor)
    }
}

struct BinaryVisitor;

impl Visitor<'_> for BinaryVisitor {
    type Value = Binary;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Binary, E> {
        Ok(Binary(Bytes::copy_from_slice(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Deserialize)]
    struct Keys {
        prefix: Binary,
        limit: Option<Positive>,
    }

    #[derive(Debug, Deserialize)]
    struct Options {
        name: Option<String>,
        force: Option<bool>,
        order: Option<Order>,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Order {
        Up,
        Down,
    }

    #[test]
    fn one_query_string_can_be_parsed_into_a_tuple_of_structs() {
        let text = "order=down&prefix=%2Fa%ff+b&limit=10&name&force=%74rue&&";
        let (keys, options): (Keys, Options) = parse(text).unwrap();
        assert_eq!(keys.prefix.0.as_ref(), b"/a\xff b");
        assert_eq!(keys.limit, Some(Positive(10)));
        assert_eq!(options.name.as_deref(), Some(""));
        assert_eq!(options.force, Some(true));
        assert_eq!(options.order, Some(Order::Down));
    }

    /// The middleware uses `force` to choose the required scope, so it must see the same value as
    /// the handler.
    #[test]
    fn handlers_and_middleware_parse_booleans_identically() {
        for (text, expected) in [("1", true), ("True", true), ("0", false), ("False", false)] {
            let uri: Uri = format!("/?force={text}").parse().unwrap();
            let parsed: Options = parse(uri.query().unwrap()).unwrap();
            let peeked: Options = Parameters::from_uri(&uri).peek().unwrap();
            assert_eq!([parsed.force, peeked.force], [Some(expected); 2], "{text}");
        }
    }

    #[test]
    fn query_error_identifies_offending_parameter() {
        for (text, expected) in [
            ("", "missing field `prefix`"),
            ("prefix&%70refix", "duplicate query parameter \"prefix\""),
            ("prefix&a=1", "unknown query parameter \"a\""),
            ("prefix&name=%ff", "\"name\": invalid utf-8"),
            ("prefix&force=2", "\"force\""),
            ("prefix&order=Up", "`up` or `down`"),
            ("prefix&limit=0", "\"limit\""),
            ("prefix&limit=1.5", "\"limit\""),
            ("prefix&limit=9223372036854775808", "\"limit\""),
        ] {
            let problem = parse::<(Keys, Options)>(text).unwrap_err();
            assert!(problem.detail().contains(expected), "{text}: {problem:?}");
        }
    }

    #[test]
    fn query_with_too_many_parameters_is_rejected() {
        let many: Vec<_> = (0..=PARAMETERS_MAX).map(|n| format!("p{n}")).collect();
        let problem = parse::<()>(&many.join("&")).unwrap_err();
        assert!(problem.detail().contains("too many query parameters"));
    }

    #[test]
    fn middleware_ignores_unrelated_query_parameters() {
        let query = Parameters::from_uri(&Uri::from_static("/?a=1&force=true"));
        let options: Options = query.peek().unwrap();
        assert_eq!(options.force, Some(true));
    }
}
