//! Holds a parsed release together with its compiled flags.
//!
//! Releases are immutable, so all of the work that depends on a release's size is done once, in
//! [`Release::new`]. Items that are the same as in an earlier release reuse that release's work.

use std::collections::BTreeMap;
use std::sync::Arc;

use recipes::config::Content;

use crate::flags::{self, Context, EvaluationError, Flag, Resolution};
use crate::item::{self, in_order};
use crate::summary::{SummarizedContent, Summary};

/// The memory overhead of each release, item, and flag, not counting its contents.
const ENTRY_BYTES: usize = 200;

/// The most memory that one release's compiled flags may use. Nested objects can expand to 100
/// times their original size, and a release has to fit in a cache.
const COMPILED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A release that's ready for reads and flag evaluation.
#[derive(Debug, Default)]
pub struct Release {
    content: Arc<SummarizedContent>,
    /// The items that are flags. A flag is `None` if keeping it would exceed
    /// [`COMPILED_BYTES_MAX`], in which case we recompile it for each evaluation.
    flags: BTreeMap<String, Option<Arc<Flag>>>,
    size: usize,
    flags_size: usize,
    parsed_bytes: usize,
    memory: usize,
}

impl Release {
    /// Creates a release, summarizing its items and compiling its flags.
    ///
    /// We don't parse the items that `similar` also has, but the result is the same either way. In
    /// particular, [`Self::memory`] includes everything that the two releases share.
    pub fn new(content: Arc<Content>, similar: Option<&Self>) -> Self {
        let empty = Self::default();
        let similar = similar.unwrap_or(&empty);
        let mut similar_flag = in_order(&similar.flags);
        let size = item::size(&content.items);
        let mut memory = ENTRY_BYTES + content.schema.as_ref().map_or(0, String::len) + size;
        let mut summaries = Vec::with_capacity(content.items.len());
        let mut flags = Vec::new();
        let mut flags_size = 0;
        let mut parsed_bytes = 0;
        let mut compiled_bytes = 0;
        for (key, item, known) in similar.content.matched(&content.items) {
            let (summary, flag) = match known {
                Some(known) => (Arc::clone(known), similar_flag(key).cloned().flatten()),
                None => {
                    let (summary, flag) = Summary::new(key, item);
                    (Arc::new(summary), flag.map(Arc::new))
                }
            };
            memory += ENTRY_BYTES + item.content_type.as_deref().map_or(0, str::len);
            memory += summary.memory();
            parsed_bytes += summary.parsed_bytes;
            if let Some(flag_bytes) = summary.flag_bytes {
                let mut kept = None;
                if compiled_bytes + flag_bytes <= COMPILED_BYTES_MAX {
                    compiled_bytes += flag_bytes;
                    kept = flag.or_else(|| Flag::compile(key, item).map(Arc::new));
                }
                memory += ENTRY_BYTES + key.len();
                flags_size += key.len() + item.value.len();
                flags.push((key.clone(), kept));
            }
            summaries.push(summary);
        }
        Self {
            content: Arc::new(SummarizedContent { content, summaries }),
            flags: flags.into_iter().collect(),
            size,
            flags_size,
            parsed_bytes,
            memory: memory + compiled_bytes,
        }
    }

    /// Returns the release's items and schema.
    pub const fn content(&self) -> &Arc<SummarizedContent> {
        &self.content
    }

    /// Returns the total size of the items in bytes, including their keys.
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Returns how much of [`Self::size`] is taken up by flags.
    pub const fn flags_size(&self) -> usize {
        self.flags_size
    }

    /// Returns the estimated memory, in bytes, that the items need when their JSON is parsed for a
    /// response.
    pub const fn parsed_bytes(&self) -> usize {
        self.parsed_bytes
    }

    /// Returns the estimated memory, in bytes, that this `Release` occupies.
    pub const fn memory(&self) -> usize {
        self.memory
    }

    /// Returns the sorted keys of the items that are meant to be flags, whether or not they're
    /// valid.
    pub fn flag_keys(&self) -> impl ExactSizeIterator<Item = &str> {
        self.flags.keys().map(String::as_str)
    }

    /// Evaluates the flag named `key` in the given context.
    ///
    /// # Errors
    ///
    /// Returns an error if the item isn't a valid flag, or if its rule fails for this context.
    /// These errors are deterministic, so retrying won't help. The client should use the default
    /// from its own code instead.
    pub fn evaluate(
        &self,
        key: &str,
        context: &mut Context,
    ) -> Result<Resolution, EvaluationError> {
        match self.flags.get(key).ok_or(EvaluationError::NotAFlag)? {
            Some(flag) => flags::evaluate(key, flag, context),
            None => {
                let flag = Flag::compile(key, &self.content.items[key]);
                flags::evaluate(key, &flag.ok_or(EvaluationError::NotAFlag)?, context)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use recipes::OBJECT_BYTES;
    use serde_json::{Map, Value, json};

    use super::*;
    use crate::item::plain_item;

    fn content(items: &[(&str, &Value)]) -> Arc<Content> {
        let items = items.iter();
        Arc::new(Content {
            items: items
                .map(|(key, value)| ((*key).to_owned(), plain_item(value)))
                .collect(),
            schema: None,
        })
    }

    #[test]
    fn release_reuses_unchanged_flags_and_counts_their_memory() {
        let flag = |on| json!({"state": "ENABLED", "variants": {"on": on}, "defaultVariant": "on"});
        let (one, two) = (flag(1), flag(2));
        let old = Release::new(content(&[("a", &one), ("b", &one), ("d", &one)]), None);
        let next = content(&[("b", &two), ("c", &one), ("d", &one)]);
        let new = Release::new(Arc::clone(&next), Some(&old));
        let compiled = |release: &Release| release.flags["d"].clone().unwrap();
        assert!(Arc::ptr_eq(&compiled(&old), &compiled(&new)));
        let evaluated = new.evaluate("b", &mut Context::new(Map::new(), 0));
        assert_eq!(evaluated.unwrap().value, Some(json!(2)));
        assert_eq!(
            format!("{new:?}"),
            format!("{:?}", Release::new(next, None))
        );
    }

    #[test]
    fn flags_beyond_compile_budget_still_evaluate() {
        let large = vec![json!({}); COMPILED_BYTES_MAX / 2 / OBJECT_BYTES];
        let variants = json!({"large": {"list": large}, "small": {}});
        let flag = json!({"state": "ENABLED", "variants": variants, "defaultVariant": "small"});
        let items = [("a", &flag), ("b", &flag), ("c", &json!(7))];
        let release = Release::new(content(&items), None);
        assert!(release.flags["a"].is_some() && release.flags["b"].is_none());
        assert!((COMPILED_BYTES_MAX / 2..COMPILED_BYTES_MAX).contains(&release.memory()));
        let evaluate = |key| release.evaluate(key, &mut Context::new(Map::new(), 0));
        assert_eq!(evaluate("a").unwrap().value, Some(json!({})));
        assert_eq!(evaluate("b"), evaluate("a"));
        assert_eq!(evaluate("c"), Err(EvaluationError::NotAFlag));
        let with_room = Release::new(content(&items[1..]), Some(&release));
        assert!(with_room.flags["b"].is_some());
        assert!(Release::new(content(&items), Some(&with_room)).flags["b"].is_none());
    }
}
