//! A configuration as its clients read it: one document of all layers, with an ETag. Clients can
//! poll with the tag, or wait for a change.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use configuration::layers::{Pointers, Selection};
use model::{Identity, KeyRange, RangeRequest, Revision};
use node::wait_for_clients;
use recipes::config::release_key;
use serde::Serialize;
use tokio::time::Instant;
use utoipa::ToSchema;

use crate::config::changes::Changes;
use crate::config::draft_items::reveals_secrets;
use crate::config::item::{ItemDocument, Plain, View};
use crate::config::layers::{read_pointers, selection_of};
use crate::config::releases::read::Effective;
use crate::config::set::{SetParams, SetPath, set_url};
use crate::events::cursor::Cursor;
use crate::middleware::envelope::REVISION;
use crate::problem::{Kind, Problem};
use crate::request::caller::Caller;
use crate::request::query::Query;
use crate::request::reply::json_response;
use crate::request::wait;
use crate::state::Rest;

/// Longest `If-None-Match` in bytes.
const TAGS_BYTES_MAX: usize = 4096;

/// The release of the set's own layer.
const CONFIG_VERSION: HeaderName = HeaderName::from_static("config-version");

/// A configuration as its client gets it.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "app": "shop",
    "env": "prod",
    "namespace": "default",
    "resource": "/v1/configs/shop/prod",
    "version": 42,
    "label": "live",
    "values": {"colour": "red", "pool.size": 50},
    "cursor": "cdf818194e3a8c32.18471",
    "revision": 18471
}))]
pub(crate) struct ConfigDocument {
    /// The application.
    pub(crate) app: String,
    /// The environment.
    pub(crate) env: String,
    /// The namespace.
    pub(crate) namespace: String,
    /// Its path.
    pub(crate) resource: String,
    /// The release of the environment's own layer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<u64>,
    /// The requested label; absent for a pinned version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) label: Option<String>,
    /// The items of all layers as plain JSON.
    #[serde(flatten)]
    pub(crate) plain: Plain,
    /// With `view=full`: the layers, lowest first, and the release of each.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) layers: Option<Vec<LayerDocument>>,
    /// With `view=full`: the items with their metadata.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) items: Option<BTreeMap<String, LayeredItem>>,
    /// Position in the history of the configuration. `…/events?cursor=…` sends all later changes.
    pub(crate) cursor: String,
    /// Store revision of this response.
    pub(crate) revision: i64,
}

/// A layer.
#[derive(Clone, Debug, PartialEq, Serialize, ToSchema)]
pub(crate) struct LayerDocument {
    /// Its environment.
    pub(crate) env: String,
    /// Its release; absent if the layer has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<u64>,
}

/// An item of a configuration.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct LayeredItem {
    /// The item.
    #[serde(flatten)]
    pub(crate) item: ItemDocument,
    /// The environment of the layer that has the item.
    pub(crate) layer: String,
}

impl ConfigDocument {
    /// Shows `effective` at `revision`. `reveals`: secrets appear in the clear.
    pub(crate) fn of(
        rest: &Rest,
        selection: &Selection,
        (view, reveals): (View, bool),
        effective: &Effective,
        revision: Revision,
    ) -> Result<Self, Problem> {
        effective.check_memory()?;
        let mut plain = Plain::default();
        let mut items = BTreeMap::new();
        for (key, (layer, item)) in effective.items() {
            let set = &selection.layers[layer];
            let item = rest.shown(set, key, item, reveals)?;
            plain.add(key, &item);
            if view == View::Full {
                items.insert(
                    key.to_owned(),
                    LayeredItem {
                        item,
                        layer: set.env.clone(),
                    },
                );
            }
        }
        let set = selection.set();
        let is_full = view == View::Full;
        Ok(Self {
            app: set.app.clone(),
            env: set.env.clone(),
            namespace: set.namespace.as_str().to_owned(),
            resource: set_url(set),
            version: effective.versions[selection.own],
            label: selection.version.is_none().then(|| selection.label.clone()),
            plain,
            layers: is_full.then(|| layers(selection, &effective.versions)),
            items: is_full.then_some(items),
            cursor: rest.cursor(revision).to_string(),
            revision: revision.get(),
        })
    }
}

