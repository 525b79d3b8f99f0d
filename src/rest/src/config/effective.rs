//! A configuration as its clients read it: one document of all layers, with an ETag. Clients can
//! poll with the tag, or wait for a change.

use std::fmt::Write as _;
use std::time::Duration;

use api::ResponsePermit;
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use configuration::layers::{Pointers, Selection};
use model::{Identity, KeyRange, RangeRequest, Revision};
use node::wait_for_clients;
use tokio::time::Instant;

use crate::config::changes::Changes;
use crate::config::document::{ConfigDocument, document_json};
use crate::config::draft_items::reveals_secrets;
use crate::config::feed::FeedEnd;
use crate::config::item::View;
use crate::config::layers::{read_pointers, selection_of};
use crate::config::releases::layered::{Effective, ReleaseId};
use crate::config::releases::read::identify_layers;
use crate::config::set::{SetParams, SetPath, set_url};
use crate::events::cursor::Cursor;
use crate::middleware::envelope::REVISION;
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::wait;
use crate::state::Rest;

/// Longest `If-None-Match` in bytes.
const TAGS_BYTES_MAX: usize = 4096;

/// The release of the set's own layer.
const CONFIG_VERSION: HeaderName = HeaderName::from_static("config-version");

/// The releases to which the pointers lead a client, and their ETag.
async fn identify(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
    versions: &[Option<u64>],
) -> Result<(Vec<ReleaseId>, String), Problem> {
    let ids = identify_layers(rest, caller, selection, versions).await?;
    let made_at = ids.iter().filter_map(|id| id.made_at).max();
    let made_at = rest.cursor(made_at.unwrap_or(Revision::ZERO));
    Ok((ids, tag(made_at, selection, versions)))
}

/// The ETag of a configuration whose newest release was made at `made_at`. After a restore, or the
/// deletion of a set, another release can get the same number.
fn tag(made_at: Cursor, selection: &Selection, versions: &[Option<u64>]) -> String {
    let mut tag = String::from("\"");
    for (set, version) in selection.layers.iter().zip(versions) {
        let separator = if tag.len() > 1 { "," } else { "" };
        // Writing to a string cannot fail.
        let _ = write!(tag, "{separator}{}:{}", set.env, version.unwrap_or(0));
    }
    format!("{tag}.{made_at}\"")
}

/// Whether `If-None-Match` names `tag`.
fn is_known(headers: &HeaderMap, tag: &str) -> Result<bool, Problem> {
    let Some(value) = headers.get(IF_NONE_MATCH) else {
        return Ok(false);
    };
    let text = value
        .to_str()
        .ok()
        .filter(|text| text.len() <= TAGS_BYTES_MAX);
    let text = text.ok_or_else(|| Problem::invalid("If-None-Match is not a list of ETags"))?;
    // A tag holds commas, so the list is not split at them.
    Ok(text.trim() == "*" || text.match_indices(tag).next().is_some())
}

