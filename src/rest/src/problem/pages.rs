//! Serves the human-readable pages that a problem's `type` URL points to.

use axum::extract::State;
use axum::http::header::VARY;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use rest_model::Listing;
use serde::Serialize;
use utoipa::ToSchema;

use crate::problem::{Kind, Problem};
use crate::request::conditions::accepts;
use crate::request::reply::reply;
use crate::site;
use crate::state::Rest;

/// The template for a single kind's page. `INDEX` is the template for the index page.
const PAGE: &str = include_str!("problem.html");
const INDEX: &str = include_str!("problems.html");

/// A type of error that the API can return.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ProblemKind {
    /// A relative URL that identifies the problem type and links to its documentation.
    #[schema(examples("/problems/lock-held"))]
    pub(crate) r#type: String,
    /// The machine-readable problem code.
    #[schema(examples("lock-held"))]
    pub(crate) code: &'static str,
    /// The HTTP status code returned with this problem.
    #[schema(examples(409))]
    pub(crate) status: u16,
    /// A short, human-readable summary of the problem type.
    pub(crate) title: &'static str,
    /// What the problem means and how to resolve it.
    pub(crate) text: &'static str,
    /// Whether the error is temporary, meaning that clients can retry the request automatically. A
    /// 429 error is only retryable if the response includes `retry_after`.
    pub(crate) retryable: bool,
}

impl From<Kind> for ProblemKind {
    fn from(kind: Kind) -> Self {
        Self {
            r#type: kind.type_uri(),
            code: kind.slug(),
            status: kind.status().as_u16(),
            title: kind.title(),
            text: kind.text(),
            retryable: kind.is_retryable(true),
        }
    }
}

/// List problem types. Returns every type of error that this API can produce.
#[utoipa::path(
    get,
    path = "/problems",
    operation_id = "listProblems",
    tag = "problems",
    responses((status = 200, description = "All problem types", body = Listing<ProblemKind>))
)]
pub(crate) async fn list(State(rest): State<Rest>, headers: HeaderMap) -> Response {
    if accepts(&headers, "text/html") {
        return html(index());
    }
    let items = Kind::ALL.map(ProblemKind::from).into();
    let revision = rest.handle().revision();
    let all: Listing<ProblemKind> = Listing {
        items,
        next_page_token: None,
        revision: revision.get(),
    };
    reply(StatusCode::OK, revision, [], &all)
}

/// Get a problem type. Explains what the error means and how to resolve it, as an HTML page if
/// requested from a browser.
#[utoipa::path(
    get,
    path = "/problems/{code}",
    operation_id = "getProblem",
    tag = "problems",
    params(("code" = String, Path, description = "The problem code.", example = "lock-held")),
    responses(
        (
            status = 200,
            description = "The problem type, as JSON or (with `Accept: text/html`) as an HTML page",
            body = ProblemKind
        ),
        (status = 404, description = "`not-found`"),
    )
)]
pub(crate) async fn show(
    State(rest): State<Rest>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let kind = Kind::from_slug(rest.resolved().part("code"));
    let kind = kind.ok_or_else(|| {
        Problem::new(
            Kind::NotFound,
            "unknown problem code; see /problems for the full list",
        )
    })?;
    if !accepts(&headers, "text/html") {
        return Ok(reply(
            StatusCode::OK,
            rest.handle().revision(),
            [],
            &ProblemKind::from(kind),
        ));
    }
    Ok(html(page(kind)))
}

fn html(page: String) -> Response {
    (site::headers(site::HTML), [(VARY, "accept")], page).into_response()
}

/// Renders the page for a kind of problem. The texts are constants in this crate, and their only
/// markup is code in backticks.
fn page(kind: Kind) -> String {
    let mut text = String::new();
    for (at, part) in kind.text().split('`').enumerate() {
        text += &if at % 2 == 1 {
            format!("<code>{part}</code>")
        } else {
            part.to_owned()
        };
    }
    let retry = match kind.status() {
        StatusCode::TOO_MANY_REQUESTS => "Only if the response includes Retry-After",
        _ if kind.is_retryable(true) => "Yes",
        _ => "No",
    };
    let status = kind.status();
    let words = [
        ("title", kind.title()),
        ("code", kind.slug()),
        ("status", status.as_str()),
        ("retry", retry),
        ("text", &text),
    ];
    words
        .into_iter()
        .fold(PAGE.to_owned(), |page, (name, word)| {
            page.replace(&format!("{{{name}}}"), word)
        })
}

fn index() -> String {
    let item = |kind: Kind| {
        let code = kind.slug();
        let title = kind.title();
        format!(
            "<div><dt><code>{code}</code></dt><dd><a \
             href=\"problems/{code}\">{title}</a></dd></div>"
        )
    };
    INDEX.replace("{items}", &Kind::ALL.map(item).concat())
}
