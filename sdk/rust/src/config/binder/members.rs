//! Hands a struct's fields or a map's entries to serde.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, Error as _, MapAccess, Visitor};
use serde_json::{Value, json};

use crate::config::node::{Layout, Mismatch, Node};

/// The placeholder that errors show instead of a map key, since the key could be part of a secret.
const MAP_ENTRY: &str = "map entry";

/// The fields of a struct or the entries of a map. We use this instead of serde's
/// `MapDeserializer`, whose errors don't name the field.
pub(super) struct Members<'de> {
    remaining: BTreeMap<&'de str, Node<'de>>,
    /// A label for errors to show in place of the keys.
    label: Option<&'de str>,
    /// The map's node, until we've learned its layout from the type of the first value.
    undivided: Option<Node<'de>>,
}

impl<'de> Members<'de> {
    pub(super) fn named(remaining: BTreeMap<&'de str, Node<'de>>) -> Self {
        Self {
            remaining,
            label: None,
            undivided: None,
        }
    }

    pub(super) fn of_map(node: Node<'de>) -> Result<Self, Mismatch> {
        let has_dotted_keys = node.dotted_values().any(|value| !value.is_null());
        Ok(Self {
            remaining: node.members(Layout::Nested)?,
            label: Some(MAP_ENTRY),
            undivided: has_dotted_keys.then_some(node),
        })
    }

    fn explain(&self, key: &str, node: &Node<'_>, error: Mismatch) -> Mismatch {
        let label = self.label.unwrap_or(key);
        Mismatch::new(format!("{label}: {}", node.explain(error)))
    }
}

impl<'de> MapAccess<'de> for Members<'de> {
    type Error = Mismatch;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Mismatch> {
        self.undivided = None;
        self.remaining
            .keys()
            .next()
            .map_or(Ok(None), |key| parse_key(key, seed))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Mismatch> {
        let (key, node) = self.remaining.pop_first().unwrap_or_default();
        seed.deserialize(node.clone())
            .map_err(|error| self.explain(key, &node, error))
    }

    /// Reads a map's first value before its key, since where the key ends depends on the value's
    /// type, and serde only reveals a type by deserializing it.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key_seed: K,
        value_seed: V,
    ) -> Result<Option<(K::Value, V::Value)>, Mismatch> {
        let Some(map) = self.undivided.take() else {
            let key = self.next_key_seed(key_seed)?;
            return key
                .map(|key| Ok((key, self.next_value_seed(value_seed)?)))
                .transpose();
        };
        let mut taken = None;
        let value = value_seed.deserialize(FirstValue {
            map,
            remaining: &mut self.remaining,
            taken: &mut taken,
        });
        let (key, node) = taken
            .or_else(|| self.remaining.pop_first())
            .unwrap_or_default();
        let value = value.map_err(|error| self.explain(key, &node, error))?;
        Ok(parse_key(key, key_seed)?.map(|key| (key, value)))
    }
}

/// A deserializer that divides a map into entries once it's asked for a type, and then acts as one
/// of their values.
struct FirstValue<'a, 'de> {
    map: Node<'de>,
    remaining: &'a mut BTreeMap<&'de str, Node<'de>>,
    taken: &'a mut Option<(&'de str, Node<'de>)>,
}

impl<'de> FirstValue<'_, 'de> {
    /// Takes the first value that isn't null, since we may already have promised an `Option` one.
    fn take(self, layout: Layout) -> Result<Node<'de>, Mismatch> {
        *self.remaining = self.map.members(layout)?;
        let mut members = self.remaining.iter();
        let first = members.find(|(_, node)| !matches!(node.single_value(), Ok(Some(Value::Null))));
        let key = first.map(|(key, _)| *key).unwrap_or_default();
        let node = self.remaining.remove(key).unwrap_or_default();
        *self.taken = Some((key, node.clone()));
        Ok(node)
    }
}

macro_rules! forward_with_layout {
    ($layout:ident: $($method:ident($($name:ident: $kind:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(
            self,
            $($name: $kind,)*
            visitor: V,
        ) -> Result<V::Value, Mismatch> {
            self.take(Layout::$layout)?.$method($($name,)* visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for FirstValue<'_, 'de> {
    type Error = Mismatch;

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        let layout = if is_duration(name, fields) {
            Layout::Flat
        } else {
            Layout::Fields(fields)
        };
        self.take(layout)?.deserialize_struct(name, fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        self.take(Layout::Variants(variants))?
            .deserialize_enum(name, variants, visitor)
    }

    forward_with_layout! {
        Nested: deserialize_any() deserialize_ignored_any() deserialize_map()
    }

    forward_with_layout! {
        Flat: deserialize_bool() deserialize_f32() deserialize_f64()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_char() deserialize_str() deserialize_string() deserialize_identifier()
        deserialize_bytes() deserialize_byte_buf() deserialize_seq() deserialize_tuple(len: usize)
        deserialize_tuple_struct(name: &'static str, len: usize)
        deserialize_unit() deserialize_unit_struct(name: &'static str)
    }
}

/// Recognizes a `Duration`, which is a struct to serde although users write strings like "30s".
pub(super) fn is_duration(name: &str, fields: &[&str]) -> bool {
    name == "Duration" && fields == ["secs", "nanos"]
}

fn parse_key<'de, K: DeserializeSeed<'de>>(
    key: &str,
    seed: K,
) -> Result<Option<K::Value>, Mismatch> {
    let object = json!({ key: null });
    object
        .deserialize_map(FirstKey(seed))
        .map_err(Mismatch::custom)
}

/// A visitor that reads the first key of a JSON object.
///
/// Maps like `HashMap<u16, _>` need their keys parsed from strings, and `serde_json` only does that
/// for object keys.
struct FirstKey<K>(K);

impl<'de, K: DeserializeSeed<'de>> Visitor<'de> for FirstKey<K> {
    type Value = Option<K::Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        map.next_key_seed(self.0)
    }
}
