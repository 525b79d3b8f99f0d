//! Notices when `etcdctl lock` is using the same name as we are.
//!
//! etcdctl treats the name as a raw key prefix, so the two commands don't exclude each other. A team
//! that switches its machines over one at a time would otherwise run its job twice.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use client::{Method, Quorate};
use model::KeyRange;
use rest_model::{MeDocument, RangeDocument};
use serde::Deserialize;
use tokio::time::timeout;

use crate::exit::Exit;
use crate::recipes::rest::{escaped, parse, send};

/// We already hold the lock, so a slow member mustn't keep the command from starting.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Deserialize)]
struct Page {
    items: Vec<Key>,
}

#[derive(Deserialize)]
struct Key {
    key: String,
    value: String,
    session: Option<String>,
}

/// Fails if an etcd client has a claim on `name`. A read that's denied or fails tells us nothing.
pub(super) async fn check(client: &Quorate, name: &str, has_login: bool) -> Result<(), Exit> {
    let prefix = format!("{name}/");
    match timeout(CHECK_TIMEOUT, find_claim(client, &prefix, has_login)).await {
        Ok(Some(key)) => Err(Exit::conflict(format!(
            "an etcd client such as etcdctl holds {name:?} (its key is {key:?}), and this command \
             wouldn't exclude it; add --raw to share that client's queue"
        ))),
        Ok(None) | Err(_) => Ok(()),
    }
}

async fn find_claim(client: &Quorate, prefix: &str, has_login: bool) -> Option<String> {
    let get = async |path: &str| send(client.request(Method::GET, path)).await.ok();
    // A denied read on every run would fill the audit log and set off the alert for denials.
    if has_login {
        let me: MeDocument = parse(&get("me").await?).ok()?;
        let covers = |range: &RangeDocument| covers(range, prefix) == Some(true);
        if me.readable.is_some_and(|ranges| !ranges.iter().any(covers)) {
            return None;
        }
    }
    let path = format!("kv?prefix={}&delimiter=%2F&limit=20", escaped(prefix));
    let page: Page = parse(&get(&path).await?).ok()?;
    // A claim's key ends with its lease ID. So does a service registration's, but that has a value.
    let is_claim = |item: &Key| {
        item.value.is_empty() && item.key.strip_prefix(prefix) == item.session.as_deref()
    };
    page.items.into_iter().find(is_claim).map(|item| item.key)
}

fn covers(range: &RangeDocument, prefix: &str) -> Option<bool> {
    let decode = |text| BASE64_STANDARD.decode(text).ok();
    let end = decode(&range.range_end)?;
    let wanted = KeyRange::prefix(prefix.to_owned().into());
    Some(decode(&range.key)? <= *wanted.start() && (end == [0] || wanted.range_end() <= end))
}
