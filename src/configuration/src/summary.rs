//! Remembers what we learned from parsing each item, so that we don't have to parse it again.
//!
//! A [`Summary`] depends only on an item's key, value, and media type, so releases share the
//! summaries of the items they have in common. Validation uses them to skip items, but never to
//! reject one: any item that might be at fault goes through the full check.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use recipes::config::{Content, Item};

use crate::error::Error;
use crate::flags::Flag;
use crate::item::{self, ItemValue, Items, check_parsed_bytes, in_order, is_too_deep};
use crate::secret::is_sealed;
use crate::spelling::possible_names;

/// The facts about an item that would take parsing to find out.
#[derive(Debug, PartialEq, Eq)]
pub struct Summary {
    /// The estimated memory that the item needs when it's parsed.
    pub(crate) parsed_bytes: usize,
    /// The memory that the compiled flag needs, or `None` if the item isn't a flag.
    pub(crate) flag_bytes: Option<usize>,
    /// Whether the item passes the checks for depth and flags.
    is_valid: bool,
    /// The item's [`possible_names`].
    names: Box<[u64]>,
    json: Json,
    shown_bytes: usize,
}

/// How a JSON item is written in a response.
#[derive(Debug, PartialEq, Eq)]
enum Json {
    /// The item isn't JSON, or we can't parse it.
    None,
    /// The stored text is exactly what we'd write.
    AsStored,
    /// We write this text instead, for example because the stored one has line breaks.
    Rewritten(Box<[u8]>),
}

/// A release's content, with a summary of each item.
#[derive(Debug, Default)]
pub struct SummarizedContent {
    pub(crate) content: Arc<Content>,
    /// The summaries, in the same order as the items.
    pub(crate) summaries: Vec<Arc<Summary>>,
}

/// The items of a release that's being validated. Those that are the same as in the live release
/// come with their summaries.
#[derive(Debug)]
pub struct Draft<'a>(Vec<(&'a String, &'a Item, Option<&'a Summary>)>);

impl Summary {
    /// Parses an item, and also returns the compiled flag if it is one.
    pub(crate) fn new(key: &str, item: &Item) -> (Self, Option<Flag>) {
        let mut summary = Self {
            parsed_bytes: item::memory(key, item),
            flag_bytes: None,
            is_valid: false,
            names: Box::default(),
            json: Json::None,
            shown_bytes: item.value.len(),
        };
        // Another program may have written an item that's too large to parse safely. We never
        // render or publish a release that has one.
        if check_parsed_bytes(summary.parsed_bytes).is_err() {
            return (summary, None);
        }
        let value = ItemValue::new(item);
        let is_json = matches!(value, ItemValue::Json(_));
        let value = value.into_plain();
        let flag = Flag::from_json(key, &value);
        summary.flag_bytes = flag.as_ref().map(Flag::memory);
        summary.is_valid = !is_too_deep(&value) && !matches!(flag, Some(Flag::Invalid(_)));
        summary.names = possible_names(key, item, &value);
        if !is_sealed(&item.value) {
            let text = serde_json::to_vec(&value).expect("a value is always JSON");
            summary.shown_bytes = text.len();
            if is_json && text == item.value {
                summary.json = Json::AsStored;
            } else if is_json {
                summary.json = Json::Rewritten(text.into());
            }
        }
        (summary, flag)
    }

    /// Returns the text of a JSON item as it appears in responses, or `None` for text, binary data,
    /// and secrets. `item` must be the item that this summary describes.
    pub fn json<'a>(&'a self, item: &'a Item) -> Option<&'a [u8]> {
        match &self.json {
            Json::None => None,
            Json::AsStored => Some(&item.value),
            Json::Rewritten(text) => Some(text),
        }
    }

    /// Returns the length of the item's plain JSON, or the stored size if it's a secret.
    pub const fn shown_bytes(&self) -> usize {
        self.shown_bytes
    }

