//! Namespaces as tenants, with their quotas and their usage.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use model::{KeyRange, Quota, SetQuota};
use recipes::names::Namespace;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::lists::Listing;
use crate::operation::Target;
use crate::problem::Problem;
use crate::request::body::Json;
use crate::request::call::Call;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageToken};
use crate::request::path::NamedNamespace;
use crate::request::query::Query;
use crate::request::reply::{no_content, reply};
use crate::routes::{Route, routes};
use crate::state::Rest;

/// The operations on namespaces and their quotas.
pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Cluster;
        list: Admins, Read, Nothing, scope None, audit Read;
        show: Readers, Read, Nothing, scope None, audit Read;
        set_quota: Admins, Write, Nothing, scope None, audit Change, retry Never;
        remove_quota: Admins, Write, Nothing, scope None, audit Change, retry Never;
    }
}

/// Name of this list in page tokens.
const LIST: Bytes = Bytes::from_static(b"namespaces");

/// Quotas of a namespace. A missing field means no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(
    as = Quota,
    example = json!({
        "keys": 100_000,
        "bytes": 100_000_000,
        "sessions": 1000,
        "writes_per_second": 500
    })
)]
pub(crate) struct QuotaDocument {
    /// Number of live keys of all kinds.
    #[serde(skip_serializing_if = "Option::is_none")]
    keys: Option<u64>,
    /// Size of live keys and their values in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
    /// Number of open sessions.
    #[serde(skip_serializing_if = "Option::is_none")]
    sessions: Option<u64>,
    /// Number of event streams that are open at a time, at each member.
    #[serde(skip_serializing_if = "Option::is_none")]
    streams: Option<u64>,
    /// Number of requests at a time that may have to wait for other clients, such as claims,
    /// candidacies and long polls, at each member.
    #[serde(skip_serializing_if = "Option::is_none")]
    waiters: Option<u64>,
    /// Writing requests in a second, at each member.
    #[serde(skip_serializing_if = "Option::is_none")]
    writes_per_second: Option<u64>,
    /// Writing requests in a second of one user, or of one subject of access tokens, at each
    /// member.
    #[serde(skip_serializing_if = "Option::is_none")]
    writes_per_second_per_subject: Option<u64>,
}

/// Usage of a namespace.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Usage)]
pub(crate) struct UsageDocument {
    /// Number of live keys.
    keys: u64,
    /// Size of live keys and their values in bytes.
    bytes: u64,
    /// Number of open sessions.
    sessions: u64,
}

/// One quota at the member that responds.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = QuotaLimit)]
pub(crate) struct LimitDocument {
    /// The name of its field in `quota`.
    name: &'static str,
    /// Its usage: in the whole store for `keys`, `bytes` and `sessions`, otherwise at this member.
    /// For a rate, that of the last full second. Absent for the rate of each subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    used: Option<u64>,
    /// Requests that this member has refused since its start. Absent for `keys`, `bytes` and
    /// `sessions`.
    #[serde(skip_serializing_if = "Option::is_none")]
    refused: Option<u64>,
}

/// A namespace.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct NamespaceDocument {
    /// Its name.
    #[schema(examples("payments"))]
    name: String,
    /// Its quotas; absent if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    quota: Option<QuotaDocument>,
    /// Its usage. Members count it only for namespaces with a quota, even an empty one.
    #[serde(skip_serializing_if = "Option::is_none")]
    usage: Option<UsageDocument>,
    /// Each of its quotas at the member that responds; absent if it has none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    limits: Vec<LimitDocument>,
    /// The name of the member that responds; absent without `limits`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("n1"))]
    member: Option<String>,
}

impl From<Quota> for QuotaDocument {
    fn from(quota: Quota) -> Self {
        let Quota {
            keys,
            bytes,
            sessions,
            streams,
            waiters,
            writes_per_second,
            writes_per_second_per_subject,
        } = quota;
        Self {
            keys,
            bytes,
            sessions,
            streams,
            waiters,
            writes_per_second,
            writes_per_second_per_subject,
        }
    }
}

