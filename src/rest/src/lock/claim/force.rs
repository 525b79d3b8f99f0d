//! Breaks another client's claim or candidacy, which a request has to ask for with `force=true`.

use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use coordination::lock::{self, Claim};
use coordination::session::Notice;
use model::{KeyRange, PermissionKind, RangeRequest, Revision, namespace_of};
use recipes::lock::{ClaimId, Unlock, Withdraw, WithdrawExtent, WithdrawOutcome, readers, writers};
use recipes::{Resource, ResourceKind};

use crate::lock::claim::{not_found, stale, token_in, withdraw};
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::path::ClaimPath;
use crate::request::reply::nothing_deleted;
use crate::state::Rest;

/// The maximum length of `reason`, in bytes.
const REASON_BYTES_MAX: usize = 1024;

/// Rejects a release without `force` if the claim belongs to another client. Otherwise, an
/// administrator could break a claim by accident, without a notice or an audit entry.
pub(crate) async fn permit_unforced(
    rest: &Rest,
    caller: &Caller,
    ClaimPath { resource, id, .. }: &ClaimPath,
) -> Result<(), Problem> {
    // Whoever held the lock in the lost history may still be working.
    if rest.handle().leases().is_superseded(id.lease()) {
        let detail = format!(
            "claim {id} ended when the cluster was restored, and only blocks others until its \
             session expires; to end that early, add ?force=true"
        );
        return Err(Problem::new(Kind::ClaimNotFound, detail));
    }
    if !rest.handle().auth().is_enabled() {
        return Ok(());
    }
    let is_of_another = || {
        let lease = rest.handle().leases().info(id.lease());
        lease.map(|lease| lease.is_of_another(caller))
    };
    if is_of_another() == Some(false) {
        return Ok(());
    }
    // This member may not have seen the session yet, and the read makes it catch up. A claim that's
    // already gone isn't an error.
    match Box::pin(find(rest, caller, resource, *id)).await {
        Ok(_) if is_of_another() == Some(true) => Err(Problem::denied_because(format!(
            "claim {id} belongs to another client; to break it, add ?force=true, which requires \
             the admin scope or a role that can write the claim's key"
        ))),
        Err(problem) if problem.kind() != Kind::ClaimNotFound => Err(problem),
        Ok(_) | Err(_) => Ok(()),
    }
}

async fn find(
    rest: &Rest,
    caller: &Caller,
    resource: &Resource,
    id: ClaimId,
) -> Result<Claim, Problem> {
    let found = lock::claim_to_break(&rest.coordinator, caller, &resource.claimable(), id).await;
    found
        .map_err(Problem::from_read_error)?
        .ok_or_else(|| not_found(resource, id))
}

/// Checks whether `id`'s session has a claim on a resource with the same name in another namespace.
/// If it does and the caller may read that claim, returns the namespace.
///
/// This lets us tell whether a forced release was sent to the wrong namespace or is just a retry. A
/// retry must succeed.
fn namespace_elsewhere(
    rest: &Rest,
    caller: &Caller,
    resource: &Resource,
    id: ClaimId,
) -> Option<String> {
    let prefix = resource.prefix();
    let (requested, path) = namespace_of(&prefix)?;
    let keys = rest.handle().leases().keys(id.lease());
    let auth = rest.handle().auth().current();
    let permissions = auth.current_permissions(caller).ok()?;
    keys.iter()
        .filter(|key| permissions.may_with_key(PermissionKind::Read, key).is_ok())
        .filter_map(|key| namespace_of(key))
        .find(|(namespace, below)| *namespace != requested && below.starts_with(path))
        .map(|(namespace, _)| String::from_utf8_lossy(namespace).into_owned())
}

