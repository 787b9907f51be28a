//! The interface through which admin APIs read the metadata and call the controller.

use std::sync::Arc;

use crate::gate::Gate;
use corelog_base::config::BrokerConfig;
use corelog_base::model::NodeId;
use corelog_controller::ControllerClient;
use corelog_metadata::MetadataImage;
use corelog_tiering::Store;

/// What the admin APIs see and ask: the metadata as this shard has it, and the controller. A trait, so that they are tested
/// against a controller without shards.
pub trait AdminContext: Gate {
    /// The newest image that the shard has received. Its new partitions answer NOT_LEADER_OR_FOLLOWER until they are open.
    /// While the disk hangs, this is the image that the active controller has relayed.
    fn image(&self) -> Arc<MetadataImage>;

    /// The brokers that are unfenced in the image and have probably just died.
    fn suspected_brokers(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn config(&self) -> Arc<BrokerConfig>;

    /// The name of the listener that the client came by.
    fn listener(&self) -> &str;

    fn controller(&self) -> &ControllerClient;

    /// The object store of tiered storage.
    #[doc(hidden)]
    fn store(&self) -> Option<Store> {
        None
    }
}
