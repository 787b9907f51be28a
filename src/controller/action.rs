//! The side effects that the controller's state machine asks its caller to perform.

use std::sync::Arc;

use super::command::Execution;
use super::log::Save;
use corelog_base::config::HostPort;
use corelog_metadata::MetadataImage;
use corelog_peer::PeerMessage;

/// A side effect that the controller asks its caller to perform. The caller must perform actions in order.
pub enum Action {
    Send(HostPort, PeerMessage),
    /// Call `MetadataLog::save` and pass the result to `Controller::on_saved`. The controller issues no other save until then.
    Save(Save, Arc<MetadataImage>),
    /// Send this image to the shards.
    Publish(Arc<MetadataImage>),
    Reply(Execution),
}
