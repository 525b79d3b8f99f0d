//! The media types of exports and imports: JSON and YAML.

use axum::extract::{FromRequest, Request};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, VARY};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use configuration::transfer::Transfer;
use configuration::yaml::{read_yaml, write_yaml};
use model::Revision;

use crate::middleware::envelope::REVISION;
use crate::problem::{Kind, Problem};
use crate::request::body::{self, LARGE_JSON_BYTES_MAX};
use crate::request::conditions::accepts;
use crate::request::reply::reply;

const YAML: &str = "application/yaml";

/// A format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Json,
    Yaml,
}

impl Format {
    /// The format that `Accept` names; JSON by default.
    pub(crate) fn accepted(headers: &HeaderMap) -> Self {
        if accepts(headers, YAML) {
            Self::Yaml
        } else {
            Self::Json
        }
    }

    /// The format that `Content-Type` names; JSON by default.
    fn from_body(headers: &HeaderMap) -> Result<Self, Problem> {
        match body::essence(headers).as_str() {
            "" | "application/json" => Ok(Self::Json),
            YAML | "application/x-yaml" | "text/yaml" => Ok(Self::Yaml),
            _ => {
                let detail =
                    format!("the body must come with Content-Type: application/json or {YAML}");
                Err(Problem::new(Kind::UnsupportedMediaType, detail))
            }
        }
    }

    /// Renders an export.
    pub(crate) fn response(
        self,
        transfer: &Transfer,
        revision: Revision,
    ) -> Result<Response, Problem> {
        let body = match self {
            Self::Json => return Ok(reply(StatusCode::OK, revision, [], transfer)),
            Self::Yaml => write_yaml(transfer)?,
        };
        let headers = [
            (CONTENT_TYPE, HeaderValue::from_static(YAML)),
            (REVISION, revision.get().into()),
            (CACHE_CONTROL, HeaderValue::from_static("no-store")),
            (VARY, HeaderValue::from_static("accept")),
        ];
        Ok((headers, body).into_response())
    }
}

/// The body of an import, in any format, not parsed.
pub(crate) struct ImportBody {
    format: Format,
    body: Bytes,
}

impl<S: Sync> FromRequest<S> for ImportBody {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &S) -> Result<Self, Problem> {
        let format = Format::from_body(request.headers())?;
        let body = match format {
            Format::Json => body::read_json(request, LARGE_JSON_BYTES_MAX).await?,
            Format::Yaml => {
                body::read(
                    request.into_body(),
                    LARGE_JSON_BYTES_MAX,
                    Kind::RequestTooLarge,
                )
                .await?
            }
        };
        Ok(Self { format, body })
    }
}

impl ImportBody {
    /// Parses the sets. This can take seconds.
    pub(crate) fn read(&self) -> Result<Transfer, Problem> {
        match self.format {
            Format::Json => body::parse(&self.body),
            Format::Yaml => Ok(read_yaml(&self.body)?),
        }
    }
}
