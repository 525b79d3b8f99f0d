//! Reads, writes, and watches keys in the key-value store.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use http::Method;
use serde::Deserialize;
use serde_json::Value;

use crate::client::Quorate;
use crate::error::{Error, Result};
use crate::held::Grant;
use crate::protocol::encoding::{decode, millis};
use crate::protocol::event::Event;
use crate::protocol::request::{Request, Resource, Response, parse, unexpected};
use crate::protocol::stream::Updates;

impl Quorate {
    /// Returns a handle to the key-value store.
    pub fn kv(&self) -> Kv {
        Kv {
            client: self.clone(),
        }
    }
}

/// A handle to the key-value store. Keys are global to the store rather than scoped to the client's
/// namespace.
#[derive(Clone, Debug)]
pub struct Kv {
    client: Quorate,
}

/// A key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The key, decoded as UTF-8 with any invalid sequences replaced.
    pub key: String,
    /// The value as raw bytes.
    pub value: Vec<u8>,
    /// The revision at which the key was last modified. See [`Write::if_revision`].
    pub revision: u64,
}

/// A change to a watched key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A key was created or updated.
    Put(Entry),
    /// The given key was deleted.
    Delete(String),
}

impl Kv {
    /// Returns the entry for `key`, or `None` if the key doesn't exist.
    ///
    /// # Errors
    ///
    /// Fails with the usual [request errors](crate::Error#request-errors).
    pub async fn get(&self, key: &str) -> Result<Option<Entry>> {
        let request = Resource::new("kv-entries", key).request(Method::GET, "");
        match self.client.context.call(request).await {
            Err(error) if error.code() == Some("key-not-found") => Ok(None),
            response => entry(response?.json()?).map(Some),
        }
    }

    /// Sets `key` to `value` and returns the revision of the write.
    pub fn put(&self, key: &str, value: impl Into<Vec<u8>>) -> Write<u64> {
        Write {
            client: self.client.clone(),
            request: Resource::new("kv", key)
                .request(Method::PUT, "")
                .body(value.into()),
            output: |response| response.field("mod_revision"),
        }
    }

    /// Deletes `key`. It isn't an error if the key doesn't exist.
    pub fn delete(&self, key: &str) -> Write<()> {
        Write {
            client: self.client.clone(),
            request: Resource::new("kv", key).request(Method::DELETE, ""),
            output: |_| Ok(()),
        }
    }

    /// Returns the entries whose keys start with `prefix`, in byte order. They're all read at the
    /// same revision.
    ///
    /// # Errors
    ///
    /// Fails with the usual [request errors](crate::Error#request-errors).
    pub async fn list(&self, prefix: &str) -> Result<Vec<Entry>> {
        let first = Request::new(Method::GET, "kv?limit=1000").query("prefix", prefix);
        let mut next = Some(first.clone());
        let mut entries = Vec::new();
        while let Some(request) = next {
            let page: Page = self.client.context.call(request).await?.json()?;
            for item in page.items {
                entries.push(entry(item)?);
            }
            next = page
                .next_page_token
                .map(|token| first.clone().query("page_token", &token));
        }
        Ok(entries)
    }

    /// Returns a stream that yields the existing keys under `prefix`, followed by each change in
    /// order.
    ///
    /// If the history is compacted during an outage, the stream yields all the keys again, along
    /// with the deletions it missed. A mirror built from the stream therefore stays correct.
    pub fn watch(&self, prefix: &str) -> Updates<Change> {
        let request = Request::new(Method::GET, "watch").query("prefix", prefix);
        let mut known = BTreeSet::new();
        self.client
            .context
            .watch_stream(request, move |events| changes(&events, &mut known))
    }
}

/// A pending [`Kv::put`] or [`Kv::delete`].
///
/// If the response is lost, the write fails with [`Error::Unavailable`]. The error has
/// `outcome_unknown` set, because the write may still take effect later. The client doesn't retry
/// automatically, because that could overwrite a later write from another client. You can safely
/// retry a write that uses [`Self::if_revision`].
#[derive(Debug)]
#[must_use = "this call does nothing unless you `.await` it"]
pub struct Write<T> {
    client: Quorate,
    request: Request,
    output: fn(&Response) -> Result<T>,
}

