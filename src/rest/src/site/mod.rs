//! Pages for browsers: the start page, the console, and the description of the API. The pages about
//! problems are in `problem/pages.rs`.
//!
//! All files are part of the binary, and a page contacts only the member. Links are relative, so
//! that the pages also work behind a proxy that adds a path.

use api::{Secured, authority};
use axum::Router;
use axum::extract::Request;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH, LOCATION,
    REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, get};
use sha2::{Digest, Sha256};

use crate::state::Rest;

const LANDING: &str = include_str!("landing.html");

/// The description of the API in two versions of OpenAPI. Tests in `openapi/` compare both with the
/// handlers.
const DESCRIPTIONS: [(&str, &str); 2] = [
    (
        "/openapi.json",
        include_str!("../../../../openapi/openapi.json"),
    ),
    (
        "/openapi-3.2.json",
        include_str!("../../../../openapi/openapi-3.2.json"),
    ),
];

macro_rules! files {
    ($($path:literal),* $(,)?) => { [$((concat!("/console/", $path), include_str!(concat!("../../console/", $path)))),*] };
}

/// The files of the console, with their paths.
const FILES: [(&str, &str); 26] = files![
    "style.css",
    "main.js",
    "api.js",
    "app.js",
    "attention.js",
    "dom.js",
    "palette.js",
    "parts.js",
    "table.js",
    "typing.js",
    "views/access.js",
    "views/clients.js",
    "views/configuration.js",
    "views/elections.js",
    "views/flags.js",
    "views/items.js",
    "views/keys.js",
    "views/locks.js",
    "views/overview.js",
    "views/publishing.js",
    "views/queues.js",
    "views/reference.js",
    "views/releases.js",
    "views/rollout.js",
    "views/rules.js",
    "views/sessions.js",
];

pub(crate) const HTML: &str = "text/html; charset=utf-8";

/// The content security policy: a page may only contact the member that served it. Pages show data
/// that other clients have stored. So the policy forbids inline scripts and framing.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The routes of all pages.
pub(crate) fn routes() -> Router<Rest> {
    let pages = Router::new()
        .route("/", get(landing))
        .route(
            "/console",
            file(HTML, include_str!("../../console/index.html")),
        )
        // Relative links of the page would not work with the slash.
        .route("/console/", get(|| redirect_to("../console")))
        .route("/docs", get(|| redirect_to("console#//reference")))
        .route("/docs/", get(|| redirect_to("../console#//reference")));
    let pages = FILES.into_iter().fold(pages, |pages, (path, text)| {
        let is_style = path.ends_with(".css");
        let media_type = if is_style {
            "text/css; charset=utf-8"
        } else {
            "text/javascript; charset=utf-8"
        };
        pages.route(path, file(media_type, text))
    });
    DESCRIPTIONS.into_iter().fold(pages, |pages, (path, text)| {
        pages.route(path, file("application/json", text))
    })
}

/// The headers of every page.
pub(crate) const fn headers(media_type: &'static str) -> [(HeaderName, &'static str); 5] {
    [
        (CONTENT_TYPE, media_type),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        (CACHE_CONTROL, "no-cache"),
    ]
}

/// Serves a file. The answer is 304 if the browser has it.
fn file(media_type: &'static str, text: &'static str) -> MethodRouter<Rest> {
    let tag = tag_of(text);
    get(move |asked: HeaderMap| async move {
        let known = asked.get(IF_NONE_MATCH).and_then(|tags| tags.to_str().ok());
        let is_known = known.is_some_and(|tags| tags.contains(&tag));
        let (status, text) = if is_known {
            (StatusCode::NOT_MODIFIED, "")
        } else {
            (StatusCode::OK, text)
        };
        (status, headers(media_type), [(ETAG, tag)], text)
    })
}

/// The ETag of a content.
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

/// The start page. Its commands have the address that the browser used.
async fn landing(request: Request) -> impl IntoResponse {
    let scheme = if request.extensions().get::<Secured>().is_some() {
        "https"
    } else {
        "http"
    };
    (
        headers(HTML),
        LANDING.replace(
            "{origin}",
            &format!("{scheme}://{}", shown(authority(&request))),
        ),
    )
}

/// The authority of a URL, if it cannot contain markup; otherwise a default.
fn shown(authority: &str) -> &str {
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
    fn an_address_is_never_markup() {
        for (authority, expected) in [
            ("quorate.test:2379", "quorate.test:2379"),
            ("[::1]:2379", "[::1]:2379"),
            ("<b>", "localhost:2379"),
            ("", "localhost:2379"),
        ] {
            assert_eq!(shown(authority), expected);
        }
    }
}
