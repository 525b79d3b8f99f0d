//! Routes for operators and their tools over plain HTTP: health, version, metrics. Paths, bodies
//! and status codes are etcd's.

mod health;
mod method;
mod probes;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::http::header::{CONTENT_TYPE, VARY};
use axum::response::IntoResponse;
use axum::routing::any;
use model::{Alarm, Identity, KeyRange, RangeRequest};
use node::{Error, Handle, Stall};

use crate::metrics::{Format, Metrics};
use crate::ops::method::GetOnly;
use crate::version;

/// The queries that determine the health of a member. [`Handle`] implements them.
pub(crate) trait Member: Clone + Send + Sync + 'static {
    /// Whether a leader is known.
    fn has_leader(&self) -> bool;

    /// Whether the member has a vote, is a replica, or is a spare that the cluster does not need as
    /// a voter.
    fn has_settled_role(&self) -> bool;

    /// The reason why the member makes no progress, if it is stalled.
    fn stall(&self) -> Option<Stall>;

    /// Whether the store is damaged, or its disk has failed.
    fn has_store_failed(&self) -> bool;

    /// All alarms.
    fn alarms(&self) -> Result<Vec<Alarm>, Error>;

    /// Tries to read a key.
    fn try_read(&self, consistency: Consistency) -> impl Future<Output = Result<(), Error>> + Send;
}

/// Consistency of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consistency {
    /// Shows that this member works.
    Serializable,
    /// Shows that the cluster works.
    Linearizable,
}

impl Member for Handle {
    fn has_leader(&self) -> bool {
        self.status().leader.is_some()
    }

    /// With an even number of voters, a spare is about to become a voter. An operator who restarts
    /// members one by one has to wait for that.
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

/// State of the routes.
#[derive(Clone)]
pub(crate) struct Ops<M> {
    member: M,
    metrics: Arc<Metrics>,
}

/// The routes for operators.
pub(crate) fn router<M: Member>(member: M, metrics: Arc<Metrics>) -> Router {
    Router::new()
        .route("/health", any(health::health::<M>))
        .route("/livez", any(probes::livez::<M>))
        .route("/livez/{check}", any(probes::livez::<M>))
        .route("/readyz", any(probes::readyz::<M>))
        .route("/readyz/{check}", any(probes::readyz::<M>))
        .route("/version", any(versions))
        .route("/metrics", any(metrics_page::<M>))
        .with_state(Ops { member, metrics })
}

/// Whether a request asks for the health of the member. Such a request has a response even when its
/// address has reached its limits. An orchestrator can share the address with a client that reads
/// no responses, and would otherwise end a healthy member.
pub(crate) fn is_probe(path: &str) -> bool {
    ["/health", "/livez", "/readyz"]
        .iter()
        .any(|probe| path.starts_with(probe))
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
    headers: HeaderMap,
) -> impl IntoResponse {
    let format = Format::accepted(&headers);
    (
        [(CONTENT_TYPE, format.content_type()), (VARY, "accept")],
        ops.metrics.page(format).await,
    )
}
