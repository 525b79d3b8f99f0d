//! Defines the settings that all scenarios share.

use crate::connection::Connections;
use crate::keys::KeySpace;
use crate::load::Window;
use crate::sample::Failure;
use crate::servers::Server;

/// The amount of load, which is the same for every server.
#[derive(Clone)]
pub(crate) struct Plan {
    pub(crate) window: Window,
    /// The number of HTTP/2 connections that a scenario's clients share. We never open more than
    /// one per client.
    pub(crate) connections: usize,
    /// The keys for every scenario except the bulk one.
    pub(crate) keys: KeySpace,
    /// The number of keys in the bulk scenario, and in the cluster that a new member joins.
    pub(crate) bulk_keys: usize,
    /// The number of config subscribers.
    pub(crate) subscribers: usize,
    /// The number of outages per trial.
    pub(crate) outages: usize,
    /// The number of times we kill the leader when counting failed puts.
    pub(crate) kills: usize,
    /// The number of times we freeze the leader when counting failed puts.
    pub(crate) freezes: usize,
    /// The rate of the open loops, in operations per second.
    pub(crate) rate: u32,
    pub(crate) seed: u64,
}

impl Plan {
    pub(super) async fn connect(
        &self,
        server: &Server,
        clients: usize,
    ) -> Result<Connections, Failure> {
        Connections::open(&server.endpoints(), self.connections.min(clients)).await
    }
}
