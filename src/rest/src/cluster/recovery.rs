//! An operator's steps after a disaster: confirming a recovery, and raising the revision.

use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::response::Response;
use model::ClusterId;

use crate::problem::{Kind, Problem};
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::path::Params;
use crate::request::query::Query;
use crate::request::reply::no_content;
use crate::state::Rest;

/// The former cluster in the path.
pub(crate) struct FormerCluster(ClusterId);

/// Confirm a recovery. It is the recovery or restore that began this cluster. For administrators.
///
/// If the former cluster returns, it then stops serving. Without the confirmation, this one stops.
#[utoipa::path(
    put,
    path = "/cluster/recoveries/{former}/confirmation",
    operation_id = "confirmRecovery",
    tag = "cluster",
    params((
        "former" = String,
        Path,
        description = "Id of the former cluster, as in the finding of `getCluster`",
        example = "28d0874b71795e31"
    )),
    responses(
        (status = 204, description = "The recovery is confirmed"),
        (status = 403, description = "`permission-denied`"),
        (status = 404, description = "`not-found`"),
    )
)]
pub(crate) async fn confirm(
    State(rest): State<Rest>,
    Call(caller, FormerCluster(former)): Call<FormerCluster>,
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
                "this is cluster {:x} itself, so it is not lost. A cluster that was recovered \
                 from it yields when it finds this one: see \"Two histories\" in \
                 docs/operations/lost-majority.md",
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

/// Raise the revision. New fencing tokens are then above those of a cluster or of writes that were
/// given up. For administrators.
///
/// The new revision comes from the member's clock, as after a restore, and is below 2^52. Keys,
/// claims and watches stay as they are. This cannot be undone.
#[utoipa::path(
    post,
    path = "/cluster/revision/raise",
    operation_id = "raiseRevision",
    tag = "cluster",
    responses(
        (status = 204, description = "The header `Revision` has the new revision"),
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
                "the clock of this member gives no revision above {}, so nothing has changed. \
                 Check that clock, and see docs/operations/raise-revision.md",
                rest.handle().revision()
            ),
        )),
    }
}

impl<S: Send + Sync> FromRequestParts<S> for FormerCluster {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let params = Params::extract(parts, state).await?;
        u64::from_str_radix(params.part("former"), 16)
            .map(|id| Self(ClusterId::new(id)))
            .map_err(|_| Problem::invalid("the id of a cluster has up to 16 hexadecimal digits"))
    }
}
