//! Reads published releases through the SDK, which prefers a member that has a quorum.

use std::io::stderr;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::{Builder, Release};
use dial::host_name;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::watch;
use tracing_subscriber::filter::LevelFilter;

use crate::connect::with_token_file;
use crate::context::{Context, build};
use crate::exit::Exit;
use crate::printable;
use crate::recipes::rest::plain;

/// The media type of items stored with `--file`.
pub(crate) const FILE: &str = "application/octet-stream";

pub(crate) const BASE64_NOTICE: &str = "binary items shown as base64";

/// A model that uses no keys, so the SDK accepts every release. Only our commands know which keys
/// the user's program needs.
#[derive(Deserialize)]
pub(crate) struct Unbound {}

/// Returns a client builder configured with the name that will appear in rollouts.
///
/// This also sends the SDK's warnings to stderr, such as those about a stale member, a rejected
/// release, or a missing permission.
pub(crate) fn client(
    context: &Context,
    name: Option<&str>,
    token_file: Option<&Path>,
) -> Result<Builder, Exit> {
    let warnings = tracing_subscriber::fmt()
        .with_max_level(LevelFilter::WARN)
        .with_target(false)
        .with_ansi(false)
        .with_writer(stderr);
    let _ = warnings.try_init();
    let name = name.map_or_else(host_name, str::to_owned);
    let config = with_token_file(context.config.clone(), token_file)?;
    Ok(context.sdk_builder_for(&config).name(&name))
}

/// Reads the live release once, without taking part in rollouts.
pub(crate) async fn read(context: &Context, set: &str, reveals: bool) -> Result<Release, Exit> {
    let (sender, received) = watch::channel(None);
    let quorate = build(client(context, None, None)?)?;
    let _settings = quorate
        .config::<Unbound>(set)
        .secrets(reveals)
        .reports(false)
        .apply_release(move |release| Ok(sender.send(Some(release.clone()))?))
        .await?;
    let release = received.borrow().clone();
    Ok(release.expect("the start has passed a release"))
}

/// Prints the names of any hidden secrets to stderr.
pub(crate) fn name_hidden(release: &Release) {
    if !release.secrets.is_empty() {
        eprintln!(
            "secrets not shown: {} (use --secrets to include them)",
            printable::line(&release.secrets.join(", "))
        );
    }
}

/// Prints the names of any binary items to stderr, for output that can only show them as base64.
pub(crate) fn name_binary(release: &Release) {
    let keys = release.values.keys();
    name_keys(BASE64_NOTICE, keys.filter(|key| is_binary(release, key)));
}

/// Prints `notice` and `keys` to stderr, unless there are no keys.
pub(crate) fn name_keys(notice: &str, keys: impl IntoIterator<Item = impl AsRef<str>>) {
    let keys = keys.into_iter().map(|key| printable::line(key.as_ref()));
    let keys: Vec<String> = keys.collect();
    if !keys.is_empty() {
        eprintln!("{notice}: {}", keys.join(", "));
    }
}

/// Returns the error for a release that hides a key the program has been receiving.
pub(crate) fn now_secret(key: &str) -> String {
    format!(
        "{} is now a secret and would no longer be passed to the program; restart this client \
         with --secrets",
        printable::line(key)
    )
}

pub(crate) fn is_secret(release: &Release, key: &str) -> bool {
    release.items.get(key).is_some_and(|item| item.secret)
}

/// Returns whether the item was published as a whole file, which may or may not be text.
pub(crate) fn is_file(release: &Release, key: &str) -> bool {
    let item = release.items.get(key);
    item.is_some_and(|item| item.content_type.as_deref() == Some(FILE)) || is_binary(release, key)
}

/// Returns whether the item isn't valid UTF-8, in which case its value is base64.
pub(crate) fn is_binary(release: &Release, key: &str) -> bool {
    let item = release.items.get(key);
    item.is_some_and(|item| item.encoding.as_deref() == Some("base64"))
}

/// Returns the bytes that were published as the item with this `key` and `value`.
pub(crate) fn bytes(release: &Release, key: &str, value: &Value) -> Result<Vec<u8>, String> {
    if !release.items.contains_key(key) {
        return Err("the server's response is missing metadata for an item".to_owned());
    }
    let text = plain(value);
    if is_binary(release, key) {
        return STANDARD.decode(text).map_err(|error| error.to_string());
    }
    Ok(text.into_bytes())
}

/// Formats one line per item.
pub(crate) fn items(values: &Value) -> String {
    let items = values.as_object().into_iter().flatten();
    items
        .map(|(key, value)| format!("{key}={}\n", plain(value)))
        .collect()
}