    /// Returns the estimated memory, in bytes, that this summary occupies.
    pub(crate) fn memory(&self) -> usize {
        let rewritten_bytes = match &self.json {
            Json::None | Json::AsStored => 0,
            Json::Rewritten(text) => text.len(),
        };
        size_of::<Self>() + size_of_val(&*self.names) + rewritten_bytes
    }
}

impl SummarizedContent {
    /// Returns the items in key order, each with its summary.
    pub fn entries(&self) -> impl Iterator<Item = (&String, &Item, &Arc<Summary>)> {
        let entries = self.items.iter().zip(&self.summaries);
        entries.map(|((key, item), summary)| (key, item, summary))
    }

    /// Returns each of `items`, along with our summary if we have an identical item.
    pub(crate) fn matched<'a>(
        &'a self,
        items: &'a Items,
    ) -> impl Iterator<Item = (&'a String, &'a Item, Option<&'a Arc<Summary>>)> {
        let mut ours = in_order(
            self.entries()
                .map(|(key, item, summary)| (key, (item, summary))),
        );
        items.iter().map(move |(key, item)| {
            let same = ours(key).filter(|(ours, _)| *ours == item);
            (key, item, same.map(|(_, summary)| summary))
        })
    }
}

impl Deref for SummarizedContent {
    type Target = Content;

    fn deref(&self) -> &Content {
        &self.content
    }
}

impl<'a> Draft<'a> {
    /// Compares `items` with the live release.
    pub fn new(items: &'a Items, live: &'a SummarizedContent) -> Self {
        let matched = live.matched(items);
        Self(
            matched
                .map(|(key, item, known)| (key, item, known.map(Arc::as_ref)))
                .collect(),
        )
    }

    /// Checks the items' memory use, like [`item::check_memory`]. Call this before parsing them.
    ///
    /// # Errors
    ///
    /// Returns [`Error::ConfigTooLarge`] if they would need too much memory. The client should
    /// store large JSON documents as text.
    pub fn check_memory(&self) -> Result<(), Error> {
        let each = self.0.iter().map(|(key, item, known)| {
            known.map_or_else(|| item::memory(key, item), |known| known.parsed_bytes)
        });
        check_parsed_bytes(each.sum())
    }

    /// Returns the items that are new or differ from the live ones.
    pub fn changed(&self) -> Vec<(&'a String, &'a Item)> {
        self.changed_or(|_| false).collect()
    }

    /// Returns the items that may be too deep or may be invalid flags. Besides the changed items,
    /// this includes any invalid ones that another program wrote to the live release.
    pub fn unchecked(&self) -> Vec<(&'a String, &'a Item)> {
        self.changed_or(|known| !known.is_valid).collect()
    }

    /// Returns all of the items, in key order.
    pub fn items(&self) -> impl Iterator<Item = (&'a String, &'a Item)> {
        self.changed_or(|_| true)
    }

    /// Returns the items that may set a property with one of these names.
    pub(crate) fn items_that_may_set(
        &self,
        names: &BTreeSet<u64>,
    ) -> impl Iterator<Item = (&'a String, &'a Item)> {
        self.changed_or(|known| known.names.iter().any(|name| names.contains(name)))
    }

