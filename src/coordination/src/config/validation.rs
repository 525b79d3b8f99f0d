//! Rejects invalid flags, invalid schemas, and items that violate their schema.
//!
//! A schema sees the value of a secret only in the request that writes it. After that, it can only
//! see that the secret is present, since the caller may not have permission to read the value.

use std::time::Duration;

use configuration::flags::{self, InvalidFlag};
use configuration::item::{Items, check_depth};
use configuration::schema::{Candidate, Checker, Limits};
use configuration::set::ConfigSet;
use configuration::summary::Draft;
use model::Identity;
use node::Unavailable;
use recipes::config::{Content, Item};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::config::error::Error;
use crate::config::settings::Settings;
use crate::coordinator::Coordinator;

const INVALID_FLAGS_MAX: usize = 20;

/// The time limit for a schema check. The same limit applies to waiting for a permit to run it.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks a release's memory use, nesting depth, and flags.
pub(super) async fn check_content(
    coordinator: &Coordinator,
    caller: &Identity,
    set: &ConfigSet,
    draft: &Draft<'_>,
) -> Result<(), Error> {
    draft.check_memory()?;
    let items = draft.unchecked();
    let bytes = items.iter().map(|(key, item)| key.len() + item.value.len());
    let check = || {
        check_depth(&items)?;
        check_flags(set, &items)
    };
    coordinator.render(caller, bytes.sum(), check).await
}

/// Validates the feature flags among `items`, which must be in their stored form.
///
/// # Errors
///
/// Returns [`Error::InvalidFlags`] with the first 20 problems.
fn check_flags(set: &ConfigSet, items: &[(&String, &Item)]) -> Result<(), Error> {
    let flags: Vec<_> = items
        .iter()
        .filter_map(|(key, item)| flags::check(key, item).err())
        .take(INVALID_FLAGS_MAX)
        .collect();
    let Some(InvalidFlag { pointer, detail }) = flags.first() else {
        return Ok(());
    };
    let summary = format!(
        "invalid feature flag in {}/{} at {pointer}: {detail}",
        set.app, set.env
    );
    Err(Error::InvalidFlags { summary, flags })
}

/// If `content` has a schema, runs a child process to check that the schema is valid and that the
/// items conform to it. `new_secrets` holds the plaintext of the secrets that are being written.
///
/// # Errors
///
/// Returns [`Error::Content`] if there are violations or the checker fails, and [`Error::Read`] if
/// no permit becomes available within 10 seconds.
pub(super) async fn check_schema(
    coordinator: &Coordinator,
    caller: &Identity,
    settings: &Settings,
    content: &Content,
    live: &Content,
    new_secrets: &Items,
) -> Result<(), Error> {
    let Some(text) = content.schema.clone() else {
        return Ok(());
    };
    let Some(program) = settings.schema_program.clone() else {
        let detail = "schema validation is not available on this member".to_owned();
        return Err(configuration::Error::Internal(detail).into());
    };
    let handle = &coordinator.handle;
    let checker = Checker {
        program,
        limits: Limits::with_memory(handle.config().schema_check_bytes_max()),
        timeout: CHECK_TIMEOUT,
    };
    // A check can take seconds, so we use scan permits rather than the encoding permits that watch
    // events need. We acquire the tenant's entire share, which is half of all the permits, so at
    // most two checks are using memory at any time.
    let share = handle.limiters().scans.share(handle.tenant(caller));
    let permit = timeout(CHECK_TIMEOUT, share.acquire(u32::MAX))
        .await
        .map_err(|_| Error::Read(Unavailable::TooManyRequests.into()))?;
    let candidate = Candidate {
        items: content.items.clone(),
        new_secrets: new_secrets.clone(),
        live: (live.schema == content.schema).then(|| live.items.clone()),
    };
    let checked = spawn_blocking(move || {
        // The permit moves to the blocking thread, because the check keeps running even if the
        // request is dropped.
        let _permit = permit;
        // Items can grow to 100 times their size when parsed. We don't parse them until now so that
        // waiting checks don't hold that memory.
        checker.check(text.as_bytes(), candidate)
    });
    Ok(node::output_of(checked.await).await?)
}
