//! Publishes a release, built either from a request's edits or from an older release.
//!
//! Publishing uses optimistic concurrency control. The member reads the set, then builds and
//! validates the release outside the log. The command verifies that the live release hasn't changed
//! since that read. If it has, the member tries again, so concurrent changes are never lost.
//!
//! When attempts run concurrently, only one can win and the rest are wasted. Each member therefore
//! serializes the requests for a set, so that at most one attempt per member is competing in the
//! log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use configuration::item::{Items, size};
use configuration::secret::is_sealed;
use configuration::set::ConfigSet;
use configuration::summary::{Draft, SummarizedContent};
use model::{Identity, Revision};
use recipes::Outcome;
use recipes::config::{
    CLIENTS_MAX, Content, ITEMS_MAX, Plan, Publish, PublishOutcome, ReleaseLimit, Rollout, part,
};
use tokio::time::{Instant, timeout_at};

use crate::config::edits::Edits;
use crate::config::error::Error;
use crate::config::metadata::ReleaseMetadata;
use crate::config::release::ProposedContent;
use crate::config::rollback::Rollback;
use crate::config::settings::Settings;
use crate::config::validation::{check_content, check_schema};
use crate::config::{release, secrets};
use crate::coordinator::Coordinator;

/// How long a request waits for other publishes to the same set.
const CONTENTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of attempts against the same live release.
const ATTEMPTS_MAX: usize = 5;

/// A request to publish a release.
#[derive(Clone, Debug)]
pub struct PublishRequest {
    /// The set to publish to.
    pub set: ConfigSet,
    /// Where the release's content comes from.
    pub source: Source,
    /// A human-readable description of the release.
    pub message: String,
    /// If set, the request only succeeds if the latest release has this number. Zero means that
    /// there must not be any releases.
    pub expected_latest: Option<u64>,
    /// If set, the request fails with [`Error::LiveChanged`] unless the live release has this
    /// number. Zero means that there must not be a live release.
    pub expected_live: Option<u64>,
    /// Whether this release should replace an active rollout.
    pub aborts_rollout: bool,
    /// Whether the caller is allowed to change what the schema validates. Previews ignore this.
    pub may_change_schema: bool,
    /// How to roll out the release, or `None` to make it live immediately.
    pub rollout: Option<Plan>,
}

/// Where the content of a new release comes from.
#[derive(Clone, Debug)]
pub enum Source {
    /// The live release with these edits applied.
    Changes(Edits),
    /// A copy of an earlier release.
    Rollback(Rollback),
}

/// A release that has been published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Published {
    /// The release number.
    pub version: u64,
    /// The revision that created the release.
    pub revision: Revision,
}

/// A release that has been validated but not yet proposed, along with the state it's based on.
#[derive(Debug)]
pub struct Preview {
    /// The content of the new release.
    pub content: Arc<Content>,
    /// The number of the live release.
    pub base: Option<u64>,
    /// The content of the live release, which is empty if there isn't one.
    pub base_content: Arc<SummarizedContent>,
    /// The number of the release that's currently being rolled out.
    active_rollout: Option<u64>,
    /// The keys that are already secret and will stay that way.
    secret_keys: BTreeSet<String>,
    /// The keys that will no longer be secret.
    not_secret: Vec<String>,
    /// The newest release at the time of validation, if a later one could invalidate this release.
    checked_latest: Option<u64>,
}

