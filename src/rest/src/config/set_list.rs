//! Lists the configuration sets in a namespace, each with its live release, latest release, and
//! latest rollout.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use configuration::set::ConfigSet;
use coordination::config::sets::next_set;
use coordination::config::{release, sets};
use model::{Identity, KeyRange, Revision};
use recipes::config::all_sets;
use rest_model::{ListedConfig, Listing, ReleaseSummary};
use tokio::task::yield_now;

use crate::config::releases::release_summary;
use crate::config::releases::rollout::describe_rollout;
use crate::config::set::set_url;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageSize, PageToken};
use crate::request::path::NamespacePath;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::state::Rest;

/// List configurations. Returns the configurations in a namespace, each with its live release and
/// most recent rollout.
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
    Query(page): Query<PageParams>,
) -> Result<Response, Problem> {
    let folder = Bytes::from(all_sets(&namespace));
    let page = Page::new(page, &folder)?;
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
            &rest.coordinator,
            &caller,
            &namespace,
            &all.starting_at(from.clone()),
            revision,
        )
        .await;
        let (seen_at, next) = next.map_err(|error| page.problem(error))?;
        // The first read pins the revision for the whole page.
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
            items.push(size.count(read_entry(&rest, &caller, set, revision).await?));
        }
        if size.is_full() {
            break;
        }
        // Reading even a single set can take many milliseconds.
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

async fn read_entry(
    rest: &Rest,
    caller: &Identity,
    set: ConfigSet,
    at: Revision,
) -> Result<ListedConfig, Problem> {
    let vault = &rest.config_settings.vault;
    let summary = sets::summary(rest.coordinator.at(caller, at), &set, vault).await?;
    let live = summarize(rest, caller, &set, summary.live).await?;
    let newest = summarize(rest, caller, &set, summary.newest).await?;
    let rollout = summary.rollout.as_ref().map(describe_rollout);
    Ok(ListedConfig {
        resource: set_url(&set),
        namespace: set.namespace.as_str().to_owned(),
        app: set.app,
        env: set.env,
        version: summary.live,
        released_at: live.as_ref().and_then(|live| live.released_at),
        live,
        newest,
        clients: summary.clients,
        failed_clients: summary.failed_clients,
        flags: summary.counts.flags,
        old_key_secrets: summary.counts.old_key_secrets,
        rollout,
    })
}

/// Summarizes the release with the given version, or returns `None` if there's no version.
async fn summarize(
    rest: &Rest,
    caller: &Identity,
    set: &ConfigSet,
    version: Option<u64>,
) -> Result<Option<ReleaseSummary>, Problem> {
    let Some(version) = version else {
        return Ok(None);
    };
    Ok(Some(release_summary(
        version,
        &release::metadata(&rest.coordinator, caller, set, version).await?,
    )))
}
