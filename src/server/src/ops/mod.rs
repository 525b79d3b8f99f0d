//! Serves the plain HTTP routes that operators use for health, version, and metrics. Their paths,
//! bodies, and status codes match etcd's.

mod health;
mod method;
mod probes;
mod scrapers;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_TYPE, VARY};
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use model::{Alarm, Identity, KeyRange, RangeRequest};
use node::{Error, Handle, Stall};

use crate::call::{Call, admit};
use crate::metrics::{Format, Metrics};
use crate::ops::method::GetOnly;
pub(crate) use crate::ops::scrapers::Scrapers;
use crate::version;

/// The questions that health checks ask about a member. [`Handle`] implements this.
pub(crate) trait Member: Clone + Send + Sync + 'static {
    /// Returns whether the member knows of a leader.
    fn has_leader(&self) -> bool;

    /// Returns whether the member is a voter, a replica, or a spare. A spare only counts if it
    /// isn't needed as a voter.
    fn has_settled_role(&self) -> bool;

    /// Returns why the member isn't making progress, if it's stalled.
    fn stall(&self) -> Option<Stall>;

    /// Returns whether the store is corrupt or its disk has failed.
    fn has_store_failed(&self) -> bool;

    fn alarms(&self) -> Result<Vec<Alarm>, Error>;

    fn try_read(&self, consistency: Consistency) -> impl Future<Output = Result<(), Error>> + Send;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consistency {
    /// Proves that this member is working.
    Serializable,
    /// Proves that the cluster is working.
    Linearizable,
}

impl Member for Handle {
    fn has_leader(&self) -> bool {
        self.status().leader.is_some()
    }

    /// An even number of voters means that a spare is about to be promoted, and a rolling restart
    /// has to wait for that.
    fn has_settled_role(&self) -> bool {
        let voters = self
            .cluster()
            .members()
            .iter()
            .filter(|member| member.votes)
            .count();
        self.cluster().has_vote()
            || self.cluster().is_replica()
            || !self.cluster().is_learner() && !voters.is_multiple_of(2)
    }

    fn stall(&self) -> Option<Stall> {
        Handle::stall(self)
    }

    fn has_store_failed(&self) -> bool {
        self.maintenance().has_store_failed()
    }

    fn alarms(&self) -> Result<Vec<Alarm>, Error> {
        self.maintenance().alarms()
    }

    async fn try_read(&self, consistency: Consistency) -> Result<(), Error> {
        let key = KeyRange::Single(bytes::Bytes::from_static(b"health"));
        let read = RangeRequest {
            serializable: consistency == Consistency::Serializable,
            ..RangeRequest::new(key)
        };
        self.range(&Identity::cluster(), read).await.map(drop)
    }
}

#[derive(Clone)]
pub(crate) struct Ops<M> {
    member: M,
    metrics: Arc<Metrics>,
    scrapers: Scrapers,
}

pub(crate) fn router<M: Member>(member: M, metrics: Arc<Metrics>, scrapers: Scrapers) -> Router {
    Router::new()
        .route("/health", any(health::health::<M>))
        .route("/livez", any(probes::livez::<M>))
        .route("/livez/{check}", any(probes::livez::<M>))
        .route("/readyz", any(probes::readyz::<M>))
        .route("/readyz/{check}", any(probes::readyz::<M>))
        .route("/version", any(versions))
        .route("/metrics", any(metrics_page::<M>))
        .with_state(Ops {
            member,
            metrics,
            scrapers,
        })
}

/// The middleware that admits requests that have no checks of their own, such as those for
/// [`router`].
pub(crate) async fn admitted(request: Request, next: Next) -> Response {
    let (mut head, body) = request.into_parts();
    let mut call = Call::take_from(&mut head);
    if let Err(rejection) = admit(&mut call, &mut head).await {
        return rejection.into_response(call.account());
    }
    head.extensions.insert(call);
    next.run(Request::from_parts(head, body)).await
}

async fn versions(_: GetOnly) -> impl IntoResponse {
    let body = format!(
        r#"{{"etcdserver":"{}","etcdcluster":"{}","storage":"{}"}}"#,
        version::SERVER,
        version::CLUSTER,
        version::STORAGE
    );
    ([(CONTENT_TYPE, "application/json")], body)
}

async fn metrics_page<M: Member>(
    _: GetOnly,
    State(ops): State<Ops<M>>,
    mut request: Parts,
) -> impl IntoResponse {
    let format = Format::accepted(&request.headers);
    let namespaces = ops.scrapers.namespaces_for(&mut request).await;
    (
        [(CONTENT_TYPE, format.content_type()), (VARY, "accept")],
        ops.metrics.page(format, namespaces).await,
    )
}
