//! The message that a node sends to all other nodes before each heartbeat while its disk is slow, hung or offline. A healthy node never sends it.

use corelog_metadata::{BrokerFault, ImageVersion};

/// The state of a node's slow, hung or offline disk. The archived (rkyv) layout is the wire format.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct DiskTrouble {
    /// The node's data directory.
    pub directory: String,
    /// `None`: the disk is only slow so far.
    pub fault: Option<BrokerFault>,
    /// How long the disk has made no progress.
    pub stall_ms: u64,
    /// The broker asks to be fenced. It has given up its lease, the period in which it can rely on not being fenced.
    pub has_stepped_aside: bool,
    /// The version of the newest metadata image that the node has, in its metadata log or only in memory.
    pub known_version: ImageVersion,
}
