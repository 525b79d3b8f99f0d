//! Loads keys into a server, for scenarios that need existing keys.
//!
//! Many clients load them with single puts and not with large transactions. A transaction of 100
//! puts is one log entry of 30 KB, and etcd keeps thousands of entries in memory. So transactions
//! would make etcd's memory larger than usual.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use proto::etcdserverpb::PutRequest;
use tokio::task::JoinSet;

use super::plan::Plan;
use crate::keys::KeySpace;
use crate::sample::Failure;
use crate::servers::{Server, ServerKind};

/// Concurrent clients.
const CLIENTS: usize = 256;

/// Puts all keys of `keys`. Does nothing for a baseline, because it stores nothing.
///
/// # Errors
/// A put fails.
pub(super) async fn load(server: &Server, plan: &Plan, keys: &KeySpace) -> Result<(), Failure> {
    load_values(server, plan, keys, KeySpace::value).await
}

/// Does the same as [`load`], with the value that `value_of` returns for the number of a key.
///
/// # Errors
/// A put fails.
pub(super) async fn load_values(
    server: &Server,
    plan: &Plan,
    keys: &KeySpace,
    value_of: fn(&KeySpace, usize) -> Bytes,
) -> Result<(), Failure> {
    if matches!(server.kind(), ServerKind::Baseline(..)) {
        return Ok(());
    }
    let connections = plan.connect(server, CLIENTS).await?;
    let next = Arc::new(AtomicUsize::new(0));
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let mut kv = connections.kv(client);
        let keys = keys.clone();
        let next = Arc::clone(&next);
        clients.spawn(async move {
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= keys.count() {
                    return Ok::<(), Failure>(());
                }
                let key = keys.key(number);
                let value = value_of(&keys, number);
                kv.put(PutRequest {
                    key,
                    value,
                    ..PutRequest::default()
                })
                .await?;
            }
        });
    }
    while let Some(joined) = clients.join_next().await {
        joined.map_err(|error| Failure::broken(error.to_string()))??;
    }
    Ok(())
}