/// Shows the configuration of an application in an environment: the items of all its layers in one
/// document.
///
/// With `wait` and `If-None-Match`, the request waits for a change, and the response is 304 if none
/// comes. Before the first release, `wait` alone waits for that release, and the response is 404 if
/// none comes.
#[utoipa::path(
    get,
    path = "/configs/{app}/{env}",
    operation_id = "getConfig",
    tag = "configuration",
    params(
        SetParams,
        (
            "label" = Option<String>,
            Query,
            description = "Shows the release of this label; `live` is the default"
        ),
        ("version" = Option<i64>, Query, description = "Shows this release, instead of a label's"),
        (
            "cluster" = Option<String>,
            Query,
            description = "Puts the environment `{env}.{cluster}` on top"
        ),
        (
            "layers" = Option<String>,
            Query,
            description = "Environments of the layers, lowest first, instead of `base,{env}`"
        ),
        (
            "client" = Option<String>,
            Query,
            description = "Name of the client: decides which steps of a rollout include it"
        ),
        (
            "client_labels" = Option<String>,
            Query,
            description = "Labels of the client: `zone:a,tier:web`"
        ),
        (
            "view" = Option<String>,
            Query,
            description = "`values` returns the object of values alone, `full` adds `layers` and \
                `items`"
        ),
        (
            "secrets" = Option<String>,
            Query,
            description = "`reveal` to get secrets in the clear; `hide` is the default"
        ),
        (
            "wait" = Option<String>,
            Query,
            description = "Longest wait for the first release or, with `If-None-Match`, for a \
                change: up to `10m`"
        ),
        ("If-None-Match" = Option<String>, Header, description = "The ETag of the client's copy"),
    ),
    responses(
        (status = 200, description = "The configuration", body = ConfigDocument, headers(
            ("ETag" = String, description = "Identifies the releases of all layers"),
            ("Config-Version" = i64, description = "The release of the environment's own layer"),
        )),
        (status = 304, description = "The configuration has not changed"),
        (status = 404, description = "`config-not-found`: nothing was released there"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    caller: Caller,
    SetPath(set): SetPath,
    mut query: Query,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let selection = selection_of(set, &mut query)?;
    let view = (
        View::of(&mut query)?,
        reveals_secrets(&mut query, &caller, &selection.layers)?,
    );
    let wait = wait::in_query(&mut query)?;
    query.finish()?;
    let (mut revision, pointers) = read_pointers(&rest, &caller, &selection).await?;
    let mut versions = pointers.versions(&selection);
    let (mut ids, mut tag) = identify(&rest, &caller, &selection, &versions).await?;
    if !wait.is_zero() && (versions[selection.own].is_none() || is_known(&headers, &tag)?) {
        let changed = until_changed(&rest, &caller, &selection, (revision, pointers), wait);
        let mut permission = rest.handle.auth().watch_permission(&caller);
        // The next read checks the rights. On the heap, because most requests do not wait.
        let changed = permission.during(|_| Ok(()), Box::pin(changed));
        (revision, versions) = rest
            .unless_stopping(changed)
            .await?
            .map_err(Problem::of_read)??;
        (ids, tag) = identify(&rest, &caller, &selection, &versions).await?;
    } else {
        // A rollout can be large, and the rendering can wait for a permit.
        drop(pointers);
    }
    let version = versions[selection.own];
    let mut response = if is_known(&headers, &tag)? {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        let effective = Effective::load(&rest, &caller, &selection, ids).await?;
        if !effective.has_release(selection.own) {
            return Err(missing(&rest, &caller, &selection, version)
                .await
                .seen_at(revision));
        }
        // A release ends all long polls at once. They wait for memory, and are not refused.
        let memory = ResponsePermit::wait(effective.size()).await;
        let json = document_json(&rest, &caller, &selection, view, &effective, revision).await?;
        memory.attach();
        (
            [(CONTENT_TYPE, HeaderValue::from_static("application/json"))],
            json,
        )
            .into_response()
    };
    let headers = response.headers_mut();
    headers.insert(REVISION, revision.get().into());
    headers.insert(
        ETAG,
        HeaderValue::try_from(tag).expect("names of environments are header values"),
    );
    headers.insert(
        CACHE_CONTROL,
        HeaderValue::from_static(if view.1 { "no-store" } else { "no-cache" }),
    );
    if let Some(version) = version {
        headers.insert(CONFIG_VERSION, version.into());
    }
    Ok(response)
}

/// Waits until the pointers lead to another configuration, and returns its versions; returns the
/// newest at the deadline.
async fn until_changed(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
    (revision, pointers): (Revision, Pointers),
    wait: Duration,
) -> Result<(Revision, Vec<Option<u64>>), Problem> {
    let deadline = Instant::now() + wait;
    let mut before = pointers.versions(selection);
    let mut changes = Changes::after(rest, caller, selection, revision, pointers);
    while let Ok(changed) = wait_for_clients(deadline, changes.next(selection)).await {
        let change = match changed {
            Ok(change) => change,
            Err(FeedEnd::Refused(error)) => return Err(Problem::of_read(error)),
            Err(FeedEnd::Compacted | FeedEnd::Stopped) => {
                let (revision, pointers) = Box::pin(read_pointers(rest, caller, selection)).await?;
                return Ok((revision, pointers.versions(selection)));
            }
        };
        // A set without a release of its own has no configuration, whatever the other layers hold.
        if change.can_differ_from(&before) && change.versions[selection.own].is_some() {
            return Ok((change.revision, change.versions));
        }
        before = change.versions;
    }
    Ok((changes.seen(), before))
}

/// Explains why there is no configuration, and names the next step.
async fn missing(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
    version: Option<u64>,
) -> Problem {
    let set = selection.set();
    let label = &selection.label;
    let name = format!("{}/{}", set.app, set.env);
    let url = set_url(set);
    // A caller that may read releases may lack the right to read these keys. Then the response has
    // less detail.
    let latest = RangeRequest::new(KeyRange::Single(set.key("latest")));
    let has_releases = rest
        .handle
        .range(caller, latest)
        .await
        .is_ok_and(|read| !read.kvs.is_empty());
    let detail = match version {
        Some(version) => format!("there is no release {version} of {name}"),
        None if has_releases => {
            format!("no release of {name} has the label {label}: PUT {url}/labels/{label} sets it")
        }
        None => {
            let count = RangeRequest {
                count_only: true,
                ..RangeRequest::new(set.folder("items/"))
            };
            let next = match rest
                .handle
                .range(caller, count)
                .await
                .map_or(0, |read| read.count)
            {
                0 => format!(
                    "add items with \"quorate config set {name} KEY=VALUE\" or PATCH {url}/draft"
                ),
                _ => format!(
                    "publish the draft with \"quorate config publish {name}\" or POST \
                     {url}/releases"
                ),
            };
            format!("nothing is published yet; {next}")
        }
    };
    Problem::new(Kind::ConfigNotFound, detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::layers::selection_of;
    use crate::events::cursor::Epoch;
    use configuration::set::ConfigSet;
    use model::ClusterId;
    use recipes::names::Namespace;

    #[test]
    fn a_tag_is_known_as_a_whole() {
        let set = ConfigSet::parse(Namespace::default(), "shop", "prod").unwrap();
        let selection = selection_of(set, &mut Query::default()).unwrap();
        let tag = tag(
            Cursor {
                epoch: Epoch::of(ClusterId::new(7)),
                revision: Revision::new(9),
            },
            &selection,
            &[Some(3), Some(42)],
        );
        assert_eq!(tag, "\"base:3,prod:42.7.9\"");
        let known = |text: &str| {
            let headers =
                HeaderMap::from_iter([(IF_NONE_MATCH, HeaderValue::from_str(text).unwrap())]);
            is_known(&headers, &tag).unwrap()
        };
        for text in [
            "\"base:3,prod:42.7.9\"",
            "W/\"base:3,prod:42.7.9\"",
            "\"x\", \"base:3,prod:42.7.9\"",
            "*",
        ] {
            assert!(known(text), "{text}");
        }
        for text in [
            "\"base:3,prod:42\"",
            "\"base:3,prod:42.8.9\"",
            "\"prod:42.7.9\"",
            "base:3,prod:42.7.9",
        ] {
            assert!(!known(text), "{text}");
        }
        assert!(!is_known(&HeaderMap::new(), &tag).unwrap());
    }
}
