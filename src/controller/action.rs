use std::sync::Arc;

use super::command::Execution;
use super::log::Save;
use crate::config::HostPort;
use crate::metadata::MetadataImage;
use crate::peer::PeerMessage;

/// What the controller wants done, in this order.
pub enum Action {
    Send(HostPort, PeerMessage),
    /// For `MetadataLog::save`, whose result goes to `Controller::on_saved`. No second one comes before that.
    Save(Save, Arc<MetadataImage>),
    /// The shards are to follow this image.
    Publish(Arc<MetadataImage>),
    Reply(Execution),
}
