//! The route table of the lists over all kinds.

use crate::lists::{events, resources};
use crate::operation::Target;
use crate::routes::{Route, routes};

/// The operations that search and follow lists.
pub(crate) fn table() -> Vec<Route> {
    routes! {
        Target::Lists;
        resources::list: Readers, Read, Nothing, scope "read", audit Read;
        events::follow: Readers, Read, Stream, scope "read", audit Read;
    }
}
