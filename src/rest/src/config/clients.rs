//! Clients of a configuration: which release each has applied, and which clients are behind.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use configuration::report::{ClientFailure, Report, Status};
use configuration::set::ConfigSet;
use coordination::config::{clients, secrets};
use coordination::{bytes_of, config};
use model::{RangeRequest, Revision};
use recipes::config::{AckOutcome, part};
use recipes::names::{SessionId, escape_in_path};
use serde::{Deserialize, Serialize};
use server::{Encoded, read_range};
use utoipa::{IntoParams, ToSchema};

use crate::config::item::permit_secrets;
use crate::config::set::{ClientPath, SetParams, SetPath, set_url};
use crate::lists::Listing;
use crate::problem::{Kind, Problem};
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageSize, PageToken};
use crate::request::query::{Positive, Query};
use crate::request::reply::reply;
use crate::request::timestamp::Timestamp;
use crate::session::new_session::open_session;
use crate::state::Rest;

/// Longest text of an error in bytes.
const ERROR_BYTES_MAX: usize = 4096;

/// A client's report about a release.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"session": "694d805f7877a227", "version": 1, "status": "applied"}))]
pub(crate) struct AckRequest {
    /// The client's session. When it ends, the list drops the client.
    pub(crate) session: String,
    /// The release.
    pub(crate) version: u64,
    /// Result of the release at the client.
    pub(crate) status: Status,
    /// Error message of the client, if the release failed. At most 4096 bytes. All readers of the
    /// configuration see it, so the member replaces literal quotes of the release's secrets.
    pub(crate) error: Option<String>,
    /// Whether the client repeats a health check during a rollout. A stage then waits 11 seconds
    /// longer after its bake, so that a check that has begun to fail can be reported.
    pub(crate) has_health_check: Option<bool>,
}

/// The last report of a client.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct ClientDocument {
    /// Its name.
    pub(crate) name: String,
    /// Its path.
    pub(crate) resource: String,
    /// Its session.
    pub(crate) session: String,
    /// The release.
    pub(crate) version: u64,
    /// Result of the release at the client.
    pub(crate) status: Status,
    /// Error message of the client, if the release failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
    /// The last release that the client could not apply. It stays until the client has applied that
    /// release or a newer one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) last_failure: Option<ClientFailure>,
    /// Time of the session's first such report, by the clock of the member that stored it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<Timestamp>,
    /// In a list: the release that the client should run now. Absent if it runs that one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expected: Option<u64>,
    /// Revision of the report.
    pub(crate) mod_revision: i64,
}

/// Clients whose sessions are open.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ClientList {
    /// Number of reports by release and status, over all clients.
    #[schema(value_type = BTreeMap<String, BTreeMap<Status, usize>>)]
    pub(crate) counts: BTreeMap<u64, BTreeMap<Status, usize>>,
    /// Number of clients that do not run the release that they should, over all clients.
    pub(crate) behind: usize,
    /// Clients that match the filters, by name.
    #[serde(flatten)]
    pub(crate) page: Listing<ClientDocument>,
}

/// Report on a release. A client says whether it has applied the release. Rollouts proceed or stop
/// by these reports. Repeating it is safe, and counts once.
///
/// Report `applying` before you use a release with `in_rollout`, because a rollout counts a crash
/// only then. A report that a later one has overtaken changes nothing, and the response has the
/// stored one: `applying` after a result, or a report on a release that the client no longer gets
/// after one on the release that it does.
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
            description = "The client: a name that stays the same when it is restarted",
            example = "web-1"
        ),
    ),
    request_body = AckRequest,
    responses(
        (
            status = 201,
            description = "Stored; it is the client's first report in an open session",
            body = ClientDocument
        ),
        (status = 200, description = "Stored", body = ClientDocument),
        (
            status = 404,
            description = "`session-not-found`, or `config-not-found`: there is no such release"
        ),
        (
            status = 409,
            description = "`client-conflict`: another open session reports under this name"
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
    if request
        .error
        .as_ref()
        .is_some_and(|error| error.len() > ERROR_BYTES_MAX)
    {
        return Err(Problem::invalid(format!(
            "error has at most {ERROR_BYTES_MAX} bytes"
        )));
    }
    open_session(&rest, &set.namespace, session).await?;
    let version = request.version;
    let error = match request.error {
        // On the heap, because most reports have no error.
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
    let (revision, outcome, report) = clients::acknowledge(
        &rest.coordinator,
        &caller,
        &set,
        &client,
        session.lease(),
        report,
    )
    .await?;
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
            let document = ClientDocument::new(&set, client, report, session, recorded_at);
            Ok(reply(status, revision, [], &document))
        }
        AckOutcome::SessionExpired => Err(Problem::new(
            Kind::SessionNotFound,
            "there is no such session",
        )),
        AckOutcome::NoSuchRelease => Err(Problem::new(
            Kind::ConfigNotFound,
            format!("there is no release {version}"),
        )
        .seen_at(revision)),
        AckOutcome::Conflict { lease } => {
            let other = SessionId::from_lease(lease);
            let detail =
                format!("session {other} reports as {client}; give each process a name of its own");
            Err(Problem::new(Kind::ClientConflict, detail).seen_at(revision))
        }
    }
}

