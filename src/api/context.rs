//! The context that every request handler receives. It gives access to the controller, and to the shard (per-core thread) of the connection.

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use crate::gate::GateState;
use crate::records::fetch_session_cache::ConnectionSession;
use crate::throttle::Throttle;
use corelog_base::config::BrokerConfig;
use corelog_base::model::{NodeId, Principal, TopicId};
use corelog_controller::ClusterWatch;
use corelog_metadata::{MetadataImage, Topic};
use corelog_shard::runtime::Shard;

use super::admin_context::AdminContext;
use corelog_controller::ControllerClient;

/// Each connection has its own context. Cloning is cheap.
#[derive(Clone)]
pub struct ApiContext {
    pub shard: Rc<Shard>,
    pub controller: ControllerClient,
    pub cluster: ClusterWatch,
    /// The name of the listener that accepted this connection.
    pub listener: Rc<str>,
    /// The client's address.
    pub client_host: IpAddr,
    /// The authenticated user. It is set before the first request is dispatched and never changes.
    pub principal: Principal,
    /// Whether the connection's fetches have reached the log end, so that the next fetch will probably have to wait for new records.
    pub is_tailing: Rc<Cell<bool>>,
    pub gate: GateState,
    pub fetch_session: Rc<ConnectionSession>,
    pub throttle: Rc<Throttle>,
}

impl ApiContext {
    pub fn topic(&self, name: &str) -> Option<Arc<Topic>> {
        self.shard.newest_image().topic(name).cloned()
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<Arc<Topic>> {
        self.shard.newest_image().topic_by_id(id).cloned()
    }
}

impl AdminContext for ApiContext {
    fn image(&self) -> Arc<MetadataImage> {
        let relayed = self.cluster.disk_health().relayed_image();
        relayed.unwrap_or_else(|| self.shard.newest_image())
    }

    fn suspected_brokers(&self) -> Vec<NodeId> {
        let now = self.shard.clock().monotonic();
        self.cluster
            .disconnects()
            .suspects(self.image().nodes(), now)
    }

    fn config(&self) -> Arc<BrokerConfig> {
        self.shard.config()
    }

    fn listener(&self) -> &str {
        &self.listener
    }

    fn controller(&self) -> &ControllerClient {
        &self.controller
    }

    fn store(&self) -> Option<corelog_tiering::Store> {
        self.shard.store().cloned()
    }
}
