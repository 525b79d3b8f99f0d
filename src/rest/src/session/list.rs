//! Lists the sessions in a namespace, based on their records.
//!
//! Leases created through the etcd API don't have a record, so they're only shown when requested by
//! ID.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use coordination::session::SessionRecord;
use model::{Identity, KeyRange, KeyValue, LeaseId, RangeRequest, Revision};
use node::keys_bytes;
use recipes::names::{Namespace, SessionId};
use rest_model::{Listing, Session};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageToken};
use crate::request::path::NamespacePath;
use crate::request::query::Query;
use crate::request::range::after;
use crate::request::reply::reply;
use crate::session::describe_session;
use crate::session::lifetime::{lifetimes, remaining};
use crate::state::Rest;

/// The maximum number of IDs in one request.
const IDS_MAX: usize = 100;

/// Query parameters for filtering sessions.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct FilterParams {
    /// Only return sessions with this name. Filtered pages may contain fewer than `limit` results.
    name: Option<String>,
    /// Only return sessions with this label, given as `label` or `label=value`. Filtered pages may
    /// contain fewer than `limit` results.
    label: Option<String>,
    /// A comma-separated list of 1 to 100 session IDs to look up. Can't be combined with other
    /// query parameters.
    ids: Option<String>,
}

/// List sessions. Returns the open sessions in the namespace, sorted by ID.
///
/// Use `ids` to look up specific sessions and see how long each one has left. This lookup also
/// finds etcd client leases, and omits sessions that have expired or been closed.
#[utoipa::path(
    get,
    path = "/sessions",
    operation_id = "listSessions",
    tag = "sessions",
    params(
        PageParams,
        FilterParams,
    ),
    responses((status = 200, description = "A page of sessions", body = Listing<Session>))
)]
pub(crate) async fn list(
    State(rest): State<Rest>,
    caller: Caller,
    NamespacePath(namespace): NamespacePath,
    Query((page, params)): Query<(PageParams, FilterParams)>,
) -> Result<Response, Problem> {
    let FilterParams { name, label, ids } = params;
    if let Some(ids) = ids {
        if name.is_some() || label.is_some() || page != PageParams::default() {
            return Err(Problem::invalid(
                "`ids` cannot be combined with other query parameters",
            ));
        }
        return show_some(&rest, &caller, &namespace, &ids).await;
    }
    let prefix = namespace.session_records();
    let page = Page::new(page, &prefix)?;
    let filter = Filter { name, label };
    let range = match &page.from {
        None => KeyRange::prefix(prefix.clone()),
        Some(cursor) => after(&prefix, &cursor.after),
    };
    let request = RangeRequest::new(range)
        .with_limit(page.limit)
        .at(page.revision());
    let read = || rest.handle().first_of_range(&caller, request.clone());
    let read = rest
        .call()
        .read_with_memory(read, |read| keys_bytes(&read.kvs))
        .await
        .map_err(|error| page.problem(error))?;
    let revision = page
        .from
        .as_ref()
        .map_or(read.revision, |cursor| cursor.revision);
    let last = read
        .kvs
        .last()
        .filter(|_| read.more)
        .map(|kv| kv.key.clone());
    let next_page_token = last.map(|last| {
        PageToken {
            revision,
            prefix: prefix.clone(),
            after: last,
        }
        .encode()
    });
    let sessions = read
        .kvs
        .iter()
        .filter_map(|kv| session_of(&rest, &namespace, kv, revision));
    let items: Vec<Session> = sessions.filter(|session| filter.lets(session)).collect();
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

/// Looks up sessions by ID, including how long each has left.
async fn show_some(
    rest: &Rest,
    caller: &Identity,
    namespace: &Namespace,
    ids: &str,
) -> Result<Response, Problem> {
    let ids: Vec<SessionId> = ids
        .split(',')
        .take(IDS_MAX + 1)
        .map(SessionId::parse)
        .collect::<Result<_, _>>()?;
    if ids.len() > IDS_MAX {
        return Err(Problem::invalid(format!(
            "`ids` can contain at most {IDS_MAX} session IDs"
        )));
    }
    let auth = rest.handle().auth();
    let records = KeyRange::prefix(namespace.session_records());
    auth.with_catch_up(caller, || auth.permit_read(caller, &records))
        .await
        .map_err(Problem::from_read_error)?;
    // Catch up with the leader first. A lagging member could leave out a live session, and the
    // client would think it was gone.
    rest.handle()
        .confirm_reads()
        .await
        .map_err(Problem::from_read_error)?;
    let leases: Vec<LeaseId> = ids.iter().map(|id| id.lease()).collect();
    let lifetimes = lifetimes(&rest.coordinator, caller, &leases).await;
    // Roles may have changed while we were waiting for the leader, so check the permission again.
    auth.permit_read(caller, &records)
        .map_err(Problem::from_read_error)?;
    let revision = rest.handle().revision();
    let mut items = Vec::new();
    for (at, id) in ids.into_iter().enumerate() {
        let lifetime = lifetimes
            .as_ref()
            .map(|lifetimes| lifetimes.get(at).copied().flatten());
        // If the leader didn't answer, we consider the session alive as long as its lease exists on
        // this member.
        let ttl = rest.handle().leases().ttl_for(caller, id.lease());
        let Some(ttl) = ttl.filter(|_| lifetime != Some(None) && is_of(rest, namespace, id)) else {
            continue;
        };
        let record = rest
            .coordinator
            .at(caller, revision)
            .key(namespace.session_record(id))
            .await
            .map_err(Problem::from_read_error)?;
        let record = record
            .filter(|kv| kv.lease == id.lease())
            .map(|kv| SessionRecord::from_kv(&kv));
        let session = describe_session(
            rest,
            namespace,
            id,
            record.unwrap_or_default(),
            Some(ttl),
            revision,
        );
        items.push(Session {
            expires_in: lifetime.flatten().map(remaining),
            ..session
        });
    }
    let listing = Listing {
        items,
        next_page_token: None,
        revision: revision.get(),
    };
    Ok(reply(StatusCode::OK, revision, [], &listing))
}

/// Returns whether the lease has any key in the namespace, such as a session record.
fn is_of(rest: &Rest, namespace: &Namespace, id: SessionId) -> bool {
    let prefix = namespace.keys();
    rest.handle().leases().has_key_below(id.lease(), &prefix)
}

struct Filter {
    name: Option<String>,
    /// A label to match, as either `label` or `label=value`.
    label: Option<String>,
}

impl Filter {
    fn lets(&self, session: &Session) -> bool {
        let has = |wanted: &String| match wanted.split_once('=') {
            Some((label, value)) => session.labels.get(label).is_some_and(|own| own == value),
            None => session.labels.contains_key(wanted),
        };
        self.name
            .as_ref()
            .is_none_or(|name| session.name.as_ref() == Some(name))
            && self.label.as_ref().is_none_or(has)
    }
}

/// Describes the session stored in `kv`, or returns `None` if the key isn't a session record.
pub(crate) fn session_of(
    rest: &Rest,
    namespace: &Namespace,
    kv: &KeyValue,
    revision: Revision,
) -> Option<Session> {
    let prefix = namespace.session_records();
    let id = std::str::from_utf8(kv.key.strip_prefix(prefix.as_ref())?).ok()?;
    let id = SessionId::parse(id)
        .ok()
        .filter(|id| id.lease() == kv.lease)?;
    Some(describe_session(
        rest,
        namespace,
        id,
        SessionRecord::from_kv(kv),
        rest.handle().leases().ttl_of_key(kv),
        revision,
    ))
}
