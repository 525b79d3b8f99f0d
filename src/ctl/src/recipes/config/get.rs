//! Implements `config get`, which prints one item, lists all of them, or exports them.

use client::Release;

use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{ConfigFormat, ConfigGet};
use crate::recipes::config::export::{self, Secrets};
use crate::recipes::config::formats::Values;
use crate::recipes::config::{listing, live};
use crate::recipes::rest::{Document, plain};
use crate::show::Format;
use crate::{printable, stdout};

pub(super) async fn run(context: &Context, flags: &ConfigGet) -> Result<(), Exit> {
    let release = live::read(context, &flags.set, flags.secrets).await?;
    if let Some(key) = &flags.item {
        return show_item(context, &flags.set, &release, key);
    }
    live::name_hidden(&release);
    match flags.format {
        Some(format) => show_export(&release, format),
        None => listing::show(context.out, &release),
    }
}

fn show_item(context: &Context, set: &str, release: &Release, key: &str) -> Result<(), Exit> {
    if release.secrets.iter().any(|secret| secret == key) {
        return Err(Exit::failed(format!(
            "{key} is a secret; use --secrets to reveal it"
        )));
    }
    let value = release.values.get(key);
    let value = value
        .ok_or_else(|| Exit::absent(format!("key {key} not found in the live release of {set}")))?;
    if live::is_file(release, key) && context.out.format == Format::Simple {
        let bytes = live::bytes(release, key, value).map_err(Exit::failed)?;
        return stdout::write(&printable::data(bytes));
    }
    if live::is_binary(release, key) {
        live::name_keys(live::BASE64_NOTICE, [key]);
    }
    context.out.show(&Document {
        json: value.clone(),
        text: plain(value) + "\n",
    })
}

fn show_export(release: &Release, format: ConfigFormat) -> Result<(), Exit> {
    let items = release.values.clone().into_iter();
    let (files, values): (Values, Values) = items.partition(|(key, _)| live::is_file(release, key));
    live::name_keys(
        "file items not exported (use \"config get APP/ENV KEY\" to save one)",
        files.keys(),
    );
    let secrets = if values.keys().any(|key| live::is_secret(release, key)) {
        Secrets::Included
    } else {
        Secrets::Absent
    };
    let text = export::write(values, format, secrets).map_err(Exit::failed)?;
    stdout::write(&printable::data(text.into_bytes()))
}
