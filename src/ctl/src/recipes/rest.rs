//! Sends requests to the REST API and prints the responses. Paths are relative to the namespace.

use std::slice::from_ref;

use client::{Method, RawRequest};
use etcd_client::pb::{Member, MemberListRequest};
use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use rest_model::{Listing, MeDocument};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::context::Context;
use crate::exit::Exit;
use crate::namespace::Namespace;
use crate::printable;
use crate::show::{Show, Style, Table};

/// The table columns for lists, in display order. A column only appears if at least one item has
/// that field.
const COLUMNS: &str = "kind name owner state id ttl messages in_flight delayed cron time_zone \
    queue next_at version status expected error released_at author live labels message namespace \
    scopes prefix keys created_by expires_at";

/// A JSON response from the REST API, along with its text for people.
///
/// Prefer [`show`], which escapes the text. Use this directly for line diffs and for values that
/// scripts capture. Those are only escaped when they're going to [a terminal](printable::data).
pub(crate) struct Document {
    pub(crate) json: Value,
    pub(crate) text: String,
}

impl Show for Document {
    fn simple(&self, _: Style) -> Vec<u8> {
        self.text.clone().into_bytes()
    }

    fn fields(&self) -> Option<String> {
        let item = |item: &Value| match item {
            Value::Object(fields) => {
                fields
                    .iter()
                    .map(|(name, value)| format!("{name:?} : {value}\n"))
                    .collect::<String>()
                    + "\n"
            }
            value => format!("{value}\n"),
        };
        Some(
            self.json
                .as_array()
                .map_or(from_ref(&self.json), Vec::as_slice)
                .iter()
                .map(item)
                .collect(),
        )
    }

    fn json(&self, _: Style) -> Option<String> {
        Some(self.json.to_string())
    }

    fn table(&self) -> Option<Table> {
        let pair = |(name, value): (&String, &Value)| vec![name.clone(), summary(value)];
        Some(match &self.json {
            Value::Array(items) => {
                let is_used = |column: &&str| items.iter().any(|item| item.get(column).is_some());
                let head: Vec<_> = COLUMNS.split(' ').filter(is_used).collect();
                let row =
                    |item: &Value| head.iter().map(|column| summary(&item[*column])).collect();
                Table {
                    rows: items.iter().map(row).collect(),
                    head,
                }
            }
            Value::Object(fields) => Table {
                head: vec!["field", "value"],
                rows: fields.iter().map(pair).collect(),
            },
            value => Table {
                head: vec!["value"],
                rows: vec![vec![plain(value)]],
            },
        })
    }
}

/// Prints `json`, using `lines` for the simple format.
///
/// Control characters in strings are escaped before `lines` sees them, so another client can't
/// forge lines of output.
pub(crate) fn show<T: DeserializeOwned>(
    context: &Context,
    json: Value,
    lines: impl FnOnce(&T) -> String,
) -> Result<(), Exit> {
    let text = lines(&parse(&printable::json(&json))?);
    context.out.show(&Document { json, text })
}

/// Prints a list like [`show`], using `line` for each item.
pub(crate) fn show_each<T: DeserializeOwned>(
    context: &Context,
    items: Vec<Value>,
    line: fn(&T) -> String,
) -> Result<(), Exit> {
    show(context, items.into(), |items: &Vec<T>| {
        items.iter().map(line).collect()
    })
}

/// Reads a response as the document `T`.
pub(crate) fn parse<T: DeserializeOwned>(json: &Value) -> Result<T, Exit> {
    T::deserialize(json).map_err(|error| {
        Exit::failed(printable::line(&format!(
            "unexpected response from the member: {error}"
        )))
    })
}

/// Formats a value on a single line, omitting any object fields that are empty.
pub(crate) fn summary(value: &Value) -> String {
    let is_empty = |value: &Value| value.is_null() || value.as_object().is_some_and(Map::is_empty);
    match value {
        Value::Null => String::new(),
        Value::Object(fields) => fields
            .iter()
            .filter(|(_, value)| !is_empty(value))
            .map(|(name, value)| field(name, value))
            .collect::<Vec<_>>()
            .join(", "),
        value => plain(value),
    }
}

/// Formats a field's name and value as part of a line.
pub(crate) fn field(name: &str, value: &Value) -> String {
    match value {
        Value::Object(_) => format!("{name} ({})", summary(value)),
        Value::String(text) => format!("{name} {}", list_item(text)),
        value => format!("{name} {value}"),
    }
}

/// Formats a string without quotes, and any other value as JSON.
pub(crate) fn plain(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Formats an optional field, or returns nothing if it's missing.
pub(crate) fn cell(field: Option<impl ToString>) -> String {
    field.map(|field| field.to_string()).unwrap_or_default()
}

/// Formats `text` as one of several fields on a line.
///
/// Text that could be misread as extra fields, such as the name `b, owner root`, is quoted.
pub(crate) fn list_item(text: &str) -> String {
    if text.contains([',', '"', '(', ')']) {
        Value::from(text).to_string()
    } else {
        text.to_owned()
    }
}

/// Percent-encodes `name` so that it forms a single path segment.
pub(crate) fn escaped(name: &str) -> PercentEncode<'_> {
    utf8_percent_encode(name, NON_ALPHANUMERIC)
}

/// Fetches the document at `path`, which is relative to the namespace.
pub(crate) async fn get<T: DeserializeOwned>(context: &Context, path: &str) -> Result<T, Exit> {
    parse(&call(context, Method::GET, path, None).await?)
}

