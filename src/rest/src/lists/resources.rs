//! Searches every kind of resource in a namespace and returns the results as one list.
//!
//! Each request only scans a limited number of names, so a page may be cut short. The client can
//! continue the search with that page's token.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use coordination::config::sets::next_set;
use coordination::session::SessionRecord;
use model::{Identity, KeyRange, Rejection, Revision};
use node::{Entry, FolderRequest};
use percent_encoding::percent_decode_str;
use recipes::ResourceKind;
use recipes::config::all_sets;
use recipes::names::{Namespace, PLAIN_KEYS, escape_in_path, namespace_url};
use rest_model::{FoundResource, Listing};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::task::coop::consume_budget;
use utoipa::IntoParams;

use crate::config::set::set_url;
use crate::lists::{resource_of, start_of};
use crate::operation::Target;
use crate::problem::Problem;
use crate::request::caller::Caller;
use crate::request::page::{Page, PageParams, PageSize, PageToken};
use crate::request::path::NamespacePath;
use crate::request::query::Query;
use crate::request::reply::reply;
use crate::routes::{Route, routes};
use crate::session::list::session_of;
use crate::state::Rest;

/// The maximum number of names to scan in one request.
const NAMES_MAX: usize = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Resources(ResourceKind),
    Configs,
    Sessions,
    Keys,
}

impl Kind {
    /// Returns every kind, in the order they're listed.
    fn all() -> impl Iterator<Item = Self> {
        ResourceKind::ALL.into_iter().map(Self::Resources).chain([
            Self::Configs,
            Self::Sessions,
            Self::Keys,
        ])
    }

    const fn word(self) -> &'static str {
        match self {
            Self::Resources(kind) => kind.folder(),
            Self::Configs => "configs",
            Self::Sessions => "sessions",
            Self::Keys => "kv",
        }
    }

    /// Parses a comma-separated list of kinds, returning them in the same order as [`Self::all`].
    fn from_words(list: &str) -> Result<Vec<Self>, Problem> {
        let is_known = |word: &&str| Self::all().any(|kind| kind.word() == *word);
        if let Some(word) = list.split(',').find(|word| !is_known(word)) {
            let words: Vec<&str> = Self::all().map(Self::word).collect();
            return Err(Problem::invalid(format!(
                "unknown resource kind {word:?}; expected one of: {}",
                words.join(", ")
            )));
        }
        Ok(Self::all()
            .filter(|kind| list.split(',').any(|word| word == kind.word()))
            .collect())
    }

    /// Returns the key prefix under which the names of this kind are stored.
    fn names(self, namespace: &Namespace) -> Bytes {
        match self {
            Self::Resources(kind) => kind.names_in(namespace).into(),
            Self::Configs => all_sets(namespace).into(),
            Self::Sessions => namespace.session_records(),
            Self::Keys => namespace.folder(PLAIN_KEYS).into(),
        }
    }

    /// Checks that the caller may read every resource of this kind.
    fn permit(
        self,
        rest: &Rest,
        caller: &Identity,
        namespace: &Namespace,
    ) -> Result<(), Rejection> {
        rest.handle()
            .auth()
            .permit_read(caller, &KeyRange::prefix(self.names(namespace)))?;
        match self {
            Self::Resources(kind) => {
                let keys = namespace.folder(kind.folder());
                rest.handle()
                    .auth()
                    .permit_read(caller, &KeyRange::prefix(keys.into()))
            }
            Self::Configs | Self::Sessions | Self::Keys => Ok(()),
        }
    }
}

/// Query parameters for searching a namespace.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SearchParams {
    /// A comma-separated list of resource kinds to include, such as `locks,queues`. Defaults to
    /// every kind you have permission to read.
    pub(crate) kind: Option<String>,
    /// A comma-separated list of resource kinds to exclude.
    pub(crate) except: Option<String>,
    /// Only return resources whose names contain this string, ignoring case.
    #[serde(rename = "match")]
    pattern: Option<String>,
}

pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Lists;
        list =>
            callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
    }
}

