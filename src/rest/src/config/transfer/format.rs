//! The formats of exports and imports: JSON, YAML, and an archive with a YAML file for each set.
//!
//! All have the same content. Each file of an archive is a complete import by itself.

use std::fmt;

use axum::extract::{FromRequest, Request};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, VARY};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use model::Revision;

use crate::config::transfer::archive;
use crate::config::transfer::{EXPORT_BYTES_MAX, Transfer};
use crate::middleware::envelope::REVISION;
use crate::problem::{Facts, Kind, Problem};
use crate::request::body::{self, LARGE_JSON_BYTES_MAX};
use crate::request::conditions::accepts;
use crate::request::reply::reply;

const YAML: &str = "application/yaml";

const TAR: &str = "application/x-tar";

/// Maximum number of values, and of bytes of text, to which all aliases of a request expand. A few
/// bytes of aliases within aliases can expand to a huge value.
const ALIASED_NODES_MAX: usize = 50_000;
const ALIASED_BYTES_MAX: usize = LARGE_JSON_BYTES_MAX;

/// Maximum size of an export as YAML, in one file or in several.
const YAML_BYTES_MAX: usize = 2 * EXPORT_BYTES_MAX;

/// A format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Json,
    Yaml,
    Tar,
}

impl Format {
    /// The format that `Accept` names; JSON by default.
    pub(crate) fn accepted(headers: &HeaderMap) -> Self {
        if accepts(headers, TAR) {
            Self::Tar
        } else if accepts(headers, YAML) {
            Self::Yaml
        } else {
            Self::Json
        }
    }

    /// The format that `Content-Type` names; JSON by default.
    fn of_body(headers: &HeaderMap) -> Result<Self, Problem> {
        match body::essence(headers).as_str() {
            "" | "application/json" => Ok(Self::Json),
            YAML | "application/x-yaml" | "text/yaml" => Ok(Self::Yaml),
            TAR => Ok(Self::Tar),
            _ => {
                let detail = format!(
                    "the body must come with Content-Type: application/json, {YAML} or {TAR}"
                );
                Err(Problem::new(Kind::UnsupportedMediaType, detail))
            }
        }
    }