/// Builds, validates, and publishes a release.
///
/// If the request has the same idempotency key as an earlier one, this returns the release that the
/// earlier request published.
///
/// # Errors
///
/// In addition to the errors from [`preview`], this can return [`Error::LatestChanged`],
/// [`Error::RolloutActive`], [`Error::SchemaProtected`], [`Error::NoClients`],
/// [`Error::UnmatchedCanary`], [`Error::Contended`], or [`Error::Write`].
///
/// # Cancel safety
///
/// The release is published in a single log entry, which may still commit after the future is
/// dropped.
pub async fn publish(
    coordinator: &Coordinator,
    caller: &Identity,
    settings: &Settings,
    request: &PublishRequest,
) -> Result<Published, Error> {
    let deadline = Instant::now() + CONTENTION_TIMEOUT;
    let queue = coordinator
        .shared
        .publish_permits
        .get(&request.set.prefix());
    let Ok(Ok(_permit)) = timeout_at(deadline, queue.acquire_owned()).await else {
        return Err(Error::Contended);
    };
    // Look for a stored response before building the release. If an earlier attempt changed the
    // set, the retry might fail a check that the original request passed.
    if let Some(published) = stored_response(coordinator, caller).await? {
        return Ok(published);
    }
    let mut base = None;
    let mut attempts = 0;
    while attempts < ATTEMPTS_MAX {
        let preview = preview(coordinator, caller, settings, request).await?;
        if !request.may_change_schema {
            preview.check_schema_stays()?;
        }
        // Only attempts on the same base count toward the limit. A new base means that another
        // member has published, which is progress, so we keep trying until the deadline.
        attempts = if preview.base == base {
            attempts + 1
        } else {
            1
        };
        base = preview.base;
        if let Some((latest, expected)) = preview.checked_latest.zip(request.expected_latest)
            && latest != expected
        {
            let revision = coordinator.handle.revision();
            return Err(Error::LatestChanged { latest, revision });
        }
        let is_own_condition =
            preview.checked_latest.is_some() && request.expected_latest.is_none();
        let now_ms = coordinator.handle.wall_clock_ms();
        let proposed =
            ProposedContent::new(coordinator, &request.set, Arc::clone(&preview.content));
        let command = preview.into_command(request, caller, proposed.stored.clone(), now_ms);
        let (revision, outcome) = coordinator
            .handle
            .run(caller.clone(), command)
            .await
            .map_err(Error::Write)?;
        match outcome {
            PublishOutcome::Published { version } => {
                // Fill the cache while we still have the content. The release has been published
                // even if this fails, and the next read will try again.
                _ = release::local(coordinator, caller, &request.set, Some(version)).await;
                return Ok(Published { version, revision });
            }
            PublishOutcome::Outdated => {}
            PublishOutcome::NoClients(missing) => return Err(missing.into()),
            // A rollout has started since we checked. The command can only abort the rollout it
            // names, so try again and name the new one.
            PublishOutcome::RolloutActive { .. } if request.aborts_rollout => {}
            PublishOutcome::RolloutActive { version } => {
                return Err(Error::RolloutActive { version });
            }
            PublishOutcome::Conflict { .. } if is_own_condition => {}
            PublishOutcome::Conflict { latest } => {
                return Err(Error::LatestChanged { latest, revision });
            }
            PublishOutcome::TooLarge(limit) => return Err(too_large(&request.set, limit)),
        }
        if Instant::now() >= deadline {
            break;
        }
    }
    Err(Error::Contended)
}

/// Builds and validates a release without writing anything. The reads are linearizable.
///
/// # Errors
///
/// - [`Error::Content`] or [`Error::InvalidFlags`] if the release is invalid or too large.
/// - [`Error::NoRelease`] if the release to roll back to doesn't exist.
/// - [`Error::SecretExposed`] or [`Error::RollbackChangesSecrets`] if the caller has to decide what
///   happens to a secret.
/// - [`Error::LiveChanged`] if the live release isn't the expected one.
/// - [`Error::Read`] if a read fails.
pub async fn preview(
    coordinator: &Coordinator,
    caller: &Identity,
    settings: &Settings,
    request: &PublishRequest,
) -> Result<Preview, Error> {
    let set = &request.set;
    let (mut preview, mut new_secrets) = compose(coordinator, caller, settings, request).await?;
    let live = &preview.base_content.items;
    let content = &preview.content;
    let draft = Draft::new(&content.items, &preview.base_content);
    secrets::check_readable(coordinator, caller, set, &settings.vault, draft.changed()).await?;
    check_content(coordinator, caller, set, &draft).await?;
    // Rollbacks are exempt from the remaining checks, because they're urgent and can't fix a key.
    let Source::Changes(edits) = &request.source else {
        return Ok(preview);
    };
    let base = &preview.base_content;
    check_schema(coordinator, caller, settings, content, base, &new_secrets).await?;
    let check = || edits.check_spellings(live, &draft, &preview.secret_keys);
    coordinator
        .render(caller, size(live) + size(&content.items), check)
        .await?;
    // A key that's already encrypted is exempt, so that a pipeline can keep sending the same value.
    new_secrets.retain(|key, _| !live.get(key).is_some_and(|item| is_sealed(&item.value)));
    if !new_secrets.is_empty() && !edits.allows_exposed {
        let latest = secrets::check_unexposed(coordinator, caller, set, &new_secrets).await?;
        preview.checked_latest = Some(latest);
    }
    Ok(preview)
}

impl Source {
    /// Returns the number of the release to republish, if this is a rollback.
    #[must_use]
    pub const fn rollback_to(&self) -> Option<u64> {
        match self {
            Self::Rollback(rollback) => Some(rollback.version),
            Self::Changes(_) => None,
        }
    }
}

impl Preview {
    /// Returns whether this release changes nothing, meaning that all clients already get this
    /// content and every secret key stays secret.
    pub fn is_unchanged(&self) -> bool {
        self.base.is_some()
            && self.active_rollout.is_none()
            && *self.content == **self.base_content
            && self.not_secret.is_empty()
    }

    /// Rejects a release if it would let any values bypass the live schema.
    fn check_schema_stays(&self) -> Result<(), Error> {
        if self.content.schema != self.base_content.schema {
            return Err(Error::SchemaProtected(
                "this rollback would change the schema; publish the old values as a new release"
                    .to_owned(),
            ));
        }
        let mut items = self.content.items.iter();
        if self.content.schema.is_some()
            && let Some((key, _)) =
                items.find(|(key, item)| is_sealed(&item.value) && !self.secret_keys.contains(*key))
        {
            return Err(Error::SchemaProtected(format!(
                "making {key} a secret would hide it from the schema when other keys change; ask \
                 an administrator to publish its first secret value"
            )));
        }
        Ok(())
    }

