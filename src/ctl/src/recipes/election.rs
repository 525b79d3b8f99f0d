//! The command `elect` in a namespace. `keys/lock.rs` has that of etcdctl and `--raw`.

use std::time::Duration;

use futures::TryStreamExt;

use crate::context::Context;
use crate::exit::Exit;
use crate::recipes::lock::{check_connection, connect, hold, show_claim};

/// Leads an election until a signal comes.
pub(crate) async fn campaign(
    context: &Context,
    name: &str,
    ttl_secs: i64,
    value: &[u8],
) -> Result<(), Exit> {
    let client = connect(context, ttl_secs).await?;
    let result = hold(
        context,
        || client.election(name).campaign(value),
        value,
        &[],
    )
    .await;
    client.close_within(Duration::ZERO).await;
    result
}

/// Prints each leader of an election, and each new value that it publishes.
pub(crate) async fn observe(context: &Context, name: &str, prefix: &str) -> Result<(), Exit> {
    let client = context.sdk()?;
    check_connection(client).await?;
    let mut leaders = client.election(name).observe();
    let mut shown = None;
    while let Some(leader) = leaders.try_next().await? {
        if leader != shown
            && let Some(leader) = &leader
        {
            let key = format!("{prefix}/{}", leader.session.as_deref().unwrap_or_default());
            show_claim(context, &key, leader.value(), leader.token)?;
        }
        shown = leader;
    }
    Ok(())
}
