//! Deletes resources whose lifetime isn't tied to a session.

use axum::http::StatusCode;
use bytes::Bytes;
use coordination::Removal;
use model::KeyRange;
use recipes::config::{RemoveRelease, part};
use recipes::{Recipe, Remove, RemoveOutcome};

use crate::config::set::{ReleasePath, SetParams, SetPath, set_url};
use crate::lock::if_lock::{Guarded, IfLock};
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::plain::Plain;
use crate::state::Rest;

/// Delete a counter. If you increment the counter again, it starts over from 0.
#[utoipa::path(
    delete,
    path = "/counters/{name}",
    operation_id = "deleteCounter",
    tag = "counters",
    params(
        (
            "name" = String,
            Path,
            description = "The counter name. Encode any slashes as `%2F`.",
            example = "stock"
        ),
        IfLock,
    ),
    responses(
        (status = 204, description = "The counter was deleted, or didn't exist"),
    )
)]
pub(crate) async fn counter(
    Guarded(rest): Guarded,
    Plain(caller, counter): Plain,
) -> Result<StatusCode, Problem> {
    let command = participants_removal(KeyRange::Single(counter.etcd_name().into()), None);
    remove(&rest, &caller, command, &counter.url()).await
}

/// Delete a semaphore. Fails if any client is holding or waiting for a permit.
#[utoipa::path(
    delete,
    path = "/semaphores/{name}",
    operation_id = "deleteSemaphore",
    tag = "semaphores",
    params(
        (
            "name" = String,
            Path,
            description = "The semaphore name. Encode any slashes as `%2F`.",
            example = "workers"
        ),
        IfLock,
    ),
    responses(
        (status = 204, description = "The semaphore was deleted, or didn't exist"),
        (status = 409, description = "`in-use`: clients are still holding or waiting for permits"),
    )
)]
pub(crate) async fn semaphore(
    Guarded(rest): Guarded,
    Plain(caller, semaphore): Plain,
) -> Result<StatusCode, Problem> {
    let command = participants_removal(
        KeyRange::Single(semaphore.record()),
        Some(semaphore.prefix()),
    );
    remove(&rest, &caller, command, &semaphore.url()).await
}

/// Delete a barrier. Any requests still waiting on the barrier fail with `barrier-not-found`.
#[utoipa::path(
    delete,
    path = "/barriers/{name}",
    operation_id = "deleteBarrier",
    tag = "barriers",
    params(
        ("name" = String, Path, description = "The barrier name.", example = "tests-4711"),
        IfLock,
    ),
    responses((status = 204, description = "The barrier was deleted, or didn't exist"))
)]
pub(crate) async fn barrier(
    Guarded(rest): Guarded,
    Plain(caller, barrier): Plain,
) -> Result<StatusCode, Problem> {
    let command = participants_removal(KeyRange::prefix(barrier.meta()), None);
    remove(&rest, &caller, command, &barrier.url()).await
}

/// Delete a queue. Removes the queue's settings and all of its messages, including those in flight.
///
/// The dead-letter queue is separate and isn't deleted. Deleting a large queue takes several store
/// revisions, so it isn't atomic.
#[utoipa::path(
    delete,
    path = "/queues/{name}",
    operation_id = "deleteQueue",
    tag = "queues",
    params(
        (
            "name" = String,
            Path,
            description = "The queue name. Encode any slashes as `%2F`.",
            example = "jobs"
        ),
        IfLock,
    ),
    responses(
        (status = 204, description = "The queue was deleted, or didn't exist"),
    )
)]
pub(crate) async fn queue(
    Guarded(rest): Guarded,
    Plain(caller, queue): Plain,
) -> Result<StatusCode, Problem> {
    let command = Remove {
        keys: [queue.prefix(), queue.meta()].map(KeyRange::prefix).into(),
        ..Remove::default()
    };
    remove(&rest, &caller, command, &queue.url()).await
}

/// Delete a configuration. Also deletes its rollout and all of its releases (published versions).
///
/// Requires the `config:admin` scope if you're using an access token. Deleting a large
/// configuration takes several store revisions, so it isn't atomic.
#[utoipa::path(
    delete,
    path = "/configs/{app}/{env}",
    operation_id = "deleteConfig",
    tag = "configuration",
    params(SetParams, IfLock),
    responses(
        (status = 204, description = "The configuration was deleted, or didn't exist"),
        (
            status = 409,
            description = "`in-use`: clients that reported their status for this \
             configuration still have open sessions"
        ),
    )
)]
pub(crate) async fn config(
    Guarded(rest): Guarded,
    Plain(caller, SetPath(set)): Plain<SetPath>,
) -> Result<StatusCode, Problem> {
    let command = Remove {
        // Delete the keys in this order, so that clients never follow a pointer to a deleted
        // release.
        keys: vec![
            KeyRange::Single(set.key(part::ROLLOUT)),
            KeyRange::Single(set.key(part::LIVE)),
            KeyRange::prefix(set.prefix()),
        ],
        users: Some(set.key(part::CLIENTS)),
        timer_of: Some(set.prefix()),
        is_for_participants: false,
    };
    remove(&rest, &caller, command, &set_url(&set)).await
}

/// Delete a release. Removes one published version of a configuration. You can't delete the live
/// release or the most recent one.
#[utoipa::path(
    delete,
    path = "/configs/{app}/{env}/releases/{version}",
    operation_id = "deleteConfigRelease",
    tag = "configuration",
    params(
        SetParams,
        ("version" = i64, Path, description = "The version number of the release.", example = 1),
        IfLock
    ),
    responses(
        (status = 204, description = "The release was deleted, or didn't exist"),
        (status = 409, description = "`in-use`: the release is live or is the most recent one"),
    )
)]
pub(crate) async fn release(
    Guarded(rest): Guarded,
    Plain(caller, ReleasePath { set, version }): Plain<ReleasePath>,
) -> Result<StatusCode, Problem> {
    let command = RemoveRelease {
        set: set.prefix(),
        version,
    };
    let url = format!("{}/releases/{version}", set_url(&set));
    remove(&rest, &caller, command, &url).await
}

/// Builds a removal that any participant is allowed to perform. This is for records that
/// participants can create and modify anyway.
fn participants_removal(keys: KeyRange, users: Option<Bytes>) -> Remove {
    Remove {
        keys: vec![keys],
        users,
        timer_of: None,
        is_for_participants: true,
    }
}

async fn remove(
    rest: &Rest,
    caller: &Caller,
    command: impl Recipe<Outcome = RemoveOutcome> + Clone,
    url: &str,
) -> Result<StatusCode, Problem> {
    let removal = coordination::remove(&rest.coordinator, caller, command).await;
    match removal.map_err(Problem::from_write_error)? {
        Removal::Done => Ok(StatusCode::NO_CONTENT),
        Removal::InUse(revision) => Err(Problem::new(
            Kind::InUse,
            format!("cannot delete {url} because it is in use"),
        )
        .seen_at(revision)),
    }
}
