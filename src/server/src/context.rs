//! Holds the state that the server and its APIs share.

use coordination::Coordinator;

use crate::access::Access;
use crate::draining::Draining;
use crate::metrics::ApiMetrics;
use crate::options::Options;
use crate::rates::{AddressRates, QuotaUsage, UserRates};
use crate::wake_queue::WakeQueues;

/// The state that a member's APIs share.
#[derive(Debug)]
pub struct ApiContext {
    /// Provides access to the member and its recipes.
    pub coordinator: Coordinator,
    /// The server's options.
    pub options: Options,
    /// The shutdown signal, which terminates streams and waiting requests.
    pub draining: Draining,
    /// Each namespace's quota usage, across all APIs.
    pub quota_usage: QuotaUsage,
    /// The metrics that the APIs record.
    pub metrics: ApiMetrics,
    pub(crate) access: Access,
    pub(crate) address_rates: AddressRates,
    pub(crate) user_rates: UserRates,
    pub(crate) wake_queues: WakeQueues,
}

impl ApiContext {
    /// Creates the shared state for a member's APIs.
    ///
    /// This doesn't need a listener or spawn any tasks, so simulations can use it too.
    #[must_use]
    pub fn new(coordinator: Coordinator, options: Options, draining: Draining) -> Self {
        let (hosts, origins) = (options.hosts.clone(), options.origins.clone());
        Self {
            access: Access::new(hosts, origins, coordinator.handle().config()),
            address_rates: AddressRates::new(options.requests_per_second),
            user_rates: UserRates::new(options.requests_per_second_per_user),
            quota_usage: QuotaUsage::default(),
            wake_queues: WakeQueues::default(),
            metrics: ApiMetrics::new(coordinator.handle().traffic()),
            coordinator: coordinator.with_draining(draining.clone()),
            options,
            draining,
        }
    }
}