/// List all resources. Returns every kind of resource in the namespace: locks, elections, queues,
/// and other recipes, along with configurations, sessions, and keys under `/{ns}/kv/`.
#[utoipa::path(
    get,
    path = "/resources",
    operation_id = "listResources",
    tag = "namespaces",
    params(
        SearchParams,
        PageParams,
    ),
    responses(
        (
            status = 200,
            description = "A page of resources, sorted by kind and then by name",
            body = Listing<FoundResource>
        ),
        (status = 403, description = "`permission-denied`"),
    )
)]
pub(crate) async fn list(
    State(rest): State<Rest>,
    caller: Caller,
    NamespacePath(namespace): NamespacePath,
    Query((search, page)): Query<(SearchParams, PageParams)>,
) -> Result<Response, Problem> {
    let requested = search.kind;
    let except = search.except;
    let pattern = search.pattern.unwrap_or_default().to_lowercase();
    let list = Bytes::from(format!(
        "{}?{requested:?}&{except:?}&{pattern}",
        namespace.as_str()
    ));
    let page = Page::new(page, &list)?;
    let mut kinds = kinds(&rest, &caller, &namespace, requested.as_deref()).await?;
    if let Some(except) = except {
        let except = Kind::from_words(&except)?;
        kinds.retain(|kind| !except.contains(kind));
    }
    let mut search = Search {
        rest: &rest,
        caller: &caller,
        namespace: &namespace,
        pattern,
        revision: page.revision(),
        names_left: NAMES_MAX,
        items_left: usize::try_from(page.limit).unwrap_or(usize::MAX),
        items: Vec::new(),
        size: PageSize::default(),
    };
    let mut cursor = page
        .from
        .as_ref()
        .and_then(|cursor| position_in(&cursor.after))
        .unwrap_or((0, Bytes::new()));
    let next = loop {
        let Some(kind) = kinds.get(cursor.0) else {
            break None;
        };
        if search.items_left == 0 || search.names_left == 0 {
            break Some(cursor);
        }
        let next = search
            .search(*kind, cursor.1)
            .await
            .map_err(|error| page.problem(error))?;
        cursor = next.map_or((cursor.0 + 1, Bytes::new()), |next| (cursor.0, next));
    };
    let Search {
        revision, items, ..
    } = search;
    let next_page_token = next.map(|(kind, from)| {
        let after = [&[u8::try_from(kind).unwrap_or(u8::MAX)], &from[..]]
            .concat()
            .into();
        PageToken {
            revision,
            prefix: list,
            after,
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

/// Returns the requested kinds, defaulting to all of those that the caller may read.
async fn kinds(
    rest: &Rest,
    caller: &Identity,
    namespace: &Namespace,
    requested: Option<&str>,
) -> Result<Vec<Kind>, Problem> {
    let permit = |kind: &Kind| kind.permit(rest, caller, namespace);
    let requested = requested.map(Kind::from_words).transpose()?;
    let permitted = || {
        if let Some(kinds) = &requested {
            return kinds.iter().try_for_each(permit).map(|()| kinds.clone());
        }
        let kinds: Vec<Kind> = Kind::all().filter(|kind| permit(kind).is_ok()).collect();
        if kinds.is_empty() {
            permit(&Kind::Sessions)?;
        }
        Ok(kinds)
    };
    rest.handle()
        .auth()
        .with_catch_up(caller, permitted)
        .await
        .map_err(Problem::from_read_error)
}

/// Splits a page token's position into the index of a kind and the place to start within that kind.
fn position_in(after: &Bytes) -> Option<(usize, Bytes)> {
    Some(((*after.first()?).into(), after.slice(1..)))
}

/// The state of a search while we fill one page.
struct Search<'a> {
    rest: &'a Rest,
    caller: &'a Identity,
    namespace: &'a Namespace,
    /// The text to search for, in lowercase.
    pattern: String,
    /// The revision to read at, or zero until the first read.
    revision: Revision,
    names_left: usize,
    items_left: usize,
    items: Vec<FoundResource>,
    size: PageSize,
}

impl Search<'_> {
    /// Adds resources until the page is full or we reach the scan limit. Returns the position to
    /// resume from, if there is one.
    async fn search(&mut self, kind: Kind, from: Bytes) -> Result<Option<Bytes>, node::Error> {
        if kind == Kind::Configs {
            return self.search_configs(from).await;
        }
        let prefix = kind.names(self.namespace);
        let request = FolderRequest {
            prefix: prefix.clone(),
            delimiter: if matches!(kind, Kind::Resources(_)) {
                Bytes::from_static(b"/")
            } else {
                Bytes::new()
            },
            from,
            revision: self.revision,
            limit: self.items_left,
            serializable: self.revision > Revision::ZERO,
            names_only: kind != Kind::Sessions,
        };
        let pattern = self.pattern.clone();
        let skipped = prefix.len();
        let fits = move |entry: &Entry| is_wanted(kind, entry, skipped, &pattern);
        let found = self
            .rest
            .handle()
            .search(self.caller, request, self.names_left, fits)
            .await?;
        self.revision = found.at;
        self.names_left = self.names_left.saturating_sub(found.visits);
        for entry in found.entries {
            if self.items_left == 0 {
                return Ok(Some(start_of(&entry).clone()));
            }
            consume_budget().await;
            match (kind, entry) {
                (Kind::Resources(of), entry) => {
                    let Some(resource) = resource_of(self.namespace, of, &entry) else {
                        continue;
                    };
                    let Some(read_fields) = self.rest.lists.get(&resource.kind) else {
                        continue;
                    };
                    let name = resource.name.clone();
                    let url = resource.url();
                    if let Some(state) = read_fields(
                        self.rest.coordinator.at(self.caller, self.revision),
                        self.rest,
                        resource,
                    )
                    .await?
                    {
                        self.add(kind, name, url, state);
                    }
                }
                (Kind::Sessions, Entry::Key(kv)) => {
                    let Some(session) = session_of(self.rest, self.namespace, &kv, self.revision)
                    else {
                        continue;
                    };
                    let state = json!({"id": session.id, "ttl": session.lifetime.ttl});
                    let resource =
                        format!("{}/sessions/{}", namespace_url(self.namespace), session.id);
                    let mut state = state.as_object().cloned().unwrap_or_default();
                    if let Some(owner) = session.owner {
                        state.insert("owner".to_owned(), owner.into());
                    }
                    self.add(kind, session.name.unwrap_or(session.id), resource, state);
                }
                (Kind::Keys, Entry::Key(kv)) => {
                    let name = String::from_utf8_lossy(&kv.key).into_owned();
                    let resource = url_of_key(&name);
                    self.add(kind, name, resource, Map::new());
                }
                _ => {}
            }
        }
        Ok(found.next)
    }

    async fn search_configs(&mut self, mut from: Bytes) -> Result<Option<Bytes>, node::Error> {
        let all = KeyRange::prefix(Kind::Configs.names(self.namespace));
        if from < *all.start() {
            from = all.start().clone();
        }
        while self.items_left > 0 && self.names_left > 0 {
            let range = all.starting_at(from.clone());
            let (seen_at, next) = next_set(
                &self.rest.coordinator,
                self.caller,
                self.namespace,
                &range,
                self.revision,
            )
            .await?;
            self.revision = if self.revision > Revision::ZERO {
                self.revision
            } else {
                seen_at
            };
            let Some((set, after)) = next else {
                return Ok(None);
            };
            from = after;
            self.names_left -= 1;
            if let Some(set) = set {
                let name = format!("{}/{}", set.app, set.env);
                if name.to_lowercase().contains(&self.pattern) {
                    self.add(Kind::Configs, name, set_url(&set), Map::new());
                }
            }
            consume_budget().await;
        }
        Ok(Some(from))
    }

    fn add(&mut self, kind: Kind, name: String, resource: String, state: Map<String, Value>) {
        self.items.push(self.size.count(FoundResource {
            kind: kind.word().into(),
            name,
            resource,
            state,
        }));
        self.items_left = if self.size.is_full() {
            0
        } else {
            self.items_left.saturating_sub(1)
        };
    }
}

/// Returns whether an entry's name contains `pattern`. `skipped` is the length of the key prefix
/// that comes before the name.
fn is_wanted(kind: Kind, entry: &Entry, skipped: usize, pattern: &str) -> bool {
    let key = match entry {
        Entry::Folder { prefix, .. } => &prefix[skipped..prefix.len() - 1],
        Entry::Key(kv) => &kv.key[skipped..],
    };
    let Ok(name) = std::str::from_utf8(key) else {
        return false;
    };
    let has_it = |name: &str| name.to_lowercase().contains(pattern);
    match (kind, entry) {
        (Kind::Resources(_), _) => has_it(&percent_decode_str(name).decode_utf8_lossy()),
        (Kind::Sessions, Entry::Key(kv)) => {
            has_it(name)
                || SessionRecord::read(&kv.value)
                    .name
                    .is_some_and(|name| has_it(&name))
        }
        _ => has_it(name),
    }
}

/// Returns a key's URL. Proxies merge consecutive slashes, so we escape the second slash of each
/// pair.
fn url_of_key(key: &str) -> String {
    let parts: Vec<String> = key
        .split('/')
        .map(|part| escape_in_path(part).to_string())
        .collect();
    format!("/v1/kv/{}", parts.join("/")).replace("//", "/%2F")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_url_escapes_leading_slash() {
        assert_eq!(url_of_key("/shop/kv/a b"), "/v1/kv/%2Fshop/kv/a%20b");
        assert_eq!(url_of_key("greeting"), "/v1/kv/greeting");
    }

    #[test]
    fn search_matches_decoded_name_but_not_key_prefix() {
        let folder = |prefix: &'static str| Entry::Folder {
            prefix: prefix.into(),
            keys: None,
        };
        let is_wanted = |prefix, pattern| {
            is_wanted(
                Kind::Resources(ResourceKind::Locks),
                &folder(prefix),
                9,
                pattern,
            )
        };
        assert!(is_wanted("/a/locks/Orders%2F7/", "ders/7") && is_wanted("/a/locks/x/", ""));
        assert!(!is_wanted("/a/locks/x/", "locks"));
    }
}
