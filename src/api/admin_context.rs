//! The interface through which admin APIs read the metadata and call the controller.

use std::sync::Arc;

use crate::gate::Gate;
use corelog_base::config::BrokerConfig;
use corelog_base::model::NodeId;
use corelog_controller::ControllerClient;
use corelog_metadata::MetadataImage;
use corelog_tiering::Store;

/// Gives the admin APIs access to the cluster metadata and to the controller. This is a trait so that tests can run the handlers without a
/// whole broker.
pub trait AdminContext: Gate {
    /// The newest metadata image that the shard has received. It may list new partitions that return NOT_LEADER_OR_FOLLOWER until they are open.
    /// While its disk hangs, this node cannot replicate the metadata log, so this is then an image that the active controller sent directly.
    fn image(&self) -> Arc<MetadataImage>;

    /// The brokers that have probably just died: this node has just lost its connection to them, but the metadata does not show them as fenced yet.
    fn suspected_brokers(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn config(&self) -> Arc<BrokerConfig>;

    /// The name of the listener that the client connected to.
    fn listener(&self) -> &str;

    fn controller(&self) -> &ControllerClient;

    /// The object store of tiered storage.
    fn store(&self) -> Option<Store> {
        None
    }
}