/// Sends a request to `path`, which is relative to the namespace, and returns the response body.
pub(crate) async fn call(
    context: &Context,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, Exit> {
    let request = request(context, method, path)?;
    match body {
        Some(body) => send(request.json(body)).await,
        None => send(request).await,
    }
}

/// Calls [`send`] with an idempotency key, which lets the SDK retry even a PUT or DELETE when the
/// outcome is unknown.
///
/// If a duplicate request could still do harm, the member rejects the idempotency key.
pub(crate) async fn send_with_key(request: RawRequest) -> Result<Value, Exit> {
    send(with_key(request)).await
}

pub(crate) fn with_key(request: RawRequest) -> RawRequest {
    let key: u128 = rand::random();
    request.header("idempotency-key", &format!("{key:032x}"))
}

/// Sends the request and returns the response's JSON, or null if the response has no body.
pub(crate) async fn send(request: RawRequest) -> Result<Value, Exit> {
    let response = request.await?;
    if response.body.is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(&response.body)
        .map_err(|error| Exit::failed(format!("failed to parse the response as JSON: {error}")))
}

/// Fetches every page of a list and returns the items. `path` may already include a query string.
pub(crate) async fn list<T: DeserializeOwned>(
    context: &Context,
    path: &str,
) -> Result<Vec<T>, Exit> {
    let mut all = Vec::new();
    for page in pages(context, path).await? {
        all.extend(parse::<Listing<T>>(&page)?.items);
    }
    Ok(all)
}

/// Fetches every page of a document. `path` may already include a query string.
pub(crate) async fn pages(context: &Context, path: &str) -> Result<Vec<Value>, Exit> {
    let mut all = Vec::new();
    let first = format!(
        "{path}{}limit=1000",
        if path.contains('?') { '&' } else { '?' }
    );
    let mut next = Some(first.clone());
    while let Some(path) = next {
        let page = call(context, Method::GET, &path, None).await?;
        let token = page["next_page_token"].as_str();
        next = token.map(|token| format!("{first}&page_token={token}"));
        all.push(page);
    }
    Ok(all)
}

/// Returns the namespace that the member actually uses for our requests, which may come from the
/// access token.
pub(crate) async fn effective_namespace(context: &Context) -> Result<Namespace, Exit> {
    let me: MeDocument;
    let mut name = context.namespace.as_ref().and_then(Namespace::chosen);
    if name.is_none() && context.config.token.is_some() {
        me = get(context, "me").await?;
        name = me.namespace.as_deref();
        if name.is_none() && me.subject.is_some() {
            return Err(Exit::failed(
                "OIDC tokens have no default namespace; pass --ns or set QUORATE_NAMESPACE",
            ));
        }
    }
    Namespace::parse(name.unwrap_or("default")).map_err(Exit::failed)
}

/// Prints a hint to stderr after an empty result, saying which namespace we searched.
///
/// The search itself succeeded, so if we can't look up the namespace, we just skip the hint.
pub(crate) async fn explain_empty(context: &Context) {
    if let Ok(namespace) = effective_namespace(context).await {
        eprintln!(
            "nothing found in namespace {}; use --ns to look in a different one",
            namespace.name()
        );
    }
}

/// Returns the members that serve clients. We need the etcd API to find them, so behind a path
/// prefix, this prints a warning and returns none.
pub(crate) async fn serving_members(context: &Context) -> Result<Vec<Member>, Exit> {
    let Ok(client) = context.client() else {
        eprintln!("warning: only one member was asked, because an endpoint has a path prefix");
        return Ok(Vec::new());
    };
    let request = MemberListRequest { linearizable: true };
    let mut members = client.member_list(request).await?.members;
    members.retain(|member| !member.is_learner);
    Ok(members)
}

/// Sends a GET request for `path` to a specific member, using its advertised client URL.
pub(crate) async fn get_from<T: DeserializeOwned>(
    context: &Context,
    member: &Member,
    path: &str,
) -> Result<T, Exit> {
    let is_https = |url: &String| url.starts_with("https://");
    // If the user is connecting over TLS, we must never send their credentials to another member in
    // plaintext.
    let needs_tls = context.config.tls.is_some() || context.config.endpoints.iter().any(is_https);
    let mut urls = member.client_ur_ls.iter();
    let Some(url) = urls.find(|url| is_https(url) || !needs_tls) else {
        return Err(Exit::failed(
            "the member doesn't advertise a usable client URL",
        ));
    };
    send(context.sdk_at(url)?.request(Method::GET, path))
        .await
        .and_then(|json| parse(&json))
        .map_err(|exit| Exit::failed(format!("{url}: {}", exit.text.unwrap_or_default())))
}

/// Builds a request for `path`, which is relative to the namespace.
pub(crate) fn request(context: &Context, method: Method, path: &str) -> Result<RawRequest, Exit> {
    Ok(context.sdk()?.request(method, path))
}

/// Deletes something whose absence is an error. The first attempt gets the whole timeout, since a
/// retry would find that a slow first attempt had already deleted it.
pub(crate) async fn delete_existing(context: &Context, path: &str) -> Result<(), Exit> {
    let request = request(context, Method::DELETE, path)?;
    send_with_key(request.attempt_timeout(context.config.request_timeout)).await?;
    Ok(())
}
