//! Handles the steps that an operator takes after a disaster: confirming the recovery and raising
//! the revision.

use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::response::Response;
use model::ClusterId;

use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::path::Params;
use crate::request::plain::Plain;
use crate::request::query::Query;
use crate::request::reply::no_content;
use crate::state::Rest;

/// Extracts the previous cluster's ID from the path.
pub(crate) struct FormerCluster(ClusterId);

/// Confirm a recovery. Declares that this cluster, which was created by a recovery or restore, has
/// permanently replaced the original. Only administrators can confirm a recovery.
///
/// Once you confirm, the original cluster will stop serving if it ever comes back. Until then, this
/// cluster is the one that would stop.
#[utoipa::path(
    put,
    path = "/cluster/recoveries/{former}/confirmation",
    operation_id = "confirmRecovery",
    tag = "cluster",
    params((
        "former" = String,
        Path,
        description = "The ID of the original cluster, as shown in the health findings from \
             `getCluster`",
        example = "28d0874b71795e31"
    )),
    responses(
        (status = 204, description = "The recovery was confirmed"),
        (status = 403, description = "`permission-denied`"),
        (status = 404, description = "`not-found`"),
    )
)]
pub(crate) async fn confirm(
    State(rest): State<Rest>,
    Plain(caller, FormerCluster(former)): Plain<FormerCluster>,
) -> Result<Response, Problem> {
    let confirmed = rest
        .handle()
        .cluster()
        .confirm_recovery(caller.identity(), former);
    if confirmed.await.map_err(Problem::from_write_error)? {
        Ok(no_content(rest.handle().revision()))
    } else if former == rest.handle().header().cluster_id {
        Err(Problem::new(
            Kind::NotFound,
            format!(
                "{:x} is this cluster's own ID, so the original cluster is still running; any \
                 cluster recovered from it will stop serving once it finds this one (see \
                 docs/operations/recovery.md#two-histories)",
                former.get()
            ),
        ))
    } else {
        Err(Problem::new(
            Kind::NotFound,
            format!(
                "this cluster was not recovered from cluster {:x}",
                former.get()
            ),
        ))
    }
}

/// Raise the revision. Advances the store revision so that new fencing tokens are higher than any
/// issued by an abandoned cluster or by writes that were lost. Only administrators can raise the
/// revision.
///
/// As with a restore, the new revision is derived from the member's clock and is less than 2^52.
/// Existing keys, claims, and watches aren't affected. **This can't be undone.**
#[utoipa::path(
    post,
    path = "/cluster/revision/raise",
    operation_id = "raiseRevision",
    tag = "cluster",
    responses(
        (status = 204, description = "The revision was raised. The new value is in the \
             `Revision` header"),
        (status = 403, description = "`permission-denied`"),
        (status = 409, description = "`revision-ahead-of-clock`"),
    )
)]
pub(crate) async fn raise_revision(
    State(rest): State<Rest>,
    caller: Caller,
    _: Query<()>,
) -> Result<Response, Problem> {
    let raised = rest.handle().cluster().raise_revision(caller.identity());
    match raised.await.map_err(Problem::from_write_error)? {
        Some(revision) => Ok(no_content(revision)),
        None => Err(Problem::new(
            Kind::RevisionAheadOfClock,
            format!(
                "failed to raise the revision: the value derived from this member's clock isn't \
                 higher than the current revision, {}; check the clock and see \
                 docs/operations/recovery.md#raise-the-revision",
                rest.handle().revision()
            ),
        )),
    }
}

impl FromRequestParts<Rest> for FormerCluster {
    type Rejection = Problem;

    async fn from_request_parts(_: &mut Parts, rest: &Rest) -> Result<Self, Problem> {
        let params = Params::of(rest)?;
        u64::from_str_radix(params.part("former"), 16)
            .map(|id| Self(ClusterId::new(id)))
            .map_err(|_| Problem::invalid("cluster ID must be 1 to 16 hexadecimal digits"))
    }
}