/// The layers of a configuration at these versions.
pub(crate) fn layers(selection: &Selection, versions: &[Option<u64>]) -> Vec<LayerDocument> {
    let layers = selection.layers.iter().zip(versions);
    layers
        .map(|(set, version)| LayerDocument {
            env: set.env.clone(),
            version: *version,
        })
        .collect()
}

/// The ETag of the releases with these `versions`.
async fn read_tag(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
    versions: &[Option<u64>],
) -> Result<String, Problem> {
    let mut made_at = Revision::ZERO;
    for (set, version) in selection.layers.iter().zip(versions) {
        let Some(version) = version else { continue };
        let key = KeyRange::Single(release_key(&set.prefix(), *version));
        let release = RangeRequest {
            keys_only: true,
            ..RangeRequest::new(key)
        };
        let read = rest
            .latest(caller)
            .range(release)
            .await
            .map_err(Problem::of_read)?;
        made_at = read
            .kvs
            .iter()
            .map(|kv| kv.mod_revision)
            .fold(made_at, Revision::max);
    }
    Ok(tag(rest.cursor(made_at), selection, versions))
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
    let (mut revision, mut pointers) =
        read_pointers(&rest, &caller, &selection, Revision::ZERO).await?;
    let before = pointers.versions(&selection);
    if !wait.is_zero()
        && (before[selection.own].is_none()
            || is_known(
                &headers,
                &read_tag(&rest, &caller, &selection, &before).await?,
            )?)
    {
        let changed = until_changed(&rest, &caller, &selection, (revision, pointers), wait);
        let mut permission = rest.handle.auth().watch_permission(&caller);
        // The next read checks the rights.
        let changed = permission.during(|_| Ok(()), changed);
        (revision, pointers) = rest
            .unless_stopping(changed)
            .await?
            .map_err(Problem::of_read)??;
    }
    let versions = pointers.versions(&selection);
    let tag = read_tag(&rest, &caller, &selection, &versions).await?;
    let version = versions[selection.own];
    let mut response = if is_known(&headers, &tag)? {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        let effective = Effective::read(&rest, &caller, &selection, versions).await?;
        if !effective.has_release(selection.own) {
            return Err(missing(&rest, &caller, &selection, version)
                .await
                .seen_at(revision));
        }
        let response = || {
            let document = ConfigDocument::of(&rest, &selection, view, &effective, revision)?;
            Ok::<_, Problem>(match view.0 {
                View::Values => json_response(&document.plain.values),
                View::Document | View::Full => json_response(&document),
            })
        };
        rest.render(&caller, effective.size(), response).await?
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

/// Waits until the pointers lead to another configuration, and returns them; returns the newest at
/// the deadline.
async fn until_changed(
    rest: &Rest,
    caller: &Identity,
    selection: &Selection,
    (revision, pointers): (Revision, Pointers),
    wait: Duration,
) -> Result<(Revision, Pointers), Problem> {
    let deadline = Instant::now() + wait;
    let mut before = pointers.versions(selection);
    let mut changes = Changes::after(rest, caller, selection, revision, pointers).await;
    while let Ok(changed) = wait_for_clients(deadline, changes.next()).await {
        let Some((revision, pointers)) = changed else {
            return read_pointers(rest, caller, selection, Revision::ZERO).await;
        };
        let versions = pointers.versions(selection);
        // A set without a release of its own has no configuration, whatever the other layers hold.
        if versions != before && versions[selection.own].is_some() {
            return Ok((revision, pointers));
        }
        before = versions;
    }
    let (revision, pointers) = changes.seen();
    Ok((revision, pointers.clone()))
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
