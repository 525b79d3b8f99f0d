//! Deserializes a release into the application's type.
//!
//! The type's `Deserialize` implementation drives the process, with [`Node`] acting as the
//! deserializer. Unlike `serde_json`, we match field names loosely, convert between strings and
//! numbers, and keep secrets out of error messages.

mod members;
mod scalars;
#[cfg(test)]
mod tests;

use serde::de::value::{MapAccessDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{DeserializeOwned, Error as _, IntoDeserializer, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::{Value, json};

use self::members::{Members, is_duration};
use super::node::{Layout, Mismatch, Node};
use super::release::Release;

const EXPECTED_DURATION: &str =
    r#"expected a duration in ms, s, m, or h, such as "30s" or "1h30m""#;

pub(super) fn bind<T: DeserializeOwned>(
    release: &Release,
    wants_secrets: bool,
) -> Result<T, String> {
    let root = Root {
        release,
        wants_secrets,
    };
    T::deserialize(root).map_err(|error| Node::root(release).redact(error))
}

/// A deserializer for a whole release. A struct gets nested fields, whereas a map gets a flat set
/// of full keys such as `pool.size`.
struct Root<'de> {
    release: &'de Release,
    wants_secrets: bool,
}

impl<'de> Deserializer<'de> for Root<'de> {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        if self.wants_secrets && !self.release.secrets.is_empty() {
            return Err(Mismatch::hidden(&self.release.secrets.join(", ")));
        }
        let keys = self.release.values.keys();
        let items = keys.map(|key| (key.as_str(), Node::item(self.release, key)));
        visitor.visit_map(Members::named(items.collect()))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        Node::root(self.release).deserialize_struct(name, fields, visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

/// Generates deserializer methods for integers. The visitor checks the range of its own type.
macro_rules! forward_to_integer {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
            self.deserialize_i128(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Node<'de> {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.single_value()? {
            None | Some(Value::Object(_)) => visitor.visit_map(Members::of_map(self)?),
            Some(Value::Array(values)) => {
                let elements = values.iter().map(|value| self.element(value));
                SeqDeserializer::<_, Mismatch>::new(elements).deserialize_any(visitor)
            }
            Some(value) => value.deserialize_any(visitor).map_err(Mismatch::custom),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        if let Some(value) = self.single_value()?.filter(|_| is_duration(name, fields)) {
            let duration =
                scalars::to_duration(value).ok_or_else(|| Mismatch::new(EXPECTED_DURATION))?;
            let parts = json!([duration.as_secs(), duration.subsec_nanos()]);
            return parts.deserialize_any(visitor).map_err(Mismatch::custom);
        }
        visitor.visit_map(Members::named(self.fields(fields)?))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.single_value()? {
            Some(Value::Null) => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        if let Some(Value::String(variant)) = self.single_value()? {
            return visitor.visit_enum(StrDeserializer::<Mismatch>::new(variant));
        }
        let members = self.members(Layout::Nested)?;
        if members.len() != 1 {
            return Err(Mismatch::new("expected exactly one variant"));
        }
        visitor.visit_enum(MapAccessDeserializer::new(Members::named(members)))
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let value = self.single_value()?.and_then(scalars::to_boolean);
        visitor.visit_bool(value.ok_or_else(|| Mismatch::new("expected true or false"))?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.single_value()? {
            // `config apply` publishes `password=123456` as a number, but it still has to
            // deserialize as a string.
            Some(value @ (Value::Number(_) | Value::Bool(_))) => {
                let text = scalars::to_text(value);
                visitor.visit_string(text.ok_or_else(|| Mismatch::new("expected a string"))?)
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        self.deserialize_str(visitor)
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let digits = self
            .single_value()?
            .and_then(scalars::to_integer)
            .unwrap_or_default();
        if let Ok(number) = digits.parse() {
            visitor.visit_u64(number)
        } else if let Ok(number) = digits.parse() {
            visitor.visit_i64(number)
        } else if let Ok(number) = digits.parse() {
            visitor.visit_u128(number)
        } else if let Ok(number) = digits.parse() {
            visitor.visit_i128(number)
        } else {
            self.deserialize_any(visitor)
        }
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.single_value()?.and_then(scalars::to_float) {
            Some(number) => visitor.visit_f32(number),
            None => reject_number(self, visitor),
        }
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self.single_value()?.and_then(scalars::to_float) {
            Some(number) => visitor.visit_f64(number),
            None => reject_number(self, visitor),
        }
    }

    forward_to_integer! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
    }

    forward_to_deserialize_any! {
        char bytes byte_buf unit unit_struct seq tuple tuple_struct map identifier ignored_any
    }
}

impl<'de> IntoDeserializer<'de, Mismatch> for Node<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Rejects a number that doesn't fit in a float, since serde would round it. Any other value goes
/// to the visitor, which may have its own syntax.
fn reject_number<'de, V: Visitor<'de>>(node: Node<'de>, visitor: V) -> Result<V::Value, Mismatch> {
    if node.single_value()?.is_some_and(Value::is_number) {
        return Err(Mismatch::new("the number doesn't fit in the field's type"));
    }
    node.deserialize_any(visitor)
}