/// Breaks a claim, and attaches a notice to its session if possible. The session's other claims
/// aren't affected.
pub(crate) async fn force(
    rest: Rest,
    caller: Caller,
    ClaimPath {
        resource,
        id,
        is_chosen,
    }: ClaimPath,
    headers: HeaderMap,
    reason: Option<String>,
) -> Result<Response, Problem> {
    // Such an ID can only refer to the caller's own claim, so we'd report success and break nothing.
    if is_chosen {
        return Err(Problem::invalid(format!(
            "force=true needs the full `id`, of the form SESSION.ID, which GET {} shows",
            resource.url()
        )));
    }
    if reason
        .as_ref()
        .is_some_and(|reason| reason.len() > REASON_BYTES_MAX)
    {
        return Err(Problem::invalid(format!(
            "`reason` must be at most {REASON_BYTES_MAX} bytes"
        )));
    }
    let meant = token_in(&headers)?;
    let found = find(&rest, &caller, &resource, id).await;
    let seen = rest.handle().revision();
    let claim = match found {
        Ok(claim) => claim,
        // There's no claim, but a read-write lock may still be held by leftover keys whose claim
        // record is gone. We delete those keys without leaving a notice.
        Err(problem) if problem.kind() == Kind::ClaimNotFound => {
            let of = ClaimPath {
                resource: resource.clone(),
                id,
                is_chosen,
            };
            let released = withdraw(rest.clone(), caller.clone(), of, headers).await?;
            let had_keys =
                Box::pin(break_unlisted(&rest, &caller, &resource, id, seen, meant)).await?;
            if let Some(other) = namespace_elsewhere(&rest, &caller, &resource, id) {
                return Err(Problem::invalid(format!(
                    "claim {id} was not released because it is in namespace {other}; use a path \
                     starting with /v1/ns/{other}/"
                )));
            }
            return Ok(if had_keys {
                StatusCode::NO_CONTENT.into_response()
            } else {
                released
            });
        }
        Err(problem) => return Err(problem),
    };
    if meant.is_some_and(|meant| meant != claim.token) {
        return Err(stale(&resource));
    }
    let notice = Notice {
        resource: resource.url(),
        id: id.to_string(),
        token: claim.token.get(),
        reason,
        by: caller.user.clone(),
    };
    let stored = notice.stored(&resource.namespace, id.session());
    let withdrawal = |extent| Withdraw {
        record: claim.record.clone(),
        token: Some(claim.token),
        extent,
    };
    let broken = match rest
        .handle()
        .run(
            caller.identity(),
            withdrawal(WithdrawExtent::Broken(stored)),
        )
        .await
    {
        // The notice is a new key on the holder's session, so a session limit can reject it. In
        // that case we break the claim without a notice, because a holder must not be able to
        // protect its claim by filling up its session.
        Err(error) if error.limit().is_some_and(|limit| !limit.is_temporary()) => {
            Box::pin(
                rest.handle()
                    .run(caller.identity(), withdrawal(WithdrawExtent::Whole)),
            )
            .await
        }
        broken => broken,
    };
    match broken.map_err(Problem::from_write_error)?.1 {
        WithdrawOutcome::Gone { .. } => {
            Box::pin(break_unlisted(&rest, &caller, &resource, id, seen, None))
                .await
                .map_err(Problem::after_write)?;
            Ok(StatusCode::NO_CONTENT.into_response())
        }
        WithdrawOutcome::NotHeld | WithdrawOutcome::Stays => Ok(nothing_deleted()),
        WithdrawOutcome::Stale { .. } => Err(stale(&resource)),
    }
}

/// Deletes any keys with the claim's ID that remain on a read-write lock after the claim is gone.
///
/// These keys still hold the lock if a client deleted or modified the claim record. We keep keys
/// that are newer than `seen`, since they belong to a new claim. Returns whether there were any.
async fn break_unlisted(
    rest: &Rest,
    caller: &Caller,
    resource: &Resource,
    id: ClaimId,
    seen: Revision,
    meant: Option<Revision>,
) -> Result<bool, Problem> {
    if resource.kind != ResourceKind::RwLocks {
        return Ok(false);
    }
    let prefix = resource.prefix();
    let mut left = Vec::new();
    for folder in [writers(&prefix), readers(&prefix)] {
        let key = KeyRange::Single(id.key_in(&folder));
        let read = RangeRequest {
            serializable: true,
            ..RangeRequest::new(key)
        };
        let kvs = rest
            .handle()
            .range(caller, read)
            .await
            .map_err(Problem::from_read_error)?
            .kvs;
        left.extend(kvs.into_iter().filter(|kv| kv.create_revision <= seen));
    }
    if left
        .first()
        .zip(meant)
        .is_some_and(|(first, meant)| first.create_revision != meant)
    {
        return Err(stale(resource));
    }
    let had_keys = !left.is_empty();
    for kv in left {
        let release = Unlock {
            key: kv.key,
            token: Some(kv.create_revision),
        };
        rest.handle()
            .run(caller.identity(), release)
            .await
            .map_err(Problem::from_write_error)?;
    }
    Ok(had_keys)
}