impl<T> Write<T> {
    /// Only performs the write if the key was last modified at `revision`. For a put, zero means
    /// that the key must not exist.
    ///
    /// If the condition doesn't hold, the write fails with the code `version-conflict`.
    pub fn if_revision(mut self, revision: u64) -> Self {
        self.request = match revision {
            0 => self.request.header("if-none-match", "*"),
            _ => self.request.header("if-match", &format!("\"{revision}\"")),
        };
        self
    }

    /// Only performs the write if the lock or leadership is still held. If it isn't, the write
    /// fails with the code `fencing-token-stale`.
    ///
    /// The name of the lock or election must be ASCII. Calling this method again replaces the
    /// previous fence.
    pub fn fence(mut self, held: &Grant) -> Self {
        match held.fence() {
            Some(fence) => self.request = self.request.header("if-lock", &fence),
            None => {
                self.request.validity = Err(Error::invalid(
                    "only a plain lock or an election leadership can fence a write",
                ))
            }
        }
        self
    }
}

impl Write<u64> {
    /// Tells the cluster to delete the key after `ttl`, which is rounded up to whole seconds.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request = self.request.query("ttl", &millis(ttl));
        self
    }
}

impl<T: 'static> IntoFuture for Write<T> {
    type Output = Result<T>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let request = self.request.at_most_once();
        Box::pin(async move { (self.output)(&self.client.context.call(request).await?) })
    }
}

fn items(document: &Value) -> impl Iterator<Item = &Value> {
    let list = document["items"]
        .as_array()
        .or(document["changes"].as_array());
    list.into_iter().flatten()
}

#[derive(Deserialize)]
struct Page {
    items: Vec<Item>,
    next_page_token: Option<String>,
}

/// An entry as the REST API encodes it. We avoid `#[serde(flatten)]`, which would buffer every
/// field of every item in a listing.
#[derive(Deserialize)]
struct Item {
    key: String,
    key_encoding: Option<String>,
    value: Option<String>,
    encoding: Option<String>,
    #[serde(default)]
    mod_revision: u64,
}

fn entry(item: Item) -> Result<Entry> {
    let key = decode(item.key, item.key_encoding.as_deref()).map_err(unexpected)?;
    let value = decode(item.value.unwrap_or_default(), item.encoding.as_deref());
    Ok(Entry {
        key: String::from_utf8_lossy_owned(key),
        value: value.map_err(unexpected)?,
        revision: item.mod_revision,
    })
}

/// Decodes one event, including all of its parts, into changes. `known` tracks which keys exist as
/// far as the consumer knows.
fn changes(events: &[Event], known: &mut BTreeSet<String>) -> Result<Vec<Change>> {
    let is_reset = events.iter().any(|event| event.name == "reset");
    let before_reset = if is_reset {
        std::mem::take(known)
    } else {
        BTreeSet::new()
    };
    let mut changes = Vec::new();
    for item in events.iter().flat_map(|event| items(&event.data)) {
        let entry = entry(parse(item)?)?;
        if item["type"] == "delete" {
            known.remove(&entry.key);
            changes.push(Change::Delete(entry.key));
        } else {
            known.insert(entry.key.clone());
            changes.push(Change::Put(entry));
        }
    }
    changes.extend(before_reset.difference(known).cloned().map(Change::Delete));
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn multipart_reset_deletes_only_missing_keys() {
        let events: Vec<Event> = parse(&json!([
            { "event": "part", "data": { "items": [{ "key": "a" }] } },
            { "event": "reset", "data": { "items": [{ "key": "c" }] } },
        ]))
        .unwrap();
        let mut known = ["a", "b", "c"].map(String::from).into();
        let changes = changes(&events, &mut known).unwrap();
        assert_eq!(changes[2..], [Change::Delete("b".to_owned())]);
    }
}
