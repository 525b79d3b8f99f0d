//! Defines how a barrier is represented in JSON.

use coordination::ReadAt;
use coordination::barrier::PartyNames;
use model::Revision;
use recipes::Resource;
use recipes::barrier::{Barrier, BarrierKeys};
use rest_model::Named;
use serde::Serialize;
use utoipa::ToSchema;

use crate::lists::Item;
use crate::state::Rest;

/// A barrier and its progress.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct BarrierState {
    /// The barrier's name, namespace, and path.
    #[serde(flatten)]
    named: Named,
    /// Whether the requested round has opened. Refers to round 1 unless the request specified a
    /// different one.
    open: bool,
    /// How many parties must arrive to open a round. Absent before the first arrival.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
    /// The current round, starting at 1. Every earlier round has opened.
    round: u64,
    /// How many parties have arrived in the current round. This goes back to 0 when a round opens.
    arrived: u64,
    /// Why the barrier was aborted, if it was. Rounds that had already opened stay open, but a wait
    /// that doesn't name a round fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    abort_reason: Option<String>,
    /// Up to 100 parties that have arrived in the current round. Only included when you GET a
    /// single barrier without `wait`.
    #[serde(skip_serializing_if = "Option::is_none")]
    arrived_parties: Option<Vec<String>>,
    /// Up to 100 parties that took part in the previous round but haven't arrived in the current
    /// one. Only included when `arrived_parties` is.
    #[serde(skip_serializing_if = "Option::is_none")]
    missing_parties: Option<Vec<String>>,
    /// The store revision at which the barrier was created. Absent if it doesn't exist yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    create_revision: Option<i64>,
    /// The store revision of this response.
    revision: i64,
}

impl BarrierState {
    /// Describes a barrier, setting `open` according to the `round` that the client asked about.
    pub(super) fn new(
        resource: &Resource,
        barrier: Option<&Barrier>,
        round: u64,
        revision: Revision,
    ) -> Self {
        Self {
            named: Named::new(resource),
            open: barrier.is_some_and(|barrier| barrier.is_open(round) == Ok(true)),
            count: barrier
                .map(|barrier| barrier.count)
                .filter(|count| *count > 0),
            round: barrier.map_or(1, |barrier| barrier.round),
            arrived: barrier.map_or(0, |barrier| barrier.arrived),
            abort_reason: barrier.and_then(|barrier| barrier.abort_reason.clone()),
            arrived_parties: None,
            missing_parties: None,
            create_revision: barrier.map(|barrier| barrier.create_revision.get()),
            revision: revision.get(),
        }
    }

    pub(super) fn with_names(self, names: PartyNames) -> Self {
        Self {
            arrived_parties: Some(names.arrived),
            missing_parties: Some(names.missing),
            ..self
        }
    }
}

impl Item for BarrierState {
    async fn read(
        at: ReadAt<'_>,
        _: &Rest,
        resource: Resource,
    ) -> Result<Option<Self>, node::Error> {
        let prefix = resource.meta();
        let barrier = at.key(BarrierKeys(&prefix).barrier()).await?;
        let progress = at.key(BarrierKeys(&prefix).progress()).await?;
        let barrier = Barrier::parse(barrier.as_ref(), progress.as_ref());
        Ok(barrier.map(|barrier| Self::new(&resource, Some(&barrier), 1, at.revision)))
    }
}
