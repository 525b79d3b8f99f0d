//! Command `confirm-recovery`.

use client::Method;
use serde_json::json;

use crate::context::Context;
use crate::exit::Exit;
use crate::recipes::rest::{Document, send_with_key};

pub(crate) async fn confirm(context: &Context, former: u64) -> Result<(), Exit> {
    let path = format!("cluster/recoveries/{former:x}/confirmation");
    // Members of the former cluster may still run without a quorum. The request can be repeated, so
    // it leaves a silent endpoint, unlike other writes, and gets the time to try each.
    let config = &context.config;
    let timeout = config
        .endpoints
        .iter()
        .map(|_| config.request_timeout)
        .sum();
    let client = context.sdk_builder().timeout(timeout).build()?;
    send_with_key(client.request(Method::PUT, &path)).await?;
    context.out.show(&Document {
        json: json!({ "confirmed": true }),
        lines: |_| "the recovery is confirmed\n".to_owned(),
    })
}
