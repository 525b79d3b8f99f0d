//! Serves clients their configuration as a single release with an ETag.
//!
//! A client can use the ETag to poll for changes, or to wait for one with a long poll.

use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use configuration::set::ConfigSet;
use coordination::config;
use coordination::config::{Lookup, ReleaseId};
use model::{Identity, KeyRange, RangeRequest, Revision};
use node::Consistency;
use recipes::config::part;
use rest_model::ConfigDocument;
use server::ResponsePermit;

use crate::config::document::document_json;
use crate::config::freshness::{ConsistencyParams, marked, require_current};
use crate::config::item::{SecretsParams, View, ViewParams};
use crate::config::selection::SelectionParams;
use crate::config::set::{SetParams, SetPath};
use crate::middleware::envelope::REVISION;
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::conditions::is_cached;
use crate::request::query::Query;
use crate::request::wait::WaitParams;
use crate::state::Rest;

/// The header that carries the release's version.
const CONFIG_VERSION: HeaderName = HeaderName::from_static("config-version");

/// The header that's set when the release is part of an active rollout.
const CONFIG_ROLLOUT: HeaderName = HeaderName::from_static("config-rollout");

/// Returns a release's ETag.
///
/// Version numbers can be reused after a restore or after the configuration is deleted, so the tag
/// also includes the cursor at which the release was published.
fn tag(rest: &Rest, id: ReleaseId) -> String {
    let made_at = rest.cursor(id.made_at.unwrap_or(Revision::ZERO));
    format!("\"{}.{made_at}\"", id.version.unwrap_or(0))
}

/// Get a configuration. Returns the current settings for an application in one environment. All of
/// the values come from a single release, which is an immutable, numbered snapshot of the
/// configuration.
///
/// To wait for a change, send `wait` with `If-None-Match`. The request returns 304 if nothing
/// changes in that time. If nothing has been published yet, `wait` on its own waits for the first
/// release and returns 404 if none arrives.
///
/// A member that has lost quorum serves the last release it knows about. It returns 503 instead if
/// it doesn't have a release, if `If-None-Match` specifies a different one, or if the request is
/// waiting for a change.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}",
    operation_id = "getEffectiveConfig",
    tag = "configuration",
    params(
        SetParams,
        SelectionParams, ViewParams, SecretsParams, WaitParams, ConsistencyParams,
        ("If-None-Match" = Option<String>, Header, description = "The ETag of the release you \
             already have. The request returns 304 if it's still current"),
    ),
    responses(
        (status = 200, description = "The configuration", body = ConfigDocument, headers(
            ("ETag" = String, description = "An identifier for the release, for use in \
                 `If-None-Match`"),
            ("Config-Version" = i64, description = "The release's version number"),
            ("Config-Rollout" = bool, description = "Set if the release is still being rolled out"),
            ("Quorate-Stale" = bool, description = "Set if the response may be out of date \
                 because a leader didn't confirm the read"),
        )),
        (status = 304, description = "The configuration hasn't changed"),
        (status = 404, description = "`config-not-found`: this configuration doesn't have a \
             release yet"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    Query((selection, view, secrets, wait, requested)): Query<(
        SelectionParams,
        ViewParams,
        SecretsParams,
        WaitParams,
        ConsistencyParams,
    )>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = (selection, secrets, wait, requested);
    read(rest, caller, set, view.view(), params, headers).await
}

/// Get configuration values. Returns just the values, as a plain JSON object with one property per
/// item.
///
/// Release selection, waiting, and behavior during a loss of quorum are the same as for
/// `getEffectiveConfig`.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}/values",
    operation_id = "getConfigValues",
    tag = "configuration",
    params(
        SetParams,
        SelectionParams, SecretsParams, WaitParams, ConsistencyParams,
        ("If-None-Match" = Option<String>, Header, description = "The ETag of the release you \
             already have. The request returns 304 if it's still current"),
    ),
    responses(
        (
            status = 200,
            description = "An object that maps item keys to values. Hidden secrets are left out",
            body = std::collections::BTreeMap<String, serde_json::Value>,
            headers(
                ("ETag" = String, description = "An identifier for the release, for use in \
                     `If-None-Match`"),
                ("Config-Version" = i64, description = "The release's version number"),
                ("Config-Rollout" = bool, description = "Set if the release is still being \
                     rolled out"),
                ("Quorate-Stale" = bool, description = "Set if the response may be out of date \
                     because a leader didn't confirm the read"),
            )
        ),
        (status = 304, description = "The configuration hasn't changed"),
        (status = 404, description = "`config-not-found`: this configuration doesn't have a \
             release yet"),
    )
)]
pub(crate) async fn values(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    Query(params): Query<(
        SelectionParams,
        SecretsParams,
        WaitParams,
        ConsistencyParams,
    )>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    read(rest, caller, set, View::Values, params, headers).await
}

