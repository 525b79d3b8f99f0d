//! Clients of a configuration: which release each has applied, and which clients are behind.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use configuration::rollout::{Client, check_labels};
use configuration::set::{ConfigSet, check_name, parse_version};
use model::{KeyRange, KeyValue, RangeRequest};
use recipes::config::{AckOutcome, AckStatus, Acknowledge, LIVE, Rollout, number};
use recipes::names::SessionId;
use recipes::{RecordBound, json_memory};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::config::draft::{named, read_together};
use crate::config::layers::parse_labels;
use crate::config::set::{ClientPath, SetParams, SetPath, set_url};
use crate::lists::Listing;
use crate::problem::{Kind, Problem};
use crate::rendering::bytes_of;
use crate::request::body::Json;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageSize, PageToken};
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::timestamp::Timestamp;
use crate::request::url::escape_in_path;
use crate::session::new_session::open_session;
use crate::state::Rest;

/// Longest text of an error in bytes.
const ERROR_BYTES_MAX: usize = 4096;

/// Bound of a stored report. The largest one has 64 labels and two errors.
const REPORT_BOUND: RecordBound = RecordBound {
    bytes: 128 * 1024,
    values: 128,
};

/// Memory in bytes that the reports of all clients may need when a rollout is planned.
const REPORTS_BYTES_MAX: usize = 256 * 1024 * 1024;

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
    /// Error message of the client, if the release failed. At most 4096 bytes.
    pub(crate) error: Option<String>,
    /// The client's labels.
    #[serde(default)]
    pub(crate) labels: BTreeMap<String, String>,
}

/// Result of a release at a client.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Status {
    /// The client runs with the release.
    #[default]
    Applied,
    /// The client could not apply the release.
    Failed,
    /// The client refused the release.
    Rejected,
}

/// A release that a client could not apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ClientFailure {
    /// The release.
    pub(crate) version: u64,
    /// Error message of the client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

/// The stored report. It keeps the time of the first one, so a repetition changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredReport {
    version: u64,
    status: Status,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_failure: Option<ClientFailure>,
    at_ms: u64,
}

/// The last report of a client.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "name": "web-1",
    "resource": "/v1/configs/shop/prod/clients/web-1",
    "session": "694d805f7877a227",
    "version": 42,
    "status": "applied",
    "labels": {"zone": "a"},
    "since": "2026-12-22T09:30:00.000Z",
    "mod_revision": 18423
}))]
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
    /// Its labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) labels: BTreeMap<String, String>,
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
#[schema(example = json!({
    "counts": {"42": {"applied": 9, "failed": 1}, "41": {"applied": 2}}, "behind": 3,
    "items": [{
        "name": "web-7",
        "resource": "/v1/configs/shop/prod/clients/web-7",
        "session": "694d805f7877a227",
        "version": 42,
        "status": "failed",
        "error": "pool.size: out of memory",
        "last_failure": {"version": 42, "error": "pool.size: out of memory"},
        "since": "2026-12-22T09:30:00.000Z",
        "expected": 42,
        "mod_revision": 18423
    }],
    "revision": 18430
}))]
pub(crate) struct ClientList {
    /// Number of reports by release and status, over all clients.
    pub(crate) counts: BTreeMap<u64, BTreeMap<Status, usize>>,
    /// Number of clients that do not run the release that they should, over all clients.
    pub(crate) behind: usize,
    /// Clients that match the filters, by name.
    #[serde(flatten)]
    pub(crate) page: Listing<ClientDocument>,
}

impl From<Status> for AckStatus {
    fn from(status: Status) -> Self {
        match status {
            Status::Applied => Self::Applied,
            Status::Failed => Self::Failed,
            Status::Rejected => Self::Rejected,
        }
    }
}

