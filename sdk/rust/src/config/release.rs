//! A release, and its binding to the program's type.

use std::cell::Cell;
use std::collections::BTreeMap;

use serde::de::value::MapDeserializer;
use serde::de::{DeserializeOwned, Error as _, Visitor};
use serde::{Deserialize, Deserializer, Serialize, forward_to_deserialize_any};
use serde_json::{Map, Value};

use crate::error::{Error, Result};
use crate::protocol::encoding::escape;

pub(super) fn path_of(name: &str) -> Result<String> {
    let (app, environment) = name.split_once('/').unwrap_or_default();
    if app.is_empty() || environment.is_empty() {
        return Err(Error::Invalid(format!("{name:?} is not like shop/prod")));
    }
    Ok(format!("configs/{}/{}", escape(app), escape(environment)))
}

#[derive(Deserialize, Serialize)]
pub(super) struct Release {
    pub(super) version: u64,
    values: Map<String, Value>,
    /// The secret items that `values` lacks.
    #[serde(default)]
    secrets: Vec<String>,
    #[serde(default, skip_serializing)]
    items: Map<String, Value>,
}

impl Release {
    pub(super) fn bind<T: DeserializeOwned>(&self, wants_secrets: bool) -> Result<T, String> {
        T::deserialize(Binder {
            release: self,
            wants_secrets,
        })
        .map_err(|error| error.to_string())
    }

    pub(super) fn without_secrets(mut self) -> Self {
        for (name, item) in &self.items {
            if item["secret"] == true && self.values.remove(name).is_some() {
                self.secrets.push(name.clone());
            }
        }
        self
    }

    /// Replaces an error about these items if one is a secret. serde quotes a wrong value, and the
    /// client logs the error and reports it to the members.
    fn redact<'a>(
        &self,
        error: serde_json::Error,
        names: impl IntoIterator<Item = &'a String>,
    ) -> serde_json::Error {
        let mut items = names.into_iter().filter_map(|name| self.items.get(name));
        if items.any(|item| item["secret"] == true) {
            return serde_json::Error::custom("invalid value (the details could show a secret)");
        }
        error
    }

    fn item_for(&self, field: &str) -> serde_json::Result<Option<&String>> {
        let names = self.values.keys().chain(&self.secrets);
        let mut matches: Vec<_> = names
            .filter(|name| letters(name).eq(letters(field)))
            .collect();
        if matches.iter().any(|name| *name == field) {
            matches.retain(|name| *name == field);
        }
        matches.dedup();
        match matches[..] {
            [] => Ok(None),
            [name] if self.values.contains_key(name) => Ok(Some(name)),
            [name] => Err(hidden(name)),
            _ => Err(serde_json::Error::custom(format!(
                "{field} matches {matches:?}"
            ))),
        }
    }
}

fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars()
        .filter(|letter| letter.is_alphanumeric())
        .flat_map(char::to_lowercase)
}

fn hidden(name: &str) -> serde_json::Error {
    serde_json::Error::custom(format!(
        "{name} is a secret, which only a member reveals, on request"
    ))
}

struct Binder<'de> {
    release: &'de Release,
    wants_secrets: bool,
}

impl<'de> Deserializer<'de> for Binder<'de> {
    type Error = serde_json::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> serde_json::Result<V::Value> {
        let Release {
            values, secrets, ..
        } = self.release;
        match secrets.iter().find(|name| !values.contains_key(*name)) {
            Some(name) if self.wants_secrets => Err(hidden(name)),
            _ => values
                .deserialize_any(visitor)
                .map_err(|error| self.release.redact(error, values.keys())),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> serde_json::Result<V::Value> {
        let mut field_of_item = BTreeMap::new();
        for field in fields {
            if let Some(item) = self.release.item_for(field)? {
                field_of_item.insert(item, *field);
            }
        }
        // serde's error for a wrong type does not name the field.
        let current = Cell::new(None);
        let entries = std::iter::from_fn(|| {
            current.set(field_of_item.pop_first());
            current
                .get()
                .map(|(item, field)| (field, &self.release.values[item]))
        });
        visitor
            .visit_map(MapDeserializer::new(entries))
            .map_err(|error| match current.get() {
                Some((item, _)) => {
                    let error = self.release.redact(error, [item]);
                    serde_json::Error::custom(format!("{item}: {error}"))
                }
                None => error,
            })
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}
