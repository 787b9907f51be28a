//! The interface through which admin APIs read the metadata and call the controller.

use std::sync::Arc;

use crate::gate::Gate;
use corelog_base::config::BrokerConfig;
use corelog_base::model::NodeId;
use corelog_controller::ControllerClient;
use corelog_metadata::MetadataImage;
use corelog_tiering::Store;

/// Gives the admin APIs access to this shard's metadata and to the controller. This is a trait so that tests can run the handlers against
/// a controller without shards.
pub trait AdminContext: Gate {
    /// The newest metadata image that the shard has received. New partitions return NOT_LEADER_OR_FOLLOWER until they are open.
    /// While this node's disk hangs, it cannot follow the metadata log, so the active controller sends it the image directly.
    fn image(&self) -> Arc<MetadataImage>;

    /// The brokers that are unfenced in the image and have probably just died.
    fn suspected_brokers(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn config(&self) -> Arc<BrokerConfig>;

    /// The name of the listener that the client connected to.
    fn listener(&self) -> &str;

    fn controller(&self) -> &ControllerClient;

    /// The object store of tiered storage.
    #[doc(hidden)]
    fn store(&self) -> Option<Store> {
        None
    }
}
