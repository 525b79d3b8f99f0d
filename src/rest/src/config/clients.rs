//! Tracks which release each client of a configuration has applied, and which clients are behind.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use configuration::report::{Report, Status};
use configuration::selection::Pointers;
use configuration::set::ConfigSet;
use coordination::config::{clients, secrets};
use coordination::{bytes_of, config};
use model::{ClusterVersion, Identity, KeyValue, Revision};
use node::{Entry, Folder, FolderRequest, Totals};
use recipes::config::{AckOutcome, part};
use recipes::names::{SessionId, escape_in_path};
use rest_model::{ClientDocument, Listing, Timestamp};
use serde::{Deserialize, Serialize};
use server::TokenGrant;
use utoipa::{IntoParams, ToSchema};

use crate::config::item::permit_secrets;
use crate::config::set::{ClientPath, SetParams, SetPath, set_url};
use crate::kv::list::bytes_of_entries;
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageSize, PageToken};
use crate::request::query::{Positive, Query};
use crate::request::reply::reply;
use crate::session::new_session::open_session;
use crate::state::Rest;

/// The maximum length of a client's error message, in bytes.
const ERROR_BYTES_MAX: usize = 4096;

/// The maximum number of reports that we read and parse in one step.
const REPORTS_AT_ONCE: usize = 2000;

/// The approximate memory used by the counts for one release, in bytes.
const RELEASE_COUNTS_BYTES: usize = 256;

/// A client's report on whether it applied a release.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"session": "694d805f7877a227", "version": 1, "status": "applied"}))]
pub(crate) struct AckRequest {
    /// The client's session ID. The client is removed from the list when this session closes or
    /// expires.
    pub(crate) session: String,
    /// The version of the release being reported on.
    pub(crate) version: u64,
    /// The client's status for this release.
    pub(crate) status: Status,
    /// An error message explaining why the release failed, up to 4096 bytes. Anyone who can read
    /// the configuration can see this message, so Quorate redacts any of the release's secrets that
    /// appear in it verbatim.
    pub(crate) error: Option<String>,
    /// Whether the client runs a periodic health check during rollouts. If so, each stage waits an
    /// extra 11 seconds after its bake time so that the client can report any last-minute failure.
    pub(crate) has_health_check: Option<bool>,
}

/// A configuration's connected clients, meaning those with an open session.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ClientList {
    /// The number of clients, grouped by release version and then by status. Filters don't affect
    /// these counts.
    #[schema(value_type = BTreeMap<String, BTreeMap<Status, usize>>)]
    pub(crate) counts: BTreeMap<u64, BTreeMap<Status, usize>>,
    /// The number of clients that aren't running their expected release. Filters don't affect this
    /// count.
    pub(crate) behind: usize,
    /// The clients that match the filters, sorted by name.
    #[serde(flatten)]
    pub(crate) page: Listing<ClientDocument>,
}

