//! The list of a namespace's sets, each with its live release, its newest release and its newest
//! rollout.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use configuration::set::{ConfigSet, all_sets, parts_of};
use model::{Identity, KeyRange, RangeRequest, Revision};
use recipes::config::{LIVE, Rollout, number};
use recipes::names::Namespace;
use serde::Serialize;
use tokio::task::yield_now;
use utoipa::ToSchema;

use crate::config::counts_cache::SetCounts;
use crate::config::draft::read_together;
use crate::config::releases::ReleaseSummary;
use crate::config::releases::read::about;
use crate::config::releases::rollout::RolloutDocument;
use crate::config::set::set_url;
use crate::lists::Listing;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageSize, PageToken};
use crate::request::path::NamespacePath;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::request::timestamp::Timestamp;
use crate::state::Rest;

/// A configuration in a list.
#[derive(Debug, Serialize, ToSchema)]
#[schema(example = json!({
    "app": "shop",
    "env": "prod",
    "namespace": "default",
    "resource": "/v1/configs/shop/prod",
    "version": 42,
    "released_at": "2026-12-22T09:30:00.000Z",
    "live": {
        "version": 42,
        "base": 41,
        "message": "larger pool",
        "author": "ann",
        "released_at": "2026-12-22T09:30:00.000Z",
        "has_schema": false
    },
    "newest": {
        "version": 43,
        "base": 42,
        "message": "canary",
        "author": "bob",
        "released_at": "2026-12-22T09:45:00.000Z",
        "has_schema": false
    },
    "clients": 12,
    "flags": 3,
    "draft_changes": 1
}))]
pub(crate) struct ListedConfig {
    /// The application.
    pub(crate) app: String,
    /// The environment.
    pub(crate) env: String,
    /// The namespace.
    pub(crate) namespace: String,
    /// Its path.
    pub(crate) resource: String,
    /// The number of the live release; absent before the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<u64>,
    /// Time of the live release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) released_at: Option<Timestamp>,
    /// The live release; absent before the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) live: Option<ReleaseSummary>,
    /// The newest release, live or not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) newest: Option<ReleaseSummary>,
    /// Number of clients that have reported and whose sessions are open.
    pub(crate) clients: i64,
    /// Number of flags in the live release.
    pub(crate) flags: usize,
    /// Number of items that a release of the draft would change for clients now. Absent if the
    /// draft cannot be published.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) draft_changes: Option<usize>,
    /// The newest rollout, without `reverted` and `kept`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rollout: Option<RolloutDocument>,
}

