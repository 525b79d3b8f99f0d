//! Serves the pages for browsers: the landing page, the console, the API reference, and the OpenAPI
//! document. The pages for problems are in `problem/pages.rs`.
//!
//! Everything is embedded in the binary, and the pages only ever contact the member that served
//! them. Their links are relative, so they work behind a proxy that adds a path prefix.

pub(crate) mod compression;

use std::sync::Arc;

use axum::Extension;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, LOCATION, REFERRER_POLICY, VARY,
    X_CONTENT_TYPE_OPTIONS,
};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use bytes::Bytes;
use node::block_in_place;
use server::authority;
use sha2::{Digest, Sha256};
use tokio::sync::OnceCell;

use crate::operation::Target;
use crate::problem::pages as problem_pages;
use crate::request::conditions::is_cached;
use crate::routes::{Route, routes};
use crate::state::Rest;

const LANDING: &str = include_str!("landing.html");

macro_rules! files {
    ($($path:literal),* $(,)?) => {
        &[$((concat!("/console/", $path), include_str!(concat!("../../console/", $path)))),*]
    };
}

/// The console's files, each with its path.
const CONSOLE_FILES: &[(&str, &str)] = files![
    "actions.js",
    "api.js",
    "app.js",
    "attention.js",
    "bytes.js",
    "commands.js",
    "components.js",
    "dialogs.js",
    "diff.js",
    "docs.js",
    "dom.js",
    "drafts.js",
    "errors.js",
    "frame.js",
    "json.js",
    "main.js",
    "palette.js",
    "polling.js",
    "sign-in.js",
    "style.css",
    "table.js",
    "value-field.js",
    "views/access.js",
    "views/clients.js",
    "views/config-data.js",
    "views/configuration.js",
    "views/dead-letters.js",
    "views/edits.js",
    "views/elections.js",
    "views/flags.js",
    "views/history.js",
    "views/item-form.js",
    "views/items.js",
    "views/key-search.js",
    "views/keys.js",
    "views/locks.js",
    "views/overview.js",
    "views/publishing.js",
    "views/queues.js",
    "views/quotas.js",
    "views/releases.js",
    "views/rollout.js",
    "views/sessions.js",
    "views/tokens.js",
    "views/values.js",
];

pub(crate) const HTML: &str = "text/html; charset=utf-8";
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// The content security policy, which only lets a page contact the member that served it. Our pages
/// display data stored by other clients, so we also forbid inline scripts and framing.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";

/// The content security policy for `/docs`. It allows inline styles, because Scalar injects them
/// when it renders the page. No other page gets this exception, since injected styles can be used
/// to disguise a page.
const DOCS_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'unsafe-inline'; \
    connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'";

/// Returns the routes that explain problems.
pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Page;
        problem_pages::list =>
            callers: Everybody, effect: Read, holds: Nothing, scope: None, audit: Read;
        problem_pages::show =>
            callers: Everybody, effect: Read, holds: Nothing, scope: None, audit: Read;
    }
}

/// Returns the pages and files that aren't operations, each with its path. `openapi` renders the
/// OpenAPI document, and isn't called until the document is first requested.
pub(crate) fn files(openapi: fn() -> String) -> Vec<(String, MethodRouter)> {
    let console = include_str!("../../console/index.html");
    let pages = [
        ("/", get(landing)),
        (
            "/openapi.json",
            file("application/json", move || openapi().into()),
        ),
        ("/console", file(HTML, move || console.into())),
        ("/docs", docs()),
        ("/docs/scalar.js", file(JAVASCRIPT, scalar)),
        // A trailing slash would break the relative links on these pages.
        ("/console/", get(|| redirect_to("../console"))),
        ("/docs/", get(|| redirect_to("../docs"))),
    ];
    let mut files = Vec::from(pages.map(|(path, page)| (path.to_owned(), page)));
    for &(path, text) in CONSOLE_FILES {
        files.push((
            path.to_owned(),
            file(media_type_of(path), move || text.into()),
        ));
    }
    files
}

/// Serves the API reference page.
fn docs() -> MethodRouter {
    file(HTML, || include_str!("docs.html").into()).route_layer(map_response(
        |page: Response| async { ([(CONTENT_SECURITY_POLICY, DOCS_POLICY)], page) },
    ))
}

/// Returns the script that renders the API reference.
fn scalar() -> Bytes {
    let script = scalar_api_reference::get_asset("scalar.js");
    script.expect("the crate has this file").into()
}

fn media_type_of(path: &str) -> &'static str {
    if path.ends_with(".css") {
        "text/css; charset=utf-8"
    } else {
        JAVASCRIPT
    }
}

/// Returns the headers that we send with every page.
pub(crate) const fn headers(media_type: &'static str) -> [(HeaderName, &'static str); 5] {
    [
        (CONTENT_TYPE, media_type),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        (CACHE_CONTROL, "no-cache"),
    ]
}

/// Serves a file that never changes, responding with 304 if the browser already has it. `load`
/// isn't called until the first request, so unused files don't cost any memory.
fn file(
    media_type: &'static str,
    load: impl Fn() -> Bytes + Clone + Send + Sync + 'static,
) -> MethodRouter {
    let loaded = Arc::new(OnceCell::new());
    let cache = compression::Cache::default();
    let load_with_tag = move || {
        let content = load();
        (tag_of(&content), content)
    };
    get(move |request: HeaderMap| async move {
        let (tag, content) = loaded
            .get_or_init(|| async { block_in_place(load_with_tag) })
            .await;
        // The ETag is weak because the compressed and uncompressed forms share it.
        let headers = (
            headers(media_type),
            [(ETAG, format!("W/{tag}"))],
            [(VARY, "accept-encoding")],
        );
        if is_cached(&request, tag) {
            return (StatusCode::NOT_MODIFIED, headers, ()).into_response();
        }
        (headers, Extension(cache), content.clone()).into_response()
    })
}

pub(crate) fn tag_of(content: impl AsRef<[u8]>) -> String {
    let digest = Sha256::digest(content);
    let number = digest
        .iter()
        .take(8)
        .fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
    format!("\"{number:016x}\"")
}

async fn redirect_to(address: &'static str) -> impl IntoResponse {
    (StatusCode::SEE_OTHER, [(LOCATION, address)])
}

/// Serves the landing page. Its example commands use the address that the browser connected to.
async fn landing(Extension(rest): Extension<Rest>, head: Parts) -> impl IntoResponse {
    let scheme = if rest.call().is_secured() {
        "https"
    } else {
        "http"
    };
    (
        headers(HTML),
        LANDING.replace(
            "{origin}",
            &format!("{scheme}://{}", sanitize(authority(&head))),
        ),
    )
}

/// Returns `authority` unchanged if it's safe to embed in markup, and a default address otherwise.
fn sanitize(authority: &str) -> &str {
    let is_plain = authority
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte));
    if is_plain && !authority.is_empty() {
        authority
    } else {
        "localhost:2379"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sanitize_replaces_authority_containing_markup() {
        for (authority, expected) in [
            ("quorate.test:2379", "quorate.test:2379"),
            ("[::1]:2379", "[::1]:2379"),
            ("<b>", "localhost:2379"),
            ("", "localhost:2379"),
        ] {
            assert_eq!(sanitize(authority), expected);
        }
    }
}