/// Reports whether a client has applied a release. Rollouts proceed or stop by these reports.
/// Repeating it is safe, and counts once.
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
    query: Query,
    Json(request): Json<AckRequest>,
) -> Result<Response, Problem> {
    query.finish()?;
    let session = SessionId::parse(&request.session)?;
    check_labels(&request.labels)?;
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
    let AckRequest {
        version,
        status,
        error,
        labels,
        ..
    } = request;
    let last_failure = (status != Status::Applied).then(|| ClientFailure {
        version,
        error: error.clone(),
    });
    let report = StoredReport {
        version,
        status,
        error,
        labels,
        last_failure,
        at_ms: rest.handle.wall_clock_ms(),
    };
    let report = report.after_last(&rest, &caller, &set, &client).await?;
    let value =
        Bytes::from(serde_json::to_vec(&report).expect("texts and numbers are always JSON"));
    let prefix = set.prefix();
    let name = client.clone().into();
    let ack = Acknowledge {
        set: prefix,
        client: name,
        lease: session.lease(),
        version,
        status: status.into(),
        value,
    };
    let (revision, outcome) = rest
        .handle
        .run(caller.identity(), ack)
        .await
        .map_err(Problem::of_write)?;
    match outcome {
        AckOutcome::Recorded {
            revision: recorded_at,
            is_new,
        } => {
            let status = if is_new {
                StatusCode::CREATED
            } else {
                StatusCode::OK
            };
            let document = report.document(&set, client, session.to_string(), recorded_at.get());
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
            let other = SessionId::of(lease);
            let detail =
                format!("session {other} reports as {client}; give each process a name of its own");
            Err(Problem::new(Kind::ClientConflict, detail).seen_at(revision))
        }
    }
}

impl StoredReport {
    /// Takes over the failure of the client's last report, unless this one ends it, and its time,
    /// if the two are otherwise equal.
    async fn after_last(
        mut self,
        rest: &Rest,
        caller: &Caller,
        set: &ConfigSet,
        client: &str,
    ) -> Result<Self, Problem> {
        let key = KeyRange::Single(set.key(&format!("clients/{client}")));
        let read = rest
            .handle
            .range(caller, RangeRequest::new(key))
            .await
            .map_err(Problem::of_read)?;
        let before = read
            .kvs
            .first()
            .and_then(|kv| REPORT_BOUND.read::<Self>(&kv.value));
        let Some(before) = before else {
            return Ok(self);
        };
        if self.status == Status::Applied {
            self.last_failure = before
                .last_failure
                .clone()
                .filter(|failure| failure.version > self.version);
        }
        let is_same = Self {
            at_ms: before.at_ms,
            ..self.clone()
        } == before;
        Ok(if is_same { before } else { self })
    }

    fn document(
        self,
        set: &ConfigSet,
        name: String,
        session: String,
        mod_revision: i64,
    ) -> ClientDocument {
        let Self {
            version,
            status,
            error,
            labels,
            last_failure,
            at_ms,
        } = self;
        let resource = format!("{}/clients/{}", set_url(set), escape_in_path(&name));
        let since = Timestamp::of_ms(at_ms);
        ClientDocument {
            name,
            resource,
            session,
            version,
            status,
            error,
            labels,
            last_failure,
            since,
            expected: None,
            mod_revision,
        }
    }
}

/// Calls `inspect` with the clients whose sessions are open, as they named themselves in their last
/// reports.
pub(crate) async fn with_live_clients<T>(
    rest: &Rest,
    caller: &Caller,
    set: &ConfigSet,
    inspect: impl FnOnce(&[Client]) -> T,
) -> Result<T, Problem> {
    let read = rest
        .handle
        .range(caller, RangeRequest::new(set.folder("clients/")))
        .await
        .map_err(Problem::of_read)?;
    let client = |(name, kv): (String, KeyValue)| {
        let report = REPORT_BOUND.read::<StoredReport>(&kv.value)?;
        Some(Client {
            name,
            labels: report.labels,
        })
    };
    let bytes = bytes_of(&read.kvs);
    let inspect = || {
        if read
            .kvs
            .iter()
            .map(|kv| json_memory(&kv.value))
            .sum::<usize>()
            > REPORTS_BYTES_MAX
        {
            let detail = "the reports of the clients are too large to plan a rollout; divide the \
                configuration";
            return Err(Problem::new(Kind::ConfigTooLarge, detail));
        }
        let clients: Vec<Client> = named(set, "clients/", read.kvs)?
            .into_iter()
            .filter_map(client)
            .collect();
        Ok(inspect(&clients))
    };
    rest.render(caller, bytes, inspect).await
}

/// Filters of the list.
struct Filter {
    version: Option<u64>,
    version_not: Option<u64>,
    behind: Option<bool>,
    status: Option<Status>,
    labels: BTreeMap<String, String>,
}