/// Hides the secrets of release `version` in the error message of a client.
async fn without_secrets(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    version: u64,
    error: String,
) -> Result<String, Problem> {
    match permit_secrets(rest, caller, set).await {
        Ok(()) => {}
        // A caller that may not read secrets has received none that it could quote. Its text must
        // stay as it is, because a redaction would tell it that it has guessed a secret.
        Err(problem) if problem.lacks_permission() => return Ok(error),
        Err(problem) => return Err(problem),
    }
    let vault = &rest.config_settings.vault;
    let mut error =
        secrets::redacted(&rest.coordinator, caller, set, vault, version, &error).await?;
    error.truncate(error.floor_char_boundary(ERROR_BYTES_MAX));
    Ok(error)
}

impl ClientDocument {
    fn new(
        set: &ConfigSet,
        name: String,
        report: Report,
        session: SessionId,
        mod_revision: Revision,
    ) -> Self {
        Self {
            resource: format!("{}/clients/{}", set_url(set), escape_in_path(&name)),
            name,
            session: session.to_string(),
            version: report.version,
            status: report.status,
            error: report.error,
            last_failure: report.last_failure,
            since: Timestamp::from_ms(report.at_ms),
            expected: None,
            mod_revision: mod_revision.get(),
        }
    }
}

/// Filters of the list.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Filter {
    /// `true`: only clients that do not run the release that they should; `false`: only the others
    behind: Option<bool>,
    /// Only clients whose last report is about this release
    #[param(value_type = Option<i64>)]
    version: Option<Positive>,
    /// Only clients whose last report is about another release
    #[param(value_type = Option<i64>)]
    version_not: Option<Positive>,
    /// `applying`, `applied`, `failed` or `rejected`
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

/// List the clients of a configuration. The response has the connected clients with their last
/// reports. It also counts the clients of each release.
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
        description = "Counts of all clients, and a page of those that match",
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
    let read = RangeRequest::new(set.folder(part::CLIENTS)).at(page.revision());
    let read = read_range(rest.handle(), &caller, read, Encoded::Once)
        .await
        .map_err(|error| page.problem(error))?;
    let revision = page
        .from
        .as_ref()
        .map_or(read.revision, |cursor| cursor.revision);
    let (_, pointers) = config::pointers(&rest.coordinator, &caller, &set, revision).await?;
    let now = read.revision;
    let bytes = bytes_of(&read.kvs) + pointers.memory();
    let response = || {
        let mut counts = BTreeMap::<u64, BTreeMap<Status, usize>>::new();
        let mut behind = 0;
        let mut matching = Vec::new();
        let limit = usize::try_from(page.limit).unwrap_or(usize::MAX);
        let mut size = PageSize::default();
        let mut is_last = true;
        for (name, report, kv) in clients::reports(&set, read.kvs)? {
            let of_release = counts.entry(report.version).or_default();
            *of_release.entry(report.status).or_default() += 1;
            let session = SessionId::from_lease(kv.lease);
            let expected = pointers.missing_release(&name, &report);
            let mut client = ClientDocument::new(&set, name, report, session, kv.mod_revision);
            client.expected = expected;
            behind += usize::from(client.expected.is_some());
            let is_new = page
                .from
                .as_ref()
                .is_none_or(|cursor| client.name.as_bytes() > &*cursor.after);
            if is_new && filter.matches(&client) {
                is_last = matching.len() < limit && !size.is_full();
                if is_last {
                    matching.push(size.count(client));
                }
            }
        }
        let last = matching
            .last()
            .filter(|_| !is_last)
            .map(|client| client.name.clone().into());
        let next_page_token = last.map(|after| {
            PageToken {
                revision,
                prefix: folder,
                after,
            }
            .encode()
        });
        let page = Listing {
            items: matching,
            next_page_token,
            revision: revision.get(),
        };
        let list = ClientList {
            counts,
            behind,
            page,
        };
        Ok(reply(StatusCode::OK, now, [], &list))
    };
    rest.coordinator.render(&caller, bytes, response).await
}