    fn into_command(
        self,
        request: &PublishRequest,
        caller: &Identity,
        content: Bytes,
        now_ms: u64,
    ) -> Publish {
        let about = ReleaseMetadata {
            message: request.message.clone(),
            author: caller.user.clone(),
            at_ms: now_ms,
            base: self.base,
            rollback_to: request.source.rollback_to(),
            item_count: self.content.items.len(),
            has_schema: self.content.schema.is_some(),
        };
        Publish {
            set: request.set.prefix(),
            content,
            about: about.write(),
            base: self.base,
            not_secret: self.not_secret,
            // A rollout adds a release without changing the live one, so `base` isn't enough.
            expect: self.checked_latest.or(request.expected_latest),
            aborts: self.active_rollout.filter(|_| request.aborts_rollout),
            rollout: request.rollout.clone(),
        }
    }
}

/// Builds the release, and also returns the plaintext of the values that it encrypted.
async fn compose(
    coordinator: &Coordinator,
    caller: &Identity,
    settings: &Settings,
    request: &PublishRequest,
) -> Result<(Preview, Items), Error> {
    let set = &request.set;
    let vault = &settings.vault;
    let base = release::live(coordinator, caller, set).await?;
    if request
        .expected_live
        .is_some_and(|expected| expected != base.unwrap_or(0))
    {
        return Err(Error::LiveChanged);
    }
    let rollout = coordinator.latest(caller).key(set.key(part::ROLLOUT)).await;
    let active = rollout
        .map_err(Error::Read)?
        .and_then(|kv| Rollout::parse(&kv.value))
        .filter(|rollout| rollout.state.is_active());
    let base_content = release::content_or_empty(coordinator, caller, set, base).await?;
    let mut secret_keys = secrets::keys(coordinator, caller, set).await?;
    let mut not_secret = Vec::new();
    let mut to_seal = BTreeSet::new();
    let mut content = match &request.source {
        Source::Changes(edits) => {
            not_secret.extend(
                edits
                    .not_secret
                    .iter()
                    .filter_map(|key| secret_keys.take(key)),
            );
            to_seal.clone_from(&edits.secret);
            edits.applied_to(&base_content)?
        }
        Source::Rollback(rollback) => {
            let old = release::content(coordinator, caller, set, rollback.version).await?;
            let live = &base_content.items;
            let build = || rollback.content(set, vault, &old, live, &secret_keys);
            let bytes = size(&old.items) + size(live);
            coordinator.render(caller, bytes, build).await?
        }
    };
    // The command checks this limit again. Checking it here also covers previews, and rejects an
    // oversized release before we spend time encrypting and validating it.
    if content.items.len() > ITEMS_MAX {
        return Err(too_large(set, ReleaseLimit::Items));
    }
    // We only encrypt a secret key's value if the value changed or the request marks the key as
    // secret. After a failed rollout, a secret key may still have a plaintext value in the live
    // release. If we encrypted that value without being asked, it would disappear for every client
    // that doesn't receive secrets.
    let is_changed = |key: &&String| content.items.get(*key) != base_content.items.get(*key);
    to_seal.extend(secret_keys.iter().filter(is_changed).cloned());
    let sealed = secrets::seal(coordinator, caller, set, vault, &to_seal, &mut content).await?;
    let preview = Preview {
        content: Arc::new(content),
        base,
        base_content,
        active_rollout: active.map(|rollout| rollout.version),
        secret_keys,
        not_secret,
        checked_latest: None,
    };
    Ok((preview, sealed))
}

/// Returns the release published by an earlier request with the same idempotency key, if there was
/// one.
async fn stored_response(
    coordinator: &Coordinator,
    caller: &Identity,
) -> Result<Option<Published>, Error> {
    let stored = coordinator.handle.stored_response(caller.clone());
    match stored.await.map_err(Error::Write)? {
        None => Ok(None),
        Some((revision, Outcome::Publish(PublishOutcome::Published { version }))) => {
            Ok(Some(Published { version, revision }))
        }
        // The stored response doesn't come from a publish, so another client must have overwritten
        // it. We can't tell how the first attempt turned out, so we reject the retry.
        Some(_) => Err(Error::Write(node::Error::KeyReused)),
    }
}

fn too_large(set: &ConfigSet, limit: ReleaseLimit) -> Error {
    match limit {
        ReleaseLimit::Items => Error::too_large(format!(
            "{}/{} would exceed the limit of {ITEMS_MAX} items",
            set.app, set.env
        )),
        ReleaseLimit::Clients => Error::too_large(format!(
            "a rollout supports at most {CLIENTS_MAX} clients, or fewer if their reports are \
             large; split the configuration"
        )),
    }
}