/// Report a client's release status. Records whether a client has applied a release. Rollouts use
/// these reports to decide whether to continue or roll back. Duplicate reports are only counted
/// once.
///
/// If your access token only has the `config:read` scope, the request succeeds, but Quorate stores
/// nothing except your name, which rollouts list in `uncounted_clients`.
///
/// If a release has `in_rollout` set, report `applying` before you start using it. Otherwise, the
/// rollout won't count a crash as a failure.
///
/// If a report arrives out of order, Quorate ignores it and returns the stored report instead. This
/// happens when you report `applying` after already reporting a result, or when you report on a
/// release that the client no longer receives after reporting on its current one.
#[utoipa::path(
    put,
    path = "/configs/{app}/{env}/clients/{client}",
    operation_id = "acknowledgeConfig",
    tag = "configuration",
    params(
        SetParams,
        (
            "client" = String,
            Path,
            description = "The client name. Choose one that stays the same across restarts",
            example = "web-1"
        ),
    ),
    request_body = AckRequest,
    responses(
        (
            status = 201,
            description = "The report was recorded, and it's the client's first in this session",
            body = ClientDocument
        ),
        (status = 200, description = "The report was recorded", body = ClientDocument),
        (
            status = 404,
            description = "`session-not-found`, or `config-not-found` if the release doesn't exist"
        ),
        (
            status = 409,
            description = "`client-conflict`: another open session is already using this client \
                 name"
        ),
    )
)]
pub(crate) async fn acknowledge(
    State(rest): State<Rest>,
    caller: Caller,
    ClientPath { set, client }: ClientPath,
    Query(()): Query<()>,
    Json(request): Json<AckRequest>,
) -> Result<Response, Problem> {
    let session = SessionId::parse(&request.session)?;
    if request.error.as_ref().map_or(0, String::len) > ERROR_BYTES_MAX {
        return Err(Problem::invalid(format!(
            "`error` must be at most {ERROR_BYTES_MAX} bytes"
        )));
    }
    open_session(&rest, &set.namespace, session).await?;
    let version = request.version;
    let error = match request.error {
        // We box this future because most reports don't include an error.
        Some(error) => Some(Box::pin(without_secrets(&rest, &caller, &set, version, error)).await?),
        None => None,
    };
    let report = Report {
        version,
        status: request.status,
        error,
        has_health_check: request.has_health_check.unwrap_or(false),
        last_failure: None,
        at_ms: rest.handle().wall_clock_ms(),
    };
    let uncounted = rest
        .call()
        .token_grant()
        .is_some_and(|grant| is_uncounted(&rest, grant, &set));
    let (coordinator, lease) = (&rest.coordinator, session.lease());
    let (revision, outcome, report) = if uncounted {
        clients::acknowledge_uncounted(coordinator, &caller, &set, &client, lease, report).await?
    } else {
        clients::acknowledge(coordinator, &caller, &set, &client, lease, report).await?
    };
    match outcome {
        AckOutcome::Recorded {
            revision: recorded_at,
            is_new,
            ..
        } => {
            let status = if is_new {
                StatusCode::CREATED
            } else {
                StatusCode::OK
            };
            let mut document = describe(&set, client, report, session, recorded_at);
            document.uncounted = uncounted;
            Ok(reply(status, revision, [], &document))
        }
        AckOutcome::SessionExpired => Err(Problem::new(
            Kind::SessionNotFound,
            format!("session {session} not found"),
        )),
        AckOutcome::NoSuchRelease => Err(Problem::new(
            Kind::ConfigNotFound,
            format!("release {version} not found"),
        )
        .seen_at(revision)),
        AckOutcome::Conflict { lease } => {
            let other = SessionId::from_lease(lease);
            let detail = format!(
                "client name {client} is already in use by session {other}; give each \
                     process a unique name"
            );
            Err(Problem::new(Kind::ClientConflict, detail).seen_at(revision))
        }
    }
}

/// Returns whether rollouts must ignore the reports that are sent with this access token. We don't
/// reject them, because every SDK subscriber reports and would keep logging the error.
fn is_uncounted(rest: &Rest, token_grant: &TokenGrant, set: &ConfigSet) -> bool {
    let handle = rest.handle();
    !token_grant.can_report(&set.prefix())
        && handle.auth().is_enabled()
        && handle.cluster().cluster_version() >= ClusterVersion::V2
}

/// Redacts the secrets in release `version` from a client's error message.
async fn without_secrets(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    version: u64,
    error: String,
) -> Result<String, Problem> {
    match permit_secrets(rest, caller, set).await {
        Ok(()) => {}
        // If the caller isn't allowed to read secrets, it never received any, so its message can't
        // be quoting one. We must leave the message unchanged, because a redaction would confirm
        // that the caller had guessed a secret.
        Err(problem) if problem.lacks_permission() => return Ok(error),
        Err(problem) => return Err(problem),
    }
    let vault = &rest.config_settings.vault;
    let mut error =
        secrets::redacted(&rest.coordinator, caller, set, vault, version, &error).await?;
    error.truncate(error.floor_char_boundary(ERROR_BYTES_MAX));
    Ok(error)
}

