//! Configuration over REST: drafts, releases, labels and rollouts for operators; reads, streams and
//! reports for clients.
//!
//! Operators edit the draft of a set, and publish numbered releases. Clients read releases through
//! labels. `recipes::config` decides each command. This module checks requests, composes commands
//! and renders responses.
//!
//! Secrets are encrypted before they are proposed. They are decrypted only for a response that asks
//! for them (`configuration::secret`).

pub(crate) mod cache;
pub(crate) mod changes;
pub(crate) mod clients;
pub(crate) mod counts;
pub(crate) mod counts_cache;
pub(crate) mod document;
pub(crate) mod draft;
pub(crate) mod draft_items;
pub(crate) mod edits;
pub(crate) mod effective;
pub(crate) mod feed;
pub(crate) mod feed_task;
pub(crate) mod flags;
pub(crate) mod item;
pub(crate) mod layers;
pub(crate) mod releases;
pub(crate) mod schema;
pub(crate) mod set;
pub(crate) mod set_list;
pub(crate) mod shared;
pub(crate) mod state;
pub(crate) mod transfer;
pub(crate) mod watch;

use crate::deletion;
use crate::routes::{Routes, routes};

use flags::{events as flag_events, ofrep};
use releases::{labels, publish, rollout};

/// The routes that exist once in every namespace.
pub(crate) fn routes() -> Routes {
    Routes::default()
        .routes(routes!(set_list::list => Readers))
        .routes(routes!(effective::show => Readers, deletion::config => Writers))
        .routes(routes!(watch::watch => Readers))
        .routes(routes!(edits::show => Readers, edits::edit => Writers, edits::reset => Writers))
        .routes(routes!(
            draft_items::show => Readers,
            draft_items::put => Writers,
            draft_items::delete => Writers
        ))
        .routes(routes!(schema::show => Readers, schema::put => Writers, schema::delete => Writers))
        .routes(routes!(releases::list => Readers, publish::publish => Publishers))
        .routes(routes!(releases::show => Readers, deletion::release => Publishers))
        .routes(routes!(releases::compare => Readers))
        .routes(routes!(labels::list => Readers))
        .routes(routes!(
            labels::show => Readers,
            labels::put => Publishers,
            labels::delete => Publishers
        ))
        .routes(routes!(rollout::show => Readers))
        .routes(routes!(rollout::pause => Publishers))
        .routes(routes!(rollout::resume => Publishers))
        .routes(routes!(rollout::promote => Publishers))
        .routes(routes!(rollout::abort => Publishers))
        .routes(routes!(clients::list => Readers))
        .routes(routes!(clients::acknowledge => Owners))
        .routes(routes!(transfer::export => Readers))
        .routes(routes!(transfer::import => Writers))
        .routes(routes!(ofrep::evaluate_all => Readers))
        .routes(routes!(ofrep::evaluate_one => Readers))
        .routes(routes!(flag_events::follow => Readers))
}