impl Filter {
    fn of(query: &mut Query) -> Result<Self, Problem> {
        let statuses = [
            ("applied", Status::Applied),
            ("failed", Status::Failed),
            ("rejected", Status::Rejected),
        ];
        let mut version = |name| {
            query
                .text(name)?
                .map(|text| parse_version(&text).map_err(Problem::from))
                .transpose()
        };
        let (version, version_not) = (version("version")?, version("version_not")?);
        let labels = query
            .text("labels")?
            .map(|text| parse_labels(&text))
            .transpose()?
            .unwrap_or_default();
        let behind = query.choice("behind", &[("true", true), ("false", false)])?;
        Ok(Self {
            version,
            version_not,
            behind,
            status: query.choice("status", &statuses)?,
            labels,
        })
    }

    fn matches(&self, client: &ClientDocument) -> bool {
        self.version.is_none_or(|version| client.version == version)
            && self
                .version_not
                .is_none_or(|version| client.version != version)
            && self
                .behind
                .is_none_or(|behind| client.expected.is_some() == behind)
            && self.status.is_none_or(|status| client.status == status)
            && self
                .labels
                .iter()
                .all(|(name, value)| client.labels.get(name) == Some(value))
    }
}

/// Lists the clients whose sessions are open with their last reports, and counts the clients of
/// each release.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/clients",
    operation_id = "listConfigClients",
    tag = "configuration",
    params(
        SetParams,
        (
            "behind" = Option<bool>,
            Query,
            description = "`true`: only clients that do not run the release that they should; \
                `false`: only the others"
        ),
        (
            "label" = Option<String>,
            Query,
            description = "The label that clients follow; `live` is the default"
        ),
        (
            "version" = Option<i64>,
            Query,
            description = "Only clients whose last report is about this release"
        ),
        (
            "version_not" = Option<i64>,
            Query,
            description = "Only clients whose last report is about another release"
        ),
        ("status" = Option<String>, Query, description = "`applied`, `failed` or `rejected`"),
        (
            "labels" = Option<String>,
            Query,
            description = "Only clients with these labels: `zone:a,tier:web`"
        ),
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
    mut query: Query,
) -> Result<Response, Problem> {
    let folder = set.key("clients/");
    let page = Page::of(&mut query, &folder)?;
    let filter = Filter::of(&mut query)?;
    let label = query.text("label")?.unwrap_or_else(|| LIVE.to_owned());
    check_name("a label", &label)?;
    query.finish()?;
    let read = RangeRequest::new(set.folder("clients/")).at(page.revision());
    let read = rest
        .handle
        .range(&caller, read)
        .await
        .map_err(|error| page.problem(error))?;
    let revision = page
        .from
        .as_ref()
        .map_or(read.revision, |cursor| cursor.revision);
    let keys =
        [format!("labels/{label}").as_str(), "rollout"].map(|part| KeyRange::Single(set.key(part)));
    let (_, [labelled, rollout]) = read_together(&rest, &caller, keys, revision).await?;
    let now = read.revision;
    let bytes = bytes_of(read.kvs.iter().chain(&rollout));
    let response = || {
        let labelled = labelled.first().and_then(|kv| number(&kv.value));
        let rollout = rollout
            .first()
            .and_then(|kv| Rollout::parse(&kv.value))
            .filter(|rollout| rollout.label == label);
        let mut counts = BTreeMap::<u64, BTreeMap<Status, usize>>::new();
        let mut behind = 0;
        let mut matching = Vec::new();
        let limit = usize::try_from(page.limit).unwrap_or(usize::MAX);
        let mut size = PageSize::default();
        let mut is_last = true;
        for (name, kv) in named(&set, "clients/", read.kvs)? {
            // Ignores values that another program wrote to these keys.
            let Some(report) = REPORT_BOUND.read::<StoredReport>(&kv.value) else {
                continue;
            };
            *counts
                .entry(report.version)
                .or_default()
                .entry(report.status)
                .or_default() += 1;
            let client = Client {
                name: name.clone(),
                labels: report.labels.clone(),
            };
            let rolling = rollout
                .as_ref()
                .filter(|rollout| client.is_selected(&set, rollout.steps_begun()));
            let runs = Some(report.version).filter(|_| report.status == Status::Applied);
            let expected = rolling
                .map(|rollout| rollout.version)
                .or(labelled)
                .filter(|expected| runs != Some(*expected));
            behind += usize::from(expected.is_some());
            let document = report.document(
                &set,
                name,
                SessionId::of(kv.lease).to_string(),
                kv.mod_revision.get(),
            );
            let client = ClientDocument {
                expected,
                ..document
            };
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
        Ok(reply(
            StatusCode::OK,
            now,
            [],
            &ClientList {
                counts,
                behind,
                page,
            },
        ))
    };
    rest.render(&caller, bytes, response).await
}