fn describe(
    set: &ConfigSet,
    name: String,
    report: Report,
    session: SessionId,
    mod_revision: Revision,
) -> ClientDocument {
    ClientDocument {
        resource: format!("{}/clients/{}", set_url(set), escape_in_path(&name)),
        name,
        session: session.to_string(),
        version: report.version,
        status: report.status.into(),
        error: report.error,
        last_failure: report.last_failure,
        since: Timestamp::from_ms(report.at_ms),
        expected: None,
        uncounted: false,
        mod_revision: mod_revision.get(),
    }
}

/// Query parameters for filtering the client list.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Filter {
    /// Set to `true` to return only clients that aren't running their expected release, or `false`
    /// to return only those that are
    behind: Option<bool>,
    /// Only return clients whose latest report is for the release with this version
    #[param(value_type = Option<i64>)]
    version: Option<Positive>,
    /// Exclude clients whose latest report is for the release with this version
    #[param(value_type = Option<i64>)]
    version_not: Option<Positive>,
    /// Only return clients with this status: `applying`, `applied`, `failed`, or `rejected`
    #[param(value_type = Option<String>)]
    status: Option<Status>,
}

impl Filter {
    fn matches(&self, client: &ClientDocument) -> bool {
        self.version
            .is_none_or(|version| client.version == version.unsigned())
            && self
                .version_not
                .is_none_or(|version| client.version != version.unsigned())
            && self
                .behind
                .is_none_or(|behind| client.expected.is_some() == behind)
            && self.status.is_none_or(|status| client.status == status)
    }
}

/// List configuration clients. Returns the connected clients and their latest reports, along with
/// the number of clients on each release.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/clients",
    operation_id = "listConfigClients",
    tag = "configuration",
    params(
        SetParams,
        Filter,
        PageParams,
    ),
    responses((
        status = 200,
        description = "A page of matching clients, with counts that cover all clients",
        body = ClientList
    ))
)]
pub(crate) async fn list(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    Query((filter, page)): Query<(Filter, PageParams)>,
) -> Result<Response, Problem> {
    let folder = set.key(part::CLIENTS);
    let page = Page::new(page, &folder)?;
    let limit = usize::try_from(page.limit).unwrap_or(usize::MAX);
    let start = page
        .from
        .as_ref()
        .map(|cursor| Bytes::from([&folder[..], &cursor.after, b"\0"].concat()));
    let mut reports = Reports {
        rest: &rest,
        caller: &caller,
        set: &set,
        page: &page,
        next: Some(start.unwrap_or_default()),
        revision: page.revision(),
        has_read: false,
        limit: limit + 1,
    };
    let mut kvs = reports.next().await?;
    let revision = reports.revision;
    let (_, pointers) = config::pointers(&rest.coordinator, &caller, &set, revision).await?;
    let totals = reports.totals(&pointers).await?;
    let mut items = Vec::new();
    let mut size = PageSize::default();
    let mut has_more = false;
    let mut bytes = 0;
    while !kvs.is_empty() {
        let weight = bytes_of(&kvs) + pointers.memory();
        let add_matching = || {
            for (name, report, kv) in clients::reports(&set, kvs)? {
                let session = SessionId::from_lease(kv.lease);
                let expected = pointers.missing_release(&name, &report);
                let mut client = describe(&set, name, report, session, kv.mod_revision);
                client.expected = expected;
                if !filter.matches(&client) {
                    continue;
                }
                if items.len() == limit || size.is_full() {
                    return Ok(true);
                }
                bytes += bytes_of([&kv]);
                items.push(size.count(client));
            }
            Ok::<_, Problem>(false)
        };
        has_more = rest
            .coordinator
            .render(&caller, weight, add_matching)
            .await?;
        if has_more {
            break;
        }
        kvs = reports.next().await?;
    }
    let next_page_token = items.last().filter(|_| has_more).map(|client| {
        PageToken {
            revision,
            prefix: folder,
            after: client.name.clone().into(),
        }
        .encode()
    });
    let now = match page.from {
        Some(_) => rest.handle().revision(),
        None => revision,
    };
    let list = ClientList {
        counts: totals.counts.clone(),
        behind: totals.behind,
        page: Listing {
            items,
            next_page_token,
            revision: revision.get(),
        },
    };
    let response = move || reply(StatusCode::OK, now, [], &list);
    Ok(rest.coordinator.render(&caller, bytes, response).await)
}

