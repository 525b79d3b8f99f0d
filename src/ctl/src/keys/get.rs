//! Implements the `get` command, along with the key range handling that it shares with other
//! commands.

use std::ffi::{OsStr, OsString};

use bytes::Bytes;
use etcd_client::pb::RangeRequest;
use etcd_client::pb::range_request::{SortOrder, SortTarget};
use etcd_client::request::prefix_end;

use crate::argument;
use crate::context::Context;
use crate::exit::Exit;
use crate::flags::Get;
use crate::show::{Format, Printer, Style};

/// A first key and a range end, with the same meaning as in etcd requests.
pub(crate) type Range = (Bytes, Bytes);

pub(crate) async fn get(context: &Context, flags: &Get) -> Result<(), Exit> {
    let request = request(flags)?;
    let format = context.out.format;
    if flags.count_only && format != Format::Fields {
        return Err(Exit::bad_args(
            "--count-only is only for `--write-out=fields`",
        ));
    }
    if flags.print_value_only && format != Format::Simple {
        return Err(Exit::bad_args(
            "print-value-only is only for `--write-out=simple`",
        ));
    }
    let style = Style {
        value_only: flags.print_value_only,
        ..context.out.style
    };
    Printer { format, style }.show_message(&context.client()?.range(request).await?)
}

/// Builds a range request from the flags. Transactions use this too.
pub(crate) fn request(flags: &Get) -> Result<RangeRequest, Exit> {
    let (key, range_end) = range(&flags.words, flags.prefix, flags.from_key, "get")?;
    let serializable = match flags.consistency.as_str() {
        "l" => false,
        "s" => true,
        other => {
            return Err(Exit::bad_feature(format!(
                "unknown consistency flag {other:?}"
            )));
        }
    };
    let sort_order = match flags.order.to_ascii_uppercase().as_str() {
        "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        "" => SortOrder::None,
        _ => return Err(Exit::bad_feature(format!("bad sort order {}", flags.order))),
    };
    let sort_target = match flags.sort_by.to_ascii_uppercase().as_str() {
        "CREATE" => SortTarget::Create,
        "KEY" | "" => SortTarget::Key,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => {
            return Err(Exit::bad_feature(format!(
                "bad sort target {}",
                flags.sort_by
            )));
        }
    };
    Ok(RangeRequest {
        key,
        range_end,
        limit: flags.limit,
        revision: flags.rev,
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        serializable,
        keys_only: flags.keys_only,
        count_only: flags.count_only,
        min_mod_revision: flags.min_mod_rev,
        max_mod_revision: flags.max_mod_rev,
        min_create_revision: flags.min_create_rev,
        max_create_revision: flags.max_create_rev,
    })
}

/// Builds a range from a key, an optional range end, and the `--prefix` and `--from-key` flags.
pub(crate) fn range(
    words: &[OsString],
    prefix: bool,
    from_key: bool,
    command: &str,
) -> Result<Range, Exit> {
    if prefix && from_key {
        return Err(Exit::bad_args(
            "`--prefix` and `--from-key` cannot be set at the same time, choose one",
        ));
    }
    match words {
        [_, _] if prefix || from_key => Err(Exit::bad_args(
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
        )),
        [key] | [key, _] => Ok(bounds(key, words.get(1), prefix, from_key)),
        _ => Err(Exit::bad_args(format!(
            "{command} command needs one argument as key and an optional argument as range_end"
        ))),
    }
}

/// Returns the range from `key` to `end`. If there's no end, the flags determine whether the range
/// covers a prefix, all keys from `key` onward, or just `key` itself.
pub(crate) fn bounds(key: &OsStr, end: Option<&OsString>, prefix: bool, from_key: bool) -> Range {
    let key = argument::bytes(key);
    match end {
        Some(end) => (key, argument::bytes(end)),
        None if prefix => prefix_range(key),
        None if from_key => (
            if key.is_empty() {
                Bytes::from_static(b"\0")
            } else {
                key
            },
            Bytes::from_static(b"\0"),
        ),
        None => (key, Bytes::new()),
    }
}

/// Returns the range of keys that start with `prefix`. An empty prefix covers all keys.
pub(crate) fn prefix_range(prefix: Bytes) -> Range {
    let end = prefix_end(&prefix);
    (
        if prefix.is_empty() {
            Bytes::from_static(b"\0")
        } else {
            prefix
        },
        end,
    )
}
