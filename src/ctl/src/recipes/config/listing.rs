//! Lists all of a release's values for `config get` and `config follow`.
//!
//! Someone could save a listing and pass it to `config apply`, so we mark it like an export if it
//! contains secrets.

use client::Release;
use serde_json::Value;

use crate::exit::Exit;
use crate::recipes::config::{live, secret_mark};
use crate::recipes::rest::Document;
use crate::show::{Format, Printer};
use crate::{printable, stdout};

/// Prints the values in the printer's format.
pub(super) fn show(out: Printer, release: &Release) -> Result<(), Exit> {
    live::name_binary(release);
    if out.format == Format::Json {
        return stdout::write(printable::lines(&json_line(release)).as_bytes());
    }
    let json = release.values.clone().into();
    let text = live::items(&printable::json(&json));
    out.show(&Document { json, text })?;
    if has_secrets(release) {
        stdout::write(secret_mark::add_comment("").as_bytes())?;
    }
    Ok(())
}

/// Formats the values as one line of JSON.
pub(super) fn json_line(release: &Release) -> String {
    let object = Value::from(release.values.clone()).to_string();
    if has_secrets(release) {
        secret_mark::add_to_json(&object) + "\n"
    } else {
        object + "\n"
    }
}

fn has_secrets(release: &Release) -> bool {
    let mut keys = release.values.keys();
    keys.any(|key| live::is_secret(release, key))
}
