//! The messages that a session has in flight. The holds on its lease lead to them.

use model::Rejection;
use percent_encoding::percent_decode_str;
use recipes::ResourceKind;
use recipes::names::{Namespace, SessionId};
use recipes::sync::HOLDS;
use serde::Serialize;
use tokio::task::coop::consume_budget;
use utoipa::ToSchema;

use crate::request::resource::Resource;
use crate::session::claims::CLAIMS_MAX;
use crate::state::ReadAt;

/// A message that a session has taken and not settled.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SessionDelivery {
    /// Path of the queue.
    #[schema(examples("/v1/queues/jobs"))]
    resource: String,
    /// Id of the delivery, for `…/claims/{claim}`.
    #[schema(examples("0000000000001842.1845"))]
    claim: String,
}

/// The deliveries of a session, without those that the caller may not read.
pub(crate) async fn deliveries_of(
    at: ReadAt<'_>,
    namespace: &Namespace,
    session: SessionId,
) -> Result<Vec<SessionDelivery>, node::Error> {
    let mut deliveries = Vec::new();
    for key in at.rest.handle.leases().keys(session.lease()) {
        consume_budget().await;
        let Some((queue, message)) = message_of_hold(namespace, &key) else {
            continue;
        };
        match at.key(key.clone()).await {
            // Another session may have taken the message meanwhile.
            Ok(Some(hold)) if hold.lease == session.lease() => deliveries.push(SessionDelivery {
                resource: queue.url(),
                claim: format!("{message}.{}", hold.create_revision),
            }),
            Ok(_) | Err(node::Error::Rejected(Rejection::PermissionDenied)) => {}
            Err(error) => return Err(error),
        }
        if deliveries.len() == CLAIMS_MAX {
            break;
        }
    }
    Ok(deliveries)
}

/// The queue and the id of the message, if `key` is a hold in `namespace`.
fn message_of_hold<'k>(namespace: &Namespace, key: &'k [u8]) -> Option<(Resource, &'k str)> {
    let queues = format!("/{}/_meta/queues/", namespace.as_str());
    let (name, rest) = str::from_utf8(key)
        .ok()?
        .strip_prefix(&queues)?
        .split_once('/')?;
    let name = percent_decode_str(name).decode_utf8().ok()?;
    let queue = Resource::new(namespace.clone(), ResourceKind::Queues, &name).ok()?;
    Some((queue, rest.strip_prefix(HOLDS)?))
}
