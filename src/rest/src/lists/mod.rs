//! Lists the resources of one kind, sorted by name and read at a single revision. This module also
//! defines the envelope for all lists.
//!
//! A resource only exists through its keys, so it's listed if and only if it has at least one. We
//! skip keys that don't belong to any resource.

pub(crate) mod resources;

use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use coordination::ReadAt;
use futures::future::BoxFuture;
use model::Identity;
use node::{Entry, FolderRequest};
use percent_encoding::percent_decode_str;
use recipes::names::{Namespace, escape};
use recipes::{Resource, ResourceKind};
use rest_model::Listing;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::task::coop::consume_budget;
use utoipa::IntoParams;

use crate::problem::Problem;
use crate::request::page::{Page, PageParams, PageSize, PageToken};
use crate::request::reply::reply;
use crate::state::Rest;

/// The fields that identify a resource.
const IDENTITY: [&str; 6] = [
    "name",
    "namespace",
    "resource",
    "revision",
    "etcd_prefix",
    "etcd_key",
];

/// A resource's entry in a list. Entries don't contain lists of their own.
pub(crate) trait Item: Serialize + Send + Sized {
    /// Reads a resource's entry, or returns `None` if the resource didn't exist at that revision.
    fn read(
        at: ReadAt<'_>,
        rest: &Rest,
        resource: Resource,
    ) -> impl Future<Output = Result<Option<Self>, node::Error>> + Send;
}

/// Query parameters for filtering a list of resources.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PrefixParams {
    /// Only return resources whose names start with this prefix.
    prefix: Option<String>,
}

/// Declares the endpoint that lets readers list one kind of resource.
///
/// The arguments are the name of the function that returns the route, the path, the operation, the
/// tag, the resource kind, and the entry type. Searches across kinds show fields from the same
/// entries.
macro_rules! list_of {
    ($name:ident, $path:tt, $operation:tt, $tag:tt, $kind:ident, $item:ident) => {
        mod $name {
            use super::$item;
            use $crate::lists::PrefixParams;
            use $crate::request::page::PageParams;
            use $crate::request::query::Query;
            use rest_model::Listing;

            /// List {kinds}. Returns the {kinds} in the namespace, sorted by name.
            #[utoipa::path(
                get,
                path = $path,
                operation_id = $operation,
                tag = $tag,
                params(
                    PrefixParams,
                    PageParams,
                ),
                responses((status = 200, description = "A page of results", body = Listing<$item>))
            )]
            pub(crate) async fn page(
                axum::extract::State(rest): axum::extract::State<$crate::state::Rest>,
                caller: $crate::request::caller::Caller,
                $crate::request::path::NamespacePath(namespace):
                    $crate::request::path::NamespacePath,
                Query(params): Query<(PrefixParams, PageParams)>,
            ) -> Result<axum::response::Response, $crate::problem::Problem> {
                let kind = ::recipes::ResourceKind::$kind;
                $crate::lists::list::<$item>(&rest, &caller, &namespace, kind, params).await
            }
        }

        pub(crate) fn $name() -> Vec<$crate::routes::Route> {
            let mut routes = $crate::routes::routes! {
                $crate::operation::Target::Resource(::recipes::ResourceKind::$kind);
                $name::page =>
                    callers: Readers, effect: Read, holds: Nothing, scope: "read", audit: Read;
            };
            routes[0].list_fields = Some($crate::lists::fields::<$item>);
            routes
        }
    };
}
pub(crate) use list_of;

/// Returns a page of resources of one kind. The page may be shorter than requested even if there
/// are more to come.
pub(crate) async fn list<T: Item>(
    rest: &Rest,
    caller: &Identity,
    namespace: &Namespace,
    kind: ResourceKind,
    (filter, page): (PrefixParams, PageParams),
) -> Result<Response, Problem> {
    let names = kind.names_in(namespace);
    let begin = Bytes::from(names.clone() + &escape(&filter.prefix.unwrap_or_default()));
    let page = Page::new(page, &begin)?;
    let request = FolderRequest {
        prefix: begin.clone(),
        delimiter: Bytes::from_static(b"/"),
        from: page
            .from
            .as_ref()
            .map(|cursor| cursor.after.clone())
            .unwrap_or_default(),
        revision: page.revision(),
        limit: usize::try_from(page.limit).unwrap_or(usize::MAX),
        serializable: page.from.is_some(),
        names_only: true,
    };
    let found = rest
        .handle()
        .folder(caller, request)
        .await
        .map_err(|error| page.problem(error))?;
    let mut items = Vec::new();
    let revision = found.at;
    let mut size = PageSize::default();
    let mut next = found.next;
    for entry in &found.entries {
        if size.is_full() {
            next = Some(start_of(entry).clone());
            break;
        }
        let Some(resource) = resource_of(namespace, kind, entry) else {
            continue;
        };
        let item = T::read(rest.coordinator.at(caller, revision), rest, resource)
            .await
            .map_err(|error| page.problem(error))?;
        items.extend(size.count(item));
        consume_budget().await;
    }
    let next_page_token = next.map(|after| {
        PageToken {
            revision,
            prefix: begin,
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

/// Reads a resource's entry, leaving out the fields that identify it. See
/// [`crate::state::ReadFields`].
pub(crate) fn fields<'a, T: Item>(
    at: ReadAt<'a>,
    rest: &'a Rest,
    resource: Resource,
) -> BoxFuture<'a, Result<Option<Map<String, Value>>, node::Error>> {
    Box::pin(async move {
        let item = T::read(at, rest, resource).await?;
        let document = item.and_then(|item| serde_json::to_value(item).ok());
        let Some(Value::Object(mut fields)) = document else {
            return Ok(None);
        };
        fields.retain(|name, _| !IDENTITY.contains(&name.as_str()));
        Ok(Some(fields))
    })
}

/// Returns the resource that owns an entry under [`ResourceKind::names_in`].
pub(crate) fn resource_of(
    namespace: &Namespace,
    kind: ResourceKind,
    entry: &Entry,
) -> Option<Resource> {
    let names_at = kind.names_in(namespace).len();
    let name = match entry {
        Entry::Folder { prefix, .. } => &prefix[names_at..prefix.len() - 1],
        Entry::Key(kv) => &kv.key[names_at..],
    };
    Resource::new(namespace.clone(), kind, &name_of(name)?).ok()
}

/// Returns the start key for a page that begins with `entry`.
pub(crate) const fn start_of(entry: &Entry) -> &Bytes {
    match entry {
        Entry::Folder { prefix, .. } => prefix,
        Entry::Key(kv) => &kv.key,
    }
}

/// Unescapes a name that was taken from a key. Returns `None` unless the name is escaped in the
/// canonical way, since this API never writes any other form.
fn name_of(escaped: &[u8]) -> Option<String> {
    let name = percent_decode_str(std::str::from_utf8(escaped).ok()?)
        .decode_utf8()
        .ok()?;
    Some(name.into_owned()).filter(|name| escape(name).as_bytes() == escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_decoding_accepts_only_canonical_encoding() {
        assert_eq!(name_of(b"x%2Fy"), Some("x/y".to_owned()));
        for other in [&b"x%2fy"[..], b"%zz", b"%78", b"\xff"] {
            assert_eq!(name_of(other), None);
        }
    }
}
