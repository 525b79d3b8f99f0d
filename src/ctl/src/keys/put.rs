//! Implements the `put`, `del`, and `compaction` commands.

use std::io::Read;

use bytes::Bytes;
use etcd_client::pb::{CompactionRequest, DeleteRangeRequest, PutRequest};

use crate::argument;
use crate::context::Context;
use crate::exit::Exit;
use crate::flags::{Compaction, Del, Put};
use crate::keys::get::{Range, prefix_range, range};
use crate::keys::in_parts;
use crate::number::signed;
use crate::spinner;
use crate::stdout::write;

pub(crate) async fn put(context: &Context, flags: &Put) -> Result<(), Exit> {
    let mut request = request(context, flags)?;
    if flags.words.len() < 2 && !flags.ignore_value {
        let mut value = Vec::new();
        std::io::stdin()
            .lock()
            .read_to_end(&mut value)
            .map_err(|error| Exit::io(&error))?;
        request.value = value.into();
    }
    context
        .out
        .show_message(&context.client()?.put(request).await?)
}

/// Builds a put request from the flags, leaving the value empty if none was given. Transactions use
/// this too.
pub(crate) fn request(context: &Context, flags: &Put) -> Result<PutRequest, Exit> {
    let Some((key, values)) = flags.words.split_first() else {
        return Err(Exit::bad_args(
            "put command needs 1 argument and input from stdin or 2 arguments",
        ));
    };
    if flags.ignore_value && !values.is_empty() {
        return Err(Exit::bad_args(
            "put command needs only 1 argument when 'ignore-value' is set",
        ));
    }
    if values.len() > 1 && !context.is_etcdctl {
        return Err(Exit::bad_args(format!(
            "put takes a key and one value, but got {} values; put quotes around a value that \
             contains spaces",
            values.len()
        )));
    }
    let lease = signed(&flags.lease, 16)
        .map_err(|error| Exit::bad_args(format!("bad lease ID ({error}), expecting ID in Hex")))?;
    Ok(PutRequest {
        key: argument::bytes(key),
        value: values.first().map(argument::bytes).unwrap_or_default(),
        lease,
        prev_kv: flags.prev_kv,
        ignore_value: flags.ignore_value,
        ignore_lease: flags.ignore_lease,
    })
}

pub(crate) async fn del(context: &Context, flags: &Del) -> Result<(), Exit> {
    let request = del_request(context, flags)?;
    let response = if flags.in_parts {
        if request.range_end.is_empty() {
            return Err(Exit::bad_args(
                "--in-parts requires a range, not a single key; add --prefix to treat the key as \
                 a prefix and delete all matching keys",
            ));
        }
        in_parts::delete(&context.config, (request.key, request.range_end)).await?
    } else {
        context.client()?.delete(request).await?
    };
    context.out.show_message(&response)
}

/// Builds a delete request from the flags. Transactions use this too.
pub(crate) fn del_request(context: &Context, flags: &Del) -> Result<DeleteRangeRequest, Exit> {
    let (key, range_end) = if flags.all {
        every_key()
    } else {
        let keys = range(&flags.words, flags.prefix, flags.from_key, "del")?;
        if !context.is_etcdctl {
            check_intent(flags, &keys)?;
        }
        keys
    };
    Ok(DeleteRangeRequest {
        key,
        range_end,
        prev_kv: flags.prev_kv,
    })
}

/// Rejects a deletion that's probably wider than the user meant it to be. Two keys look like a
/// list, and an empty prefix usually comes from an unset shell variable.
fn check_intent(flags: &Del, keys: &Range) -> Result<(), Exit> {
    match &flags.words[..] {
        _ if *keys == every_key() => Err(Exit::bad_args(
            "this would delete every key in the cluster; if that's what you want, run: quorate \
             del --all",
        )),
        [start, end] if !flags.range => Err(Exit::bad_args(format!(
            "this would delete every key from {start:?} up to {end:?}; add --range if that's what \
             you want, or delete one key at a time"
        ))),
        [_, end] if !end.is_empty() => Ok(()),
        _ if flags.range => Err(Exit::bad_args("--range requires both KEY and RANGE_END")),
        _ => Ok(()),
    }
}

fn every_key() -> Range {
    prefix_range(Bytes::new())
}

pub(crate) async fn compaction(context: &Context, flags: &Compaction) -> Result<(), Exit> {
    let [revision] = &flags.words[..] else {
        return Err(Exit::bad_args("compaction command needs 1 argument"));
    };
    let revision = signed(revision, 10).map_err(Exit::failed)?;
    let request = CompactionRequest {
        revision,
        physical: flags.physical,
    };
    spinner::during("Compacting", context.client()?.compact(request)).await?;
    write(format!("compacted revision {revision}\n").as_bytes())
}
