use std::sync::Arc;

use crate::config::BrokerConfig;
use crate::controller::ControllerClient;
use crate::metadata::MetadataImage;

/// What the admin APIs see and ask: the metadata as this shard has it, and the controller. A trait, so that they are tested
/// against a controller without shards.
pub trait AdminContext {
    fn image(&self) -> Arc<MetadataImage>;

    fn config(&self) -> Arc<BrokerConfig>;

    /// The name of the listener that the client came by.
    fn listener(&self) -> &str;

    fn controller(&self) -> &ControllerClient;
}
