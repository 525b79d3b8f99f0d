//! Implements the `confirm-recovery` and `raise-revision` commands.

use client::{Method, Quorate};
use serde_json::json;

use crate::confirmation::ask_to_continue;
use crate::context::{Context, build};
use crate::exit::Exit;
use crate::recipes::rest::{Document, send_with_key, with_key};

const RAISE_WARNING: &str = "This will raise the revision to a number about 14 digits long, and \
     all new fencing tokens will be just as large. Any system that stores fencing tokens must \
     use 64-bit integers. This can't be undone.";

pub(crate) async fn confirm(context: &Context, former: u64) -> Result<(), Exit> {
    let path = format!("cluster/recoveries/{former:x}/confirmation");
    send_with_key(client(context)?.request(Method::PUT, &path)).await?;
    context.out.show(&Document {
        json: json!({ "confirmed": true }),
        text: "recovery confirmed\n".to_owned(),
    })
}

pub(crate) async fn raise_revision(context: &Context, is_confirmed: bool) -> Result<(), Exit> {
    if !is_confirmed {
        eprintln!("{RAISE_WARNING}");
        ask_to_continue().map_err(|error| Exit::failed(error.to_string()))?;
    }
    let client = client(context)?;
    let response = with_key(client.request(Method::POST, "cluster/revision/raise")).await?;
    let revision: i64 = response
        .headers
        .get("revision")
        .and_then(|value| value.to_str().ok()?.parse().ok())
        .ok_or_else(|| Exit::failed("the server's response has no valid Revision header"))?;
    context.out.show(&Document {
        json: json!({ "revision": revision }),
        text: format!(
            "raised the revision to {revision}\nNext, run: quorate compaction {revision}\n"
        ),
    })
}

/// Returns a client whose timeout is long enough to try every endpoint.
///
/// Members of the abandoned cluster may still be running without a quorum. Recovery requests are
/// safe to repeat, so unlike other writes, they fail over when an endpoint doesn't respond.
fn client(context: &Context) -> Result<Quorate, Exit> {
    let config = &context.config;
    let timeout = config
        .endpoints
        .iter()
        .map(|_| config.request_timeout)
        .sum();
    build(context.sdk_builder().timeout(timeout))
}