/// Lists the configurations of the namespace, including those that have only a draft.
#[utoipa::path(
    get,
    path = "/configs",
    operation_id = "listConfigs",
    tag = "configuration",
    params(PageParams),
    responses(
        (status = 200, description = "A page of configurations", body = Listing<ListedConfig>),
        (status = 410, description = "`page-expired`"),
    )
)]
pub(crate) async fn list(
    State(rest): State<Rest>,
    caller: Caller,
    NamespacePath(namespace): NamespacePath,
    mut query: Query,
) -> Result<Response, Problem> {
    let folder = Bytes::from(all_sets(&namespace));
    let page = Page::of(&mut query, &folder)?;
    query.finish()?;
    let (mut from, mut revision) = match &page.from {
        Some(cursor) => (cursor.after.clone(), cursor.revision),
        None => (folder.clone(), Revision::ZERO),
    };
    let all = KeyRange::prefix(folder.clone());
    let mut items = Vec::new();
    let mut size = PageSize::default();
    let mut is_over = false;
    for _ in 0..page.limit {
        let next = next_set(
            &rest,
            &caller,
            &namespace,
            &all.rest_from(from.clone()),
            revision,
        )
        .await;
        let (seen_at, next) = next.map_err(|error| page.problem(error))?;
        // The first read determines the revision of the page.
        revision = if revision > Revision::ZERO {
            revision
        } else {
            seen_at
        };
        let Some((set, after)) = next else {
            is_over = true;
            break;
        };
        from = after;
        if let Some(set) = set {
            items.push(size.count(ListedConfig::read(&rest, &caller, set, revision).await?));
        }
        if size.is_full() {
            break;
        }
        // One set can take many milliseconds.
        yield_now().await;
    }
    let next_page_token = (!is_over).then(|| {
        PageToken {
            revision,
            prefix: folder,
            after: from,
        }
        .encode()
    });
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

impl ListedConfig {
    async fn read(
        rest: &Rest,
        caller: &Identity,
        set: ConfigSet,
        at: Revision,
    ) -> Result<Self, Problem> {
        let keys = [
            set.key(&format!("labels/{LIVE}")),
            set.key("latest"),
            set.key("rollout"),
        ]
        .map(KeyRange::Single);
        let (_, [live, newest, rollout]) = read_together(rest, caller, keys, at).await?;
        let version = live.first().and_then(|kv| number(&kv.value));
        let live = release(rest, caller, &set, version).await?;
        let newest = release(
            rest,
            caller,
            &set,
            newest.first().and_then(|kv| number(&kv.value)),
        )
        .await?;
        let clients = rest
            .at(caller, at)
            .count(set.key("clients/"))
            .await
            .map_err(Problem::of_read)?;
        let SetCounts {
            flags,
            draft_changes,
        } = SetCounts::of(rest.at(caller, at), &set, version).await?;
        let rollout = rollout.first().and_then(|kv| Rollout::parse(&kv.value));
        let rollout = rollout.map(|rollout| RolloutDocument {
            reverted: Vec::new(),
            kept: Vec::new(),
            ..RolloutDocument::from(&rollout)
        });
        Ok(Self {
            resource: set_url(&set),
            namespace: set.namespace.as_str().to_owned(),
            app: set.app,
            env: set.env,
            version,
            released_at: live.as_ref().and_then(|live| live.released_at),
            live,
            newest,
            clients,
            flags,
            draft_changes,
            rollout,
        })
    }
}

/// The metadata of the release with this number, if there is one.
async fn release(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    version: Option<u64>,
) -> Result<Option<ReleaseSummary>, Problem> {
    let Some(version) = version else {
        return Ok(None);
    };
    Ok(Some(ReleaseSummary::of(
        version,
        &about(rest, caller, set, version).await?,
    )))
}

/// The set to which the first key of a range belongs, if it does, and the first key that can belong
/// to another set.
type Found = (Option<ConfigSet>, Bytes);

/// Finds the set of the first key of `range` at revision `at`, and returns the store revision. Zero
/// is the newest. The range is a part of all sets of `namespace`.
pub(crate) async fn next_set(
    rest: &Rest,
    caller: &Identity,
    namespace: &Namespace,
    range: &KeyRange,
    at: Revision,
) -> Result<(Revision, Option<Found>), node::Error> {
    let serializable = at > Revision::ZERO;
    let read = RangeRequest {
        keys_only: true,
        serializable,
        ..RangeRequest::new(range.clone()).at(at).with_limit(1)
    };
    let read = rest.handle.range(caller, read).await?;
    Ok((
        read.revision,
        read.kvs.first().map(|kv| set_of_key(namespace, &kv.key)),
    ))
}

fn set_of_key(namespace: &Namespace, key: &Bytes) -> Found {
    let rest = std::str::from_utf8(key)
        .ok()
        .and_then(|key| key.strip_prefix(&all_sets(namespace)));
    let Some((app, env, part)) = rest.and_then(parts_of) else {
        return (None, [&key[..], b"\0"].concat().into());
    };
    // `0` is the character after the slash, so it sorts behind all keys of the set.
    let after = [&key[..key.len() - part.len() - 1], b"0"].concat().into();
    (ConfigSet::parse(namespace.clone(), app, env).ok(), after)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::set::set_url;

    #[test]
    fn a_set_is_found_once_and_the_next_begins_behind_its_keys() {
        let found = |key: &'static str| {
            let (set, after) =
                set_of_key(&Namespace::default(), &Bytes::from_static(key.as_bytes()));
            (
                set.map(|set| set_url(&set)),
                String::from_utf8(after.into()).unwrap(),
            )
        };
        let url = |env: &str| Some(format!("/v1/configs/shop/{env}"));
        assert_eq!(
            found("/default/config/shop/prod/items/a/b"),
            (url("prod"), "/default/config/shop/prod0".to_owned())
        );
        assert_eq!(
            found("/default/config/shop/prod.eu/x"),
            (url("prod.eu"), "/default/config/shop/prod.eu0".to_owned())
        );
        assert_eq!(
            found("/default/config/a b/c/d"),
            (None, "/default/config/a b/c0".to_owned())
        );
        assert_eq!(
            found("/default/config/shop/prod"),
            (None, "/default/config/shop/prod\0".to_owned())
        );
    }
}
