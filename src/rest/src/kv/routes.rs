//! The route table of plain keys.

use crate::kv::{self, list, watch, write};
use crate::operation::Target;
use crate::routes::{Route, routes};

/// The operations on keys.
pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Keys;
        kv::show: Readers, Read, Waiter, scope "read", audit Read;
        write::put: Writers, Write, Nothing, scope "write", audit Routine, retry Never;
        write::delete: Writers, Write, Nothing, scope "write", audit Routine, retry Never;
        kv::show_entry: Readers, Read, Waiter, scope "read", audit Read;
        list::list: Readers, Read, Nothing, scope "read", audit Read;
        watch::watch: Readers, Read, Stream, scope "read", audit Read;
    }
}