    fn changed_or(
        &self,
        is_wanted: impl Fn(&Summary) -> bool,
    ) -> impl Iterator<Item = (&'a String, &'a Item)> {
        let wanted = self
            .0
            .iter()
            .filter(move |(_, _, known)| known.is_none_or(&is_wanted));
        wanted.map(|(key, item, _)| (*key, *item))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::item::{DEPTH_MAX, plain_item};
    use crate::release::Release;
    use crate::spelling::check_spellings;

    fn summarized(items: Items) -> Arc<SummarizedContent> {
        let content = Arc::new(Content {
            items,
            schema: None,
        });
        Arc::clone(Release::new(content, None).content())
    }

    fn items(values: &Value) -> Items {
        let values = values.as_object().unwrap().iter();
        values
            .map(|(key, value)| (key.clone(), plain_item(value)))
            .collect()
    }

    fn json_item(text: &'static str) -> Item {
        Item {
            value: text.into(),
            ..plain_item(&json!(0))
        }
    }

    fn keys<'a>(items: impl IntoIterator<Item = (&'a String, &'a Item)>) -> Vec<&'a str> {
        items.into_iter().map(|(key, _)| key.as_str()).collect()
    }

    #[test]
    fn draft_only_checks_changed_items_and_invalid_live_ones() {
        let deep = (0..=DEPTH_MAX).fold(json!(0), |inner, _| json!([inner]));
        let flag = json!({"state": "ENABLED", "variants": {"on": 1}});
        let broken = json!({"state": "ENABLED", "variants": {}});
        let live = summarized(items(&json!({
            "broken": broken, "deep": deep, "flag": flag, "gone": 1, "retyped": 1, "same": 1,
        })));
        let mut after = live.items.clone();
        after.remove("gone");
        after.extend(items(&json!({"new": 1, "retyped": "1"})));
        let draft = Draft::new(&after, &live);
        assert_eq!(keys(draft.changed()), ["new", "retyped"]);
        assert_eq!(
            keys(draft.unchecked()),
            ["broken", "deep", "new", "retyped"]
        );
        let names = possible_names("FLAG_STATE", &live.items["same"], &json!(1));
        let names = names
            .into_iter()
            .filter(|name| !live.summaries[0].names.contains(name));
        let names = names.collect();
        assert_eq!(
            keys(draft.items_that_may_set(&names)),
            ["flag", "new", "retyped"]
        );
    }

    #[test]
    fn unchanged_items_count_toward_the_memory_limit() {
        let large = plain_item(&json!("x".repeat(1 << 20)));
        let mut live = Arc::into_inner(summarized(items(&json!({"a": 1})))).unwrap();
        Arc::get_mut(&mut live.summaries[0]).unwrap().parsed_bytes = 63 << 20;
        let mut after = live.items.clone();
        assert!(Draft::new(&after, &live).check_memory().is_ok());
        after.insert("b".to_owned(), large);
        assert!(Draft::new(&after, &live).check_memory().is_err());
    }

    #[test]
    fn summaries_never_change_the_spelling_verdict() {
        let mut values = vec![json_item("quorate-secret-1:x")];
        let plain = [
            json!(1),
            json!("2"),
            json!([1]),
            json!({"b": 1}),
            json!({"B": {"c": 3}}),
        ];
        values.extend(plain.iter().map(plain_item));
        let keys = ["a", "A", "a.b", "a_b", "a.b.c", "a[0]", "a.b[0]", "z"].map(str::to_owned);
        let all = || {
            keys.iter()
                .flat_map(|key| values.iter().map(move |item| (key, item)))
        };
        let unknown = SummarizedContent::default();
        let mut rejected = 0;
        for (old_key, old) in all() {
            let live = summarized([(old_key.clone(), old.clone())].into());
            for (key, item) in all() {
                let mut after = live.items.clone();
                after.insert(key.clone(), item.clone());
                let verdict = |known| {
                    let checked =
                        check_spellings(&live.items, &Draft::new(&after, known), &[key].into());
                    checked.map_err(|error| error.to_string())
                };
                assert_eq!(verdict(&live), verdict(&unknown), "{after:?}");
                rejected += usize::from(verdict(&live).is_err());
            }
        }
        assert!(rejected > 100, "{rejected}");
    }

    #[test]
    fn json_text_matches_the_parsed_value() {
        for (stored, expected) in [
            (r#"{"a":[1]}"#, Some(r#"{"a":[1]}"#)),
            ("{\"b\": 1e1,\n\"a\": 1}", Some(r#"{"a":1,"b":10.0}"#)),
            (r#"1,"b":2"#, None),
            ("quorate-secret-1:x", None),
        ] {
            let item = json_item(stored);
            let (summary, _) = Summary::new("key", &item);
            assert_eq!(summary.json(&item), expected.map(str::as_bytes), "{stored}");
        }
    }
}
