//! Command `confirm-recovery`.

use client::Method;

use crate::context::Context;
use crate::exit::Exit;
use crate::recipes::rest::call;

pub(crate) async fn confirm(context: &Context, former: u64) -> Result<(), Exit> {
    let path = format!("cluster/recoveries/{former:x}/confirmation");
    call(context, Method::PUT, &path, None).await?;
    Ok(())
}
