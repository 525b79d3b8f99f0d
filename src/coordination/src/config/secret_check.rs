//! Checks that this member can decrypt the secrets in every release that's live or rolling out.
//!
//! A member with the wrong encryption key works normally until a client asks for a secret, which
//! may be long after the key was replaced. We therefore check at startup and whenever those
//! releases change, and include the result in the member's health report.

use std::time::Duration;

use configuration::secret::Vault;
use configuration::set::ConfigSet;
use consensus::block_in_place;
use model::{AppliedBatch, Revision};
use node::Node;
use node::privileged::{ApplyEventReceiver, Privileged};
use recipes::config::{
    Content, Rollout, RolloutState, all_sets, app_prefix, is_config_key, number, part, release_key,
};
use recipes::names::Namespace;
use state::{PageBounds, ReadError, Reader};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use crate::folders::names_below;

/// After each check, we pause for this many times as long as the check took, clamped between
/// `PAUSE_MIN` and `PAUSE_MAX`. This limits how much work a client can cause by publishing.
const PAUSE_FACTOR: u32 = 100;
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// We stop after finding this many affected sets, since a wrong key usually affects all of them.
const REPORTED_SETS_MAX: usize = 20;

const FIRST_KEY: PageBounds = PageBounds {
    keys_max: 1,
    bytes_max: usize::MAX,
    keys_only: true,
};

/// Spawns the task that checks the live secrets against the keys in `vault`.
pub fn start(node: &mut Node, vault: Vault) {
    let task = run(
        node.privileged(),
        vault,
        node.subscribe(changes_served_releases),
    );
    node.spawn("secret check", task);
}

fn changes_served_releases(batch: &AppliedBatch) -> bool {
    let mut events = batch.changes.iter().flat_map(|change| change.events.iter());
    events.any(|event| {
        let key = &event.kv.key;
        (key.ends_with(part::LIVE.as_bytes()) || RolloutState::reached_by(event).is_some())
            && is_config_key(key)
    })
}

async fn run(member: Privileged, vault: Vault, mut changes: ApplyEventReceiver) {
    let mut reported = Vec::new();
    loop {
        let begun = Instant::now();
        let mut is_outdated = false;
        match unreadable_sets(member.reader(), &vault).await {
            Ok(sets) => {
                if !sets.is_empty() && sets != reported {
                    tracing::warn!(
                        configurations = sets.join(", "),
                        "failed to decrypt live secrets; add the key that encrypted them to \
                         --config-secret-key-file and restart, or set the secrets again"
                    );
                }
                member.report_unreadable_secrets(!sets.is_empty());
                reported = sets;
            }
            Err(error) => {
                tracing::debug!(%error, "failed to check the live secrets; retrying");
                is_outdated = true;
            }
        }
        // We keep draining the inbox during the pause, so that it doesn't hold on to batches.
        let pause = sleep((begun.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX));
        tokio::pin!(pause);
        loop {
            tokio::select! {
                biased;
                () = &mut pause, if is_outdated => break,
                change = changes.recv() => match change {
                    Some(_) => is_outdated = true,
                    None => return,
                },
            }
        }
    }
}

/// Describes the sets that serve a secret that `vault` can't decrypt.
///
/// [`names_below`] returns a limited number of names, so a very large store is only sampled.
async fn unreadable_sets(reader: &Reader, vault: &Vault) -> Result<Vec<String>, ReadError> {
    let mut sets = Vec::new();
    for name in names_below(reader, "/")? {
        let Ok(namespace) = Namespace::parse(&name) else {
            continue;
        };
        for app in names_below(reader, &all_sets(&namespace))? {
            for env in names_below(reader, &app_prefix(&namespace, &app))? {
                if let Ok(set) = ConfigSet::parse(namespace.clone(), &app, &env)
                    && !block_in_place(|| is_readable(reader, vault, &set))?
                {
                    sets.push(format!("{app}/{env} in {name}"));
                    if sets.len() == REPORTED_SETS_MAX {
                        return Ok(sets);
                    }
                }
                yield_now().await;
            }
        }
    }
    Ok(sets)
}

fn is_readable(reader: &Reader, vault: &Vault, set: &ConfigSet) -> Result<bool, ReadError> {
    let at = reader.revision();
    // Most sets have no secrets, and the markers tell us so without parsing a release.
    let markers = reader.page(&set.folder(part::SECRETS), at, FIRST_KEY)?;
    if markers.kvs.is_empty() {
        return Ok(true);
    }
    for version in served_versions(reader, set, at)? {
        let release = reader.get_at(&release_key(&set.prefix(), version), at)?;
        let content = release.and_then(|kv| Content::read(&kv.value));
        let items = content.unwrap_or_default().items;
        if items
            .iter()
            .any(|(key, item)| vault.open(set, key, item).is_err())
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the versions of the live release and the one that's rolling out, if they exist.
fn served_versions(reader: &Reader, set: &ConfigSet, at: Revision) -> Result<Vec<u64>, ReadError> {
    let live = reader.get_at(&set.key(part::LIVE), at)?;
    let live = live.and_then(|kv| number(&kv.value));
    let rollout = reader.get_at(&set.key(part::ROLLOUT), at)?;
    let rolling_out = rollout
        .and_then(|kv| Rollout::parse(&kv.value))
        .filter(|rollout| rollout.state.is_active())
        .map(|rollout| rollout.version);
    Ok(live.into_iter().chain(rolling_out).collect())
}
