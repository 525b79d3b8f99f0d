//! Drafts: the current items of a set with their metadata, and the schema, all read at one
//! revision.

use std::collections::BTreeMap;

use configuration::item::check_memory;
use configuration::set::ConfigSet;
use model::{Identity, KeyRange, KeyValue, Op, OpResponse, RangeRequest, Revision, TxnRequest};
use recipes::config::{BYTES_MAX, Content, ITEMS_MAX, Item, ItemMeta};

use crate::problem::{Kind, Problem};
use crate::state::Rest;

/// A draft.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) content: Content,
    /// The last write of each item.
    pub(crate) written: BTreeMap<String, LastWrite>,
    /// Revision of the last change; zero for a draft without any.
    pub(crate) changed: Revision,
    /// Store revision of the read.
    pub(crate) revision: Revision,
}

/// The last write of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LastWrite {
    /// Its revision.
    pub(crate) at: Revision,
    /// Its author and time, if they are known.
    pub(crate) meta: Option<ItemMeta>,
}

impl LastWrite {
    /// Ignores metadata that is not of the item's last write.
    pub(crate) fn of(item: &KeyValue, meta: Option<&KeyValue>) -> Self {
        let of_last = meta.filter(|meta| meta.mod_revision == item.mod_revision);
        let meta = ItemMeta::of(item, of_last).filter(|meta| meta.at_ms > 0);
        Self {
            at: item.mod_revision,
            meta,
        }
    }
}

impl Draft {
    /// Reads the draft of `set`.
    pub(crate) async fn read(
        rest: &Rest,
        caller: &Identity,
        set: &ConfigSet,
    ) -> Result<Self, Problem> {
        Self::read_at(rest, caller, set, Revision::ZERO).await
    }

    /// Reads the draft at a revision that this member has applied. Zero is the newest.
    pub(crate) async fn read_at(
        rest: &Rest,
        caller: &Identity,
        set: &ConfigSet,
        at: Revision,
    ) -> Result<Self, Problem> {
        let single = |part| KeyRange::Single(set.key(part));
        let ranges = [
            set.folder("items/"),
            set.folder("meta/"),
            single("schema"),
            single("removed"),
        ];
        let (revision, read) = read_together(rest, caller, ranges, at).await?;
        let changed = read
            .iter()
            .flatten()
            .map(|kv| kv.mod_revision)
            .max()
            .unwrap_or(Revision::ZERO);
        let bytes: usize = read.iter().flatten().map(|kv| kv.value.len()).sum();
        let [items, metas, schema, _] = read;
        if items.len().max(metas.len()) > ITEMS_MAX || bytes > BYTES_MAX {
            return Err(too_large(set));
        }
        let metas = named(set, "meta/", metas)?;
        let mut content = Content::default();
        let mut written = BTreeMap::new();
        for (key, item) in named(set, "items/", items)? {
            let meta = metas.get(&key);
            written.insert(key.clone(), LastWrite::of(&item, meta));
            content.items.insert(key, Item::of(&item, meta));
        }
        check_memory(&content.items)?;
        if let Some(schema) = schema.into_iter().next() {
            let text = String::from_utf8(schema.value.into());
            content.schema =
                Some(text.map_err(|_| Problem::invalid("the schema of the draft is not UTF-8"))?);
        }
        Ok(Self {
            content,
            written,
            changed,
            revision,
        })
    }
}

/// The problem of a set that is too large to be read or published as a whole.
pub(crate) fn too_large(set: &ConfigSet) -> Problem {
    let mib = BYTES_MAX / 1024 / 1024;
    let detail = format!(
        "{}/{} has more than {ITEMS_MAX} items, or more than {mib} MiB",
        set.app, set.env
    );
    Problem::new(Kind::ConfigTooLarge, detail)
}

/// The keys of a folder, by their names below it.
pub(crate) fn named(
    set: &ConfigSet,
    folder: &str,
    kvs: Vec<KeyValue>,
) -> Result<BTreeMap<String, KeyValue>, Problem> {
    let skip = set.key(folder).len();
    let named = kvs.into_iter().map(|kv| {
        let name = std::str::from_utf8(&kv.key[skip..]).map(str::to_owned);
        let name = name.map_err(|_| {
            let key = String::from_utf8_lossy(&kv.key);
            Problem::invalid(format!(
                "key {key:?} is not UTF-8; delete it through the etcd API"
            ))
        })?;
        Ok((name, kv))
    });
    named.collect()
}

/// Reads ranges at one revision, and returns the store revision. Zero is the newest. Each range has
/// at most one key more than a set may have items.
pub(crate) async fn read_together<const N: usize>(
    rest: &Rest,
    caller: &Identity,
    ranges: [KeyRange; N],
    at: Revision,
) -> Result<(Revision, [Vec<KeyValue>; N]), Problem> {
    let limit = i64::try_from(ITEMS_MAX + 1).unwrap_or(i64::MAX);
    let request = |range| RangeRequest::new(range).at(at).with_limit(limit);
    let read = |range| {
        Op::Range(RangeRequest {
            serializable: at > Revision::ZERO,
            ..request(range)
        })
    };
    let txn = TxnRequest {
        success: ranges.map(read).into(),
        ..TxnRequest::default()
    };
    let done = rest
        .handle
        .txn(caller.clone(), txn)
        .await
        .map_err(Problem::of_read)?;
    let mut found = done.responses.into_iter().map(|response| match response {
        OpResponse::Range(range) => range.kvs,
        OpResponse::Put(_) | OpResponse::Delete(_) | OpResponse::Txn(_) => Vec::new(),
    });
    Ok((
        done.revision,
        std::array::from_fn(|_| found.next().unwrap_or_default()),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_author_is_that_of_the_last_write() {
        let kv = |value: &'static str, modified| KeyValue {
            value: value.into(),
            create_revision: Revision::new(5),
            mod_revision: Revision::new(modified),
            ..KeyValue::default()
        };
        let meta = kv(r#"{"author":"ann","at_ms":1}"#, 5);
        assert_eq!(
            LastWrite::of(&kv("1", 5), Some(&meta)).meta.unwrap().author,
            "ann"
        );
        assert_eq!(
            LastWrite::of(&kv("2", 6), Some(&meta)).meta,
            None,
            "another client has written it since"
        );
        let reverted = kv(r#"{"at_ms":0}"#, 7);
        assert_eq!(
            LastWrite::of(&kv("1", 7), Some(&reverted)).meta,
            None,
            "a command wrote it"
        );
    }
}