async fn read(
    rest: Rest,
    caller: Caller,
    set: ConfigSet,
    view: View,
    (selection, secrets, wait, requested): (
        SelectionParams,
        SecretsParams,
        WaitParams,
        ConsistencyParams,
    ),
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let selection = selection.into_selection(set)?;
    let set = &selection.set;
    let reveals = secrets.reveals(&rest, &caller, set).await?;
    let wait = wait.duration(&rest)?;
    let coordinator = &rest.coordinator;
    let has_copy = headers.contains_key(IF_NONE_MATCH);
    // A member without quorum may serve its last release, but it can't see changes, so there's no
    // point in waiting on it. We fail a long poll in that case so that the client moves to another
    // member.
    let consistency = if has_copy && !wait.is_zero() {
        Consistency::Linearizable
    } else {
        Consistency::StaleAllowed
    };
    let mut found = config::lookup(coordinator, &caller, &selection, consistency).await?;
    requested.check(found.freshness)?;
    if !wait.is_zero() && (found.id.version.is_none() || is_cached(&headers, &tag(&rest, found.id)))
    {
        let changed = config::wait_for_change(coordinator, &caller, &selection, found, wait);
        let mut permission = rest.handle().auth().watch_permission(&caller);
        // We don't check for any particular permission while waiting, because the read that follows
        // does that. The future is boxed because most requests don't wait.
        let changed = permission.during(|_| Ok(()), Box::pin(changed));
        found = rest
            .unless_stopping(changed)
            .await?
            .map_err(Problem::from_read_error)??;
    }
    let Lookup {
        id,
        revision,
        freshness,
        ..
    } = found;
    let tag = tag(&rest, id);
    let mut response = if is_cached(&headers, &tag) {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        if has_copy {
            // The client has a different release, which might be newer than ours if we've lost
            // quorum. We can only replace the client's copy if our read is up to date.
            require_current(freshness)?;
        }
        let release = config::hold(coordinator, &caller, set, id).await?;
        if release.get().is_none() {
            return Err(missing(&rest, &caller, set, id.version)
                .await
                .seen_at(revision));
        }
        // A new release wakes the long polls of an entire fleet at once, and their responses may
        // not all fit in memory. Wait for memory instead of rejecting them.
        let memory = ResponsePermit::wait(rest.call().account().clone(), release.size()).await;
        let json =
            document_json(&rest, &caller, &selection, view, reveals, &release, found).await?;
        memory.attach();
        (
            [(CONTENT_TYPE, HeaderValue::from_static("application/json"))],
            json,
        )
            .into_response()
    };
    let caching = if reveals { "no-store" } else { "no-cache" };
    describe(response.headers_mut(), found, tag, caching);
    Ok(marked(freshness, response))
}

/// Sets the headers that identify the release.
fn describe(headers: &mut HeaderMap, found: Lookup, tag: String, caching: &'static str) {
    headers.insert(REVISION, found.revision.get().into());
    headers.insert(
        ETAG,
        HeaderValue::try_from(tag).expect("numbers are header values"),
    );
    headers.insert(CACHE_CONTROL, HeaderValue::from_static(caching));
    if let Some(version) = found.id.version {
        headers.insert(CONFIG_VERSION, version.into());
    }
    if found.is_rolling_out {
        headers.insert(CONFIG_ROLLOUT, HeaderValue::from_static("true"));
    }
}

/// Builds an error that explains why there's no configuration to return and what to do next.
async fn missing(rest: &Rest, caller: &Identity, set: &ConfigSet, version: Option<u64>) -> Problem {
    let name = format!("{}/{}", set.app, set.env);
    // The person who follows this advice often isn't the caller, and has credentials for a
    // different namespace. Every command and path therefore spells out the namespace, even if it's
    // the default.
    let namespace = set.namespace.as_str();
    let url = format!("/v1/ns/{namespace}/configs/{name}");
    // A caller that can read releases may not be allowed to read this key, in which case it just
    // gets a less detailed response.
    let latest = RangeRequest::new(KeyRange::Single(set.key(part::LATEST)));
    let has_releases = rest
        .handle()
        .range(caller, latest)
        .await
        .is_ok_and(|read| !read.kvs.is_empty());
    let detail = match version {
        Some(version) => {
            format!("release {version} of {name} not found in namespace {namespace}")
        }
        None if has_releases => {
            format!("{name} has no live release; check its rollout with GET {url}/rollout")
        }
        None => format!(
            "nothing has been published yet; publish a release with \"quorate config set {name} \
             KEY=VALUE --ns {namespace}\" or POST {url}/releases"
        ),
    };
    Problem::new(Kind::ConfigNotFound, detail)
}
