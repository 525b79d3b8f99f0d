//! Manages namespaces as tenants, by setting their quotas and reporting their usage.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use model::{KeyRange, SetQuota};
use recipes::names::Namespace;
use rest_model::{LimitDocument, Listing, NamespaceDocument, QuotaDocument, UsageDocument};

use crate::operation::Target;
use crate::problem::Problem;
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageToken};
use crate::request::path::NamedNamespace;
use crate::request::plain::Plain;
use crate::request::query::Query;
use crate::request::reply::{no_content, reply};
use crate::routes::{Route, routes};
use crate::state::Rest;

pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Cluster;
        list =>
            callers: Admins, effect: Read, holds: Nothing, scope: None, audit: Read;
        show =>
            callers: Readers, effect: Read, holds: Nothing, scope: None, audit: Read;
        set_quota =>
            callers: Admins, effect: Write, holds: Nothing, scope: None, audit: Change,
            retry: Never;
        remove_quota =>
            callers: Admins, effect: Write, holds: Nothing, scope: None, audit: Change,
            retry: Never;
    }
}

/// The name that identifies this list in page tokens.
const LIST: Bytes = Bytes::from_static(b"namespaces");

/// Describes a namespace as this member sees it.
fn describe(rest: &Rest, namespace: &Namespace) -> NamespaceDocument {
    let account = rest.handle().namespaces().quota_account(namespace.as_str());
    let usage = account.map(|account| account.usage);
    let reports = rest.quota_usage.report(rest.handle(), namespace.as_str());
    let member = (!reports.is_empty()).then(|| rest.handle().config().name.clone());
    let limits = reports.into_iter().map(|report| LimitDocument {
        name: report.name.into(),
        used: report.used,
        refused: report.refused,
    });
    NamespaceDocument {
        limits: limits.collect(),
        member,
        name: namespace.as_str().to_owned(),
        quota: account.map(|account| account.quota.into()),
        usage: usage.map(|usage| UsageDocument {
            keys: usage.keys,
            bytes: usage.bytes,
            sessions: usage.sessions,
        }),
    }
}

/// List namespaces. Returns every namespace that contains keys or has a quota. A key's namespace is
/// its first path segment, such as `payments` in `/payments/…`. Only administrators can list
/// namespaces.
#[utoipa::path(
    get,
    path = "/namespaces",
    operation_id = "listNamespaces",
    tag = "namespaces",
    params(
        PageParams,
    ),
    responses(
        (status = 200, description = "A page of namespaces", body = Listing<NamespaceDocument>),
        (status = 403, description = "`permission-denied`"),
    )
)]
pub(crate) async fn list(
    State(rest): State<Rest>,
    caller: Caller,
    Query(page): Query<PageParams>,
) -> Result<Response, Problem> {
    let page = Page::new(page, &LIST)?;
    let after = page
        .from
        .as_ref()
        .map(|cursor| String::from_utf8_lossy(&cursor.after).into_owned())
        .unwrap_or_default();
    let limit = usize::try_from(page.limit).unwrap_or(usize::MAX);
    let found = rest
        .handle()
        .namespaces()
        .list(&caller, page.revision(), after, limit)
        .await;
    let found = found.map_err(|error| page.problem(error))?;
    let last = found.names.last().filter(|_| found.more);
    let revision = found.revision;
    let next_page_token = last.map(|last| {
        PageToken {
            revision,
            prefix: LIST,
            after: last.clone().into(),
        }
        .encode()
    });
    // etcd clients may write keys whose first segment isn't a valid namespace name.
    let namespaces = found
        .names
        .iter()
        .filter_map(|name| Namespace::parse(name).ok());
    let items: Vec<_> = namespaces
        .map(|namespace| describe(&rest, &namespace))
        .collect();
    Ok(reply(
        StatusCode::OK,
        revision,
        [],
        &Listing {
            items,
            next_page_token,
            revision: revision.get(),
        },
    ))
}

/// Get a namespace. Returns the namespace's quotas and current usage. Requires permission to read
/// the namespace's sessions.
#[utoipa::path(
    get,
    path = "/namespaces/{namespace}",
    operation_id = "getNamespace",
    tag = "namespaces",
    params(("namespace" = String, Path, description = "The namespace name", example = "payments")),
    responses((
        status = 200,
        description = "The namespace, which is returned even if it contains no keys",
        body = NamespaceDocument
    ))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Plain(caller, NamedNamespace(namespace)): Plain<NamedNamespace>,
) -> Result<Response, Problem> {
    let sessions = KeyRange::prefix(namespace.session_records());
    rest.handle()
        .confirm_reads()
        .await
        .map_err(Problem::from_read_error)?;
    rest.handle()
        .auth()
        .permit_read(&caller, &sessions)
        .map_err(Problem::from_read_error)?;
    Ok(reply(
        StatusCode::OK,
        rest.handle().revision(),
        [],
        &describe(&rest, &namespace),
    ))
}

/// Set a namespace's quotas. Replaces all of the namespace's existing quotas. Only administrators
/// can set quotas.
///
/// The `keys`, `bytes`, and `sessions` quotas are cluster-wide and apply to every API. A write that
/// would exceed one of them fails with `quota-exceeded`.
///
/// The other quotas are enforced separately by each member, which counts only the requests it
/// serves. The write rate limits apply to every API, while `streams` and `waiters` apply only to
/// the REST API.
///
/// Quotas never prevent a client from sending a keepalive, releasing a claim (such as a lock), or
/// acknowledging a message.
#[utoipa::path(
    put,
    path = "/namespaces/{namespace}/quota",
    operation_id = "setQuota",
    tag = "namespaces",
    params(("namespace" = String, Path, description = "The namespace name", example = "payments")),
    request_body = QuotaDocument,
    responses(
        (status = 200, description = "The namespace, with its updated quotas", body = NamespaceDocument),
        (status = 403, description = "`permission-denied`"),
    )
)]
pub(crate) async fn set_quota(
    State(rest): State<Rest>,
    Plain(caller, NamedNamespace(namespace)): Plain<NamedNamespace>,
    Json(quota): Json<QuotaDocument>,
) -> Result<Response, Problem> {
    let change = SetQuota {
        namespace: namespace.as_str().to_owned().into(),
        quota: Some(quota.into()),
    };
    let revision = rest
        .handle()
        .namespaces()
        .set_quota(caller.identity(), change)
        .await
        .map_err(Problem::from_write_error)?;
    Ok(reply(
        StatusCode::OK,
        revision,
        [],
        &describe(&rest, &namespace),
    ))
}

/// Remove a namespace's quotas. Lifts all of the namespace's limits and stops tracking its usage.
/// Its keys aren't affected. Only administrators can remove quotas.
#[utoipa::path(
    delete,
    path = "/namespaces/{namespace}/quota",
    operation_id = "removeQuota",
    tag = "namespaces",
    params(("namespace" = String, Path, description = "The namespace name", example = "payments")),
    responses(
        (status = 204, description = "The quotas were removed, or none were set"),
        (status = 403, description = "`permission-denied`"),
    )
)]
pub(crate) async fn remove_quota(
    State(rest): State<Rest>,
    Plain(caller, NamedNamespace(namespace)): Plain<NamedNamespace>,
) -> Result<Response, Problem> {
    let change = SetQuota {
        namespace: namespace.as_str().to_owned().into(),
        quota: None,
    };
    let revision = rest
        .handle()
        .namespaces()
        .set_quota(caller.identity(), change)
        .await
        .map_err(Problem::from_write_error)?;
    Ok(no_content(revision))
}
