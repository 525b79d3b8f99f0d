//! Lists the locks and leaderships that were lost in a namespace.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use coordination::history::{self, LOSABLE_KINDS, LossRequest, Position};
use model::Wire;
use recipes::ResourceKind;
use rest_model::{Loss, Losses, Named, Timestamp};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::history::describe;
use crate::operation::Target;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageToken};
use crate::request::path::NamespacePath;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::routes::{Route, routes};
use crate::state::Rest;

/// Query parameters for filtering losses.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct LossParams {
    /// A comma-separated list of the resource kinds to include, from `locks`, `rw-locks`,
    /// `semaphores`, and `elections`. Defaults to all four.
    kind: Option<String>,
    /// Only return the losses of sessions that have exactly this ID, name, or owner. Names and
    /// owners only match if you have permission to read the session.
    holder: Option<String>,
}

pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Lists;
        list =>
            callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
    }
}

/// List lost locks. Returns the locks and leaderships in the namespace that ended as `expired`,
/// `abandoned`, or `broken`, newest first.
///
/// The list only includes the locks and elections that you have permission to read. Members save
/// their losses, so the list survives restarts.
#[utoipa::path(
    get,
    path = "/losses",
    operation_id = "listLosses",
    tag = "locks",
    params(LossParams, PageParams),
    responses((status = 200, description = "A page of losses", body = Losses))
)]
pub(crate) async fn list(
    State(rest): State<Rest>,
    caller: Caller,
    NamespacePath(namespace): NamespacePath,
    Query((filter, page)): Query<(LossParams, PageParams)>,
) -> Result<Response, Problem> {
    let LossParams { kind, holder } = filter;
    if holder.as_deref() == Some("") {
        return Err(Problem::invalid(
            "`holder` must be a session ID, name, or owner",
        ));
    }
    let list = Bytes::from(format!("{}/losses?{kind:?}&{holder:?}", namespace.as_str()));
    let page = Page::new(page, &list)?;
    let before = page.from.as_ref().map(|token| token.after.clone());
    let before = before.map(Position::decode).transpose();
    let request = LossRequest {
        namespace,
        kinds: kind.as_deref().map_or(Ok(LOSABLE_KINDS.into()), kinds)?,
        holder,
        before: before.map_err(|_| Problem::invalid("`page_token` is not valid for this list"))?,
        limit: usize::try_from(page.limit).unwrap_or(usize::MAX),
    };
    let found = history::list_losses(&rest.coordinator, &caller, &request)
        .await
        .map_err(Problem::from_read_error)?;
    let revision = page.from.map_or(found.revision, |token| token.revision);
    let next = found.next.map(|position| PageToken {
        revision,
        prefix: list,
        after: position.encode(),
    });
    let document = Losses {
        items: found.losses.iter().map(describe_loss).collect(),
        next_page_token: next.as_ref().map(PageToken::encode),
        revision: revision.get(),
        complete_since: Timestamp::from_ms(found.complete_since_ms),
    };
    Ok(reply(StatusCode::OK, revision, [], &document))
}

fn kinds(list: &str) -> Result<Vec<ResourceKind>, Problem> {
    let is_losable = |word: &&str| LOSABLE_KINDS.iter().any(|kind| kind.folder() == *word);
    if let Some(word) = list.split(',').find(|word| !is_losable(word)) {
        return Err(Problem::invalid(format!(
            "invalid `kind` {word:?}; expected one of: {}",
            LOSABLE_KINDS.map(ResourceKind::folder).join(", ")
        )));
    }
    let is_listed = |kind: &ResourceKind| list.split(',').any(|word| word == kind.folder());
    Ok(LOSABLE_KINDS.into_iter().filter(is_listed).collect())
}

fn describe_loss(loss: &history::Loss) -> Loss {
    Loss {
        kind: loss.resource.kind.folder().to_owned(),
        named: Named::new(&loss.resource),
        hold: describe(&loss.hold),
    }
}