impl From<QuotaDocument> for Quota {
    fn from(document: QuotaDocument) -> Self {
        let QuotaDocument {
            keys,
            bytes,
            sessions,
            streams,
            waiters,
            writes_per_second,
            writes_per_second_per_subject,
        } = document;
        Self {
            keys,
            bytes,
            sessions,
            streams,
            waiters,
            writes_per_second,
            writes_per_second_per_subject,
        }
    }
}

impl NamespaceDocument {
    /// The namespace as this member sees it.
    fn new(rest: &Rest, namespace: &Namespace) -> Self {
        let account = rest.handle().namespaces().quota_account(namespace.as_str());
        let usage = account.map(|account| account.usage);
        let reports = rest.quota_usage.report(rest.handle(), namespace.as_str());
        let member = (!reports.is_empty()).then(|| rest.handle().config().name.clone());
        let limits = reports.into_iter().map(|report| LimitDocument {
            name: report.name,
            used: report.used,
            refused: report.refused,
        });
        Self {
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
}

/// List namespaces. These are the first parts of keys (`/payments/…`), and namespaces with a quota.
/// For administrators.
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
    // Etcd clients may write keys whose first part is not a valid name of a namespace.
    let namespaces = found
        .names
        .iter()
        .filter_map(|name| Namespace::parse(name).ok());
    let items: Vec<_> = namespaces
        .map(|namespace| NamespaceDocument::new(&rest, &namespace))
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

/// Get a namespace. The response has its quotas and its usage. For callers that may read its
/// sessions.
#[utoipa::path(
    get,
    path = "/namespaces/{namespace}",
    operation_id = "getNamespace",
    tag = "namespaces",
    params(("namespace" = String, Path, description = "The namespace", example = "payments")),
    responses((
        status = 200,
        description = "The namespace, even if it has no keys",
        body = NamespaceDocument
    ))
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    Call(caller, NamedNamespace(namespace)): Call<NamedNamespace>,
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
        &NamespaceDocument::new(&rest, &namespace),
    ))
}

/// Replace the quotas of a namespace. For administrators.
///
/// `keys`, `bytes` and `sessions` apply to the store, whichever API writes: a write that exceeds
/// one of them gets `quota-exceeded`. The rates of writes also apply to all APIs, and `streams` and
/// `waiters` to this one. These apply at each member, which counts only its own requests.
/// Keepalives, releases and acknowledgements of messages are never refused.
#[utoipa::path(
    put,
    path = "/namespaces/{namespace}/quota",
    operation_id = "setQuota",
    tag = "namespaces",
    params(("namespace" = String, Path, description = "The namespace", example = "payments")),
    request_body = QuotaDocument,
    responses(
        (status = 200, description = "The namespace with its new quotas", body = NamespaceDocument),
        (status = 403, description = "`permission-denied`"),
    )
)]
pub(crate) async fn set_quota(
    State(rest): State<Rest>,
    Call(caller, NamedNamespace(namespace)): Call<NamedNamespace>,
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
        &NamespaceDocument::new(&rest, &namespace),
    ))
}

/// Remove the quotas of a namespace. This ends the counting of its usage. Its keys stay. For
/// administrators.
#[utoipa::path(
    delete,
    path = "/namespaces/{namespace}/quota",
    operation_id = "removeQuota",
    tag = "namespaces",
    params(("namespace" = String, Path, description = "The namespace", example = "payments")),
    responses(
        (status = 204, description = "The namespace has no quotas"),
        (status = 403, description = "`permission-denied`"),
    )
)]
pub(crate) async fn remove_quota(
    State(rest): State<Rest>,
    Call(caller, NamedNamespace(namespace)): Call<NamedNamespace>,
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
