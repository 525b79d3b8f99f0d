//! Command `confirm-recovery`.

use client::Method;
use serde_json::json;

use crate::context::Context;
use crate::exit::Exit;
use crate::recipes::rest::{Document, call};

pub(crate) async fn confirm(context: &Context, former: u64) -> Result<(), Exit> {
    let path = format!("cluster/recoveries/{former:x}/confirmation");
    call(context, Method::PUT, &path, None).await?;
    context.out.show(&Document {
        json: json!({ "confirmed": true }),
        lines: |_| "the recovery is confirmed\n".to_owned(),
    })
}