/// The counts that appear on every page of a [`ClientList`].
#[derive(Default)]
struct ClientTotals {
    counts: BTreeMap<u64, BTreeMap<Status, usize>>,
    behind: usize,
}

/// Reads a configuration's reports in parts, in name order and at one revision.
struct Reports<'a> {
    rest: &'a Rest,
    caller: &'a Identity,
    set: &'a ConfigSet,
    page: &'a Page,
    /// Where the next part starts, or `None` after the last one.
    next: Option<Bytes>,
    /// The revision to read at, or zero until the first read.
    revision: Revision,
    /// Whether a read has already confirmed that this member is up to date.
    has_read: bool,
    /// The size of the next part. It grows because a filter may skip most of the reports.
    limit: usize,
}

impl Reports<'_> {
    /// Returns the next part, which is empty if there are no more reports.
    async fn next(&mut self) -> Result<Vec<KeyValue>, Problem> {
        let Some(from) = self.next.take() else {
            return Ok(Vec::new());
        };
        let request = FolderRequest {
            prefix: self.set.key(part::CLIENTS),
            from,
            revision: self.revision,
            limit: self.limit,
            serializable: self.has_read,
            ..FolderRequest::default()
        };
        let read = || self.rest.handle().folder(self.caller, request.clone());
        let bytes = |part: &Folder| bytes_of_entries(&part.entries);
        let part = self.rest.call().read_with_memory(read, bytes).await;
        let part = part.map_err(|error| self.page.problem(error))?;
        (self.next, self.revision, self.has_read) = (part.next, part.at, true);
        self.limit = REPORTS_AT_ONCE.min(2 * self.limit);
        Ok(part
            .entries
            .into_iter()
            .filter_map(Entry::into_key)
            .collect())
    }

    /// Returns the totals for all the reports. Call this after reading the first part.
    async fn totals(&self, pointers: &Pointers) -> Result<Arc<ClientTotals>, Problem> {
        let all = Self {
            next: Some(Bytes::new()),
            limit: REPORTS_AT_ONCE,
            ..*self
        };
        let range = self.set.folder(part::CLIENTS);
        let compute = all.count(pointers);
        let problem = |error| self.page.problem(error);
        let handle = self.rest.handle();
        let totals = handle.page_totals(self.caller, &range, self.revision, compute, problem);
        totals.await
    }

    async fn count(mut self, pointers: &Pointers) -> Result<Totals<ClientTotals>, Problem> {
        let mut totals = ClientTotals::default();
        let mut keys = 0;
        while self.next.is_some() {
            let kvs = self.next().await?;
            keys += kvs.len();
            let weight = bytes_of(&kvs) + pointers.memory();
            let add = || {
                for (name, report, _) in clients::reports(self.set, kvs)? {
                    let of_release = totals.counts.entry(report.version).or_default();
                    *of_release.entry(report.status).or_default() += 1;
                    totals.behind +=
                        usize::from(pointers.missing_release(&name, &report).is_some());
                }
                Ok::<_, Problem>(())
            };
            self.rest
                .coordinator
                .render(self.caller, weight, add)
                .await?;
        }
        Ok(Totals {
            keys,
            bytes: totals.counts.len() * RELEASE_COUNTS_BYTES,
            value: totals,
        })
    }
}
