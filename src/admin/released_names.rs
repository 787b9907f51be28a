//! Keeps released names working. New code calls the functions that these forward to.

use crate::readiness::Readiness;
use crate::server::{AdminError, AdminServer};
use corelog_base::config::{BrokerConfig, HostPort};
use corelog_base::metrics::MetricsRegistry;
use corelog_controller::ClusterWatch;
use std::sync::Arc;

impl AdminServer {
    /// Listens on `listener` and serves from a new thread. That thread inherits the caller's CPU affinity, so call this from a thread
    /// that is not pinned to a core.
    pub fn start(
        listener: &HostPort,
        metrics: MetricsRegistry,
        readiness: Arc<Readiness>,
        cluster: ClusterWatch,
        config: BrokerConfig,
        connections_max: usize,
    ) -> Result<Self, AdminError> {
        Self::start_with_registry(
            listener,
            metrics,
            readiness,
            cluster,
            config,
            connections_max,
            None,
        )
    }
}