    /// Renders the answer. `at_ms` is the time of the files in an archive.
    pub(crate) fn answer(
        self,
        transfer: Transfer,
        revision: Revision,
        at_ms: u64,
    ) -> Result<Response, Problem> {
        let (media_type, body) = match self {
            Self::Json => return Ok(reply(StatusCode::OK, revision, [], &transfer)),
            Self::Yaml => (YAML, write_yaml(&transfer, YAML_BYTES_MAX)?.into_bytes()),
            Self::Tar => (
                TAR,
                archive::write(&write_files(transfer, YAML_BYTES_MAX)?, at_ms / 1000),
            ),
        };
        let headers = [
            (CONTENT_TYPE, HeaderValue::from_static(media_type)),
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
        let format = Format::of_body(request.headers())?;
        let body = match format {
            Format::Json => body::read_json(request, LARGE_JSON_BYTES_MAX).await?,
            Format::Yaml | Format::Tar => {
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
            Format::Yaml => read_yaml("the body", &self.body, 1),
            Format::Tar => {
                let mut all = Transfer::default();
                let files = archive::read(&self.body)?;
                for (name, content) in &files {
                    all.sets.extend(read_yaml(name, content, files.len())?.sets);
                }
                Ok(all)
            }
        }
    }
}

/// Text of limited length. Indentation can make YAML a hundred times longer than JSON.
struct YamlText {
    text: String,
    bytes_max: usize,
    is_too_long: bool,
}

impl fmt::Write for YamlText {
    fn write_str(&mut self, part: &str) -> fmt::Result {
        self.is_too_long = self.text.len() + part.len() > self.bytes_max;
        if self.is_too_long {
            return Err(fmt::Error);
        }
        self.text.push_str(part);
        Ok(())
    }
}

/// Writes a file for each set. Returns their names and texts, which have at most `bytes_left` bytes
/// together.
fn write_files(
    transfer: Transfer,
    mut bytes_left: usize,
) -> Result<Vec<(String, String)>, Problem> {
    let files = transfer.sets.into_iter().map(|set| {
        let name = format!("{}/{}.yaml", set.app, set.env);
        let text = write_yaml(&Transfer { sets: vec![set] }, bytes_left)?;
        bytes_left -= text.len();
        Ok((name, text))
    });
    files.collect()
}

fn write_yaml(transfer: &Transfer, bytes_max: usize) -> Result<String, Problem> {
    let mut yaml = YamlText {
        text: String::new(),
        bytes_max,
        is_too_long: false,
    };
    let written = serde_saphyr::to_fmt_writer(&mut yaml, transfer);
    if yaml.is_too_long {
        let detail = "the configuration has more than 64 MiB as YAML; export it as JSON";
        return Err(Problem::new(Kind::ConfigTooLarge, detail));
    }
    let failure = |error| {
        Problem::new(
            Kind::Internal,
            format!("the configuration cannot be written as YAML: {error}"),
        )
    };
    written.map_err(failure)?;
    Ok(yaml.text)
}

/// Parses the sets in one of `files` files of a request.
fn read_yaml(what: &str, text: &[u8], files: usize) -> Result<Transfer, Problem> {
    let nodes_max = ALIASED_NODES_MAX / files;
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_total_scalar_bytes: 2 * text.len() + ALIASED_BYTES_MAX / files,
            max_recorded_anchor_events: nodes_max,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: nodes_max },
        // The library copies a merged value at each level of its nesting, and no budget counts
        // these copies.
        merge_keys: serde_saphyr::MergeKeyPolicy::Error,
    };
    serde_saphyr::from_slice_with_options(text, options).map_err(|error| {
        let error = error.without_snippet();
        let place = error.location();
        let facts = Facts {
            line: place.and_then(|place| usize::try_from(place.line()).ok()),
            column: place.and_then(|place| usize::try_from(place.column()).ok()),
            ..Facts::default()
        };
        Problem::invalid(format!("{what} is invalid: {error}")).with(facts)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transfer(document: &str) -> Transfer {
        serde_json::from_str(document).unwrap()
    }

    fn json(transfer: &Transfer) -> String {
        serde_json::to_string(transfer).unwrap()
    }

    #[test]
    fn every_text_is_the_same_after_a_journey_in_yaml() {
        let keys = [
            "50", "no", "~", "null", "1e3", "a: b", "# c", "---", "- x", "ü", "a/b", "<<",
        ];
        let texts = [
            "",
            " a\n  b\n",
            "a\r\nb",
            "\n\n",
            "a\t\n\n\n",
            "ü\u{7}\u{2028}",
        ];
        for text in keys.iter().chain(&texts) {
            let item = serde_json::json!({"value": text, "content_type": "text/plain"});
            let items: serde_json::Value = keys
                .iter()
                .map(|key| ((*key).to_owned(), item.clone()))
                .collect();
            let schema = serde_json::json!({"properties": {"a": {"maximum": 1.5, "enum": [text, 7, null, true]}}});
            let values: serde_json::Value = keys.iter().map(|key| (*key, *text)).collect();
            let set = serde_json::json!({"app": "shop", "env": "1", "values": values, "items": items, "schema": schema});
            let sets = serde_json::json!({"sets": [set]});
            let sent = transfer(&sets.to_string());
            let yaml = write_yaml(&sent, YAML_BYTES_MAX).unwrap();
            assert_eq!(
                json(&read_yaml("", yaml.as_bytes(), 1).unwrap()),
                json(&sent),
                "{yaml}"
            );
        }
    }

    #[test]
    fn the_files_of_an_archive_share_one_limit() {
        let sets = || transfer(r#"{"sets": [{"app": "a", "env": "b"}, {"app": "a", "env": "c"}]}"#);
        let bytes = write_files(sets(), YAML_BYTES_MAX)
            .unwrap()
            .iter()
            .map(|(_, text)| text.len())
            .sum();
        assert!(write_files(sets(), bytes).is_ok() && write_files(sets(), bytes - 1).is_err());
    }

    #[test]
    fn a_file_is_easy_to_read() {
        let sent = transfer(
            r#"{"sets": [{"app": "shop", "env": "prod", "values": {"motd": "a\nb\n", "pool.size": 50}}]}"#,
        );
        let yaml = write_yaml(&sent, YAML_BYTES_MAX).unwrap();
        assert!(
            yaml.contains("motd: |\n") && yaml.contains("pool.size: 50\n") && !yaml.contains("\\n"),
            "{yaml}"
        );
    }

    #[test]
    fn aliases_expand_to_a_bounded_amount() {
        let few = "sets:\n- {app: a, env: b, values: {x: &x [1, 2], y: *x}}\n";
        let set = &read_yaml("", few.as_bytes(), 1).unwrap().sets[0];
        assert_eq!(set.values["x"], set.values["y"]);
        let long = format!("&x \"{}\"", "x".repeat(1000));
        for (first, too_many) in [("&x [1, 2, 3, 4, 5, 6, 7, 8, 9]", 9_000), (&long, 3_000)] {
            let read = |aliases: usize| {
                // So many anchors that the number of aliases is no reason to refuse them.
                let anchors: String = (0..aliases / 9).map(|at| format!("&a{at} 0, ")).collect();
                let list = format!("{anchors}{first}{}", ", *x".repeat(aliases));
                read_yaml(
                    "",
                    format!("sets:\n- {{app: a, env: b, values: {{x: [{list}]}}}}\n").as_bytes(),
                    1,
                )
            };
            assert!(read(100).is_ok());
            assert_eq!(read(too_many).unwrap_err().kind(), Kind::InvalidRequest);
        }
    }

    #[test]
    fn merge_keys_are_refused() {
        let merged = "sets:\n- {app: a, env: b, values: {x: {<<: {y: 1}}}}\n";
        assert_eq!(
            read_yaml("", merged.as_bytes(), 1).unwrap_err().kind(),
            Kind::InvalidRequest
        );
    }

    #[test]
    fn an_error_has_its_line() {
        let refused = |text: &str| read_yaml("shop/prod.yaml", text.as_bytes(), 1).unwrap_err();
        let document = refused("sets:\n- app: shop\n  env: prod\n  itms: {}\n")
            .into_document(String::new(), Revision::FIRST);
        assert!(
            document.detail.starts_with("shop/prod.yaml is invalid")
                && document.detail.contains("itms"),
            "{}",
            document.detail
        );
        assert_eq!(document.facts.line, Some(4));
        for text in ["", "[", "sets: 7", "a: &a [*a, *a]"] {
            assert_eq!(refused(text).kind(), Kind::InvalidRequest, "{text}");
        }
    }
}
