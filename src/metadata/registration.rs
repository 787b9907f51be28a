//! What a broker tells the cluster at each start. These types are archived as they stand: see `MetadataRecord`.

use super::member::DirectoryId;
use super::partition::Loss;
use crate::config::HostPort;
use crate::io::planted::Planted;
use crate::model::{BrokerEpoch, NodeId};

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Registration {
    pub node: NodeId,
    pub directory: DirectoryId,
    /// The version of the image that it came with.
    pub epoch: BrokerEpoch,
    /// Of the process that registered.
    pub incarnation: u128,
    /// The last one in which this directory was unfenced; 0 if none. The directory has saved it before that, or is an older copy.
    pub served_epoch: BrokerEpoch,
    pub rack: Option<String>,
    /// The name of each listener, and what its clients connect to.
    pub listeners: Vec<(String, HostPort)>,
    pub shard_count: u16,
    pub ending: Ending,
    /// It leads nothing, and clients are not told of it: it has not opened its logs yet, or its session has ended.
    pub is_fenced: bool,
}

/// How a broker's life before this one ended, which says what its logs may lack (KIP-966); the later the more.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub enum Ending {
    Clean,
    /// The machine went on, so that what was written is there.
    Killed,
    /// The machine has started anew: what was not synced may be gone.
    PowerLost,
    /// There was none, or it had another directory.
    NewDirectory,
}

/// Where a UUID has its version (RFC 9562).
const UUID_VERSION_SHIFT: u32 = 76;

impl Registration {
    /// An incarnation of this release. The layout has no field for what a broker supports, and earlier releases draw a version 4 UUID
    /// that nobody looks into, so this release identifies itself by version 8, the one for custom formats.
    pub fn new_incarnation(random: u128) -> u128 {
        random & !(0xf << UUID_VERSION_SHIFT) | 8 << UUID_VERSION_SHIFT
    }

    /// Whether the broker runs a release without `compression.type` and `segment.jitter.ms`.
    pub fn predates_recompression(&self) -> bool {
        self.incarnation >> UUID_VERSION_SHIFT & 0xf == 4
    }

    pub fn listener(&self, name: &str) -> Option<&HostPort> {
        self.listeners
            .iter()
            .find(|(it, _)| it.eq_ignore_ascii_case(name))
            .map(|(_, address)| address)
    }

    /// A broker that serves.
    #[cfg(test)]
    pub(crate) fn example(node: NodeId, rack: Option<String>) -> Self {
        let address = HostPort {
            host: "broker.example".into(),
            port: 19092,
        };
        Self {
            node,
            directory: DirectoryId(node.0 as u128),
            epoch: BrokerEpoch(1),
            incarnation: 0,
            served_epoch: BrokerEpoch(1),
            rack,
            listeners: vec![("PLAINTEXT".into(), address)],
            shard_count: 1,
            ending: Ending::Clean,
            is_fenced: false,
        }
    }
}

impl Ending {
    pub(super) fn loss(self) -> Loss {
        match self {
            Self::Clean | Self::Killed => Loss::Nothing,
            Self::PowerLost if Planted::PowerLostStaysElectable.is_here() => Loss::Nothing,
            Self::PowerLost => Loss::Something,
            Self::NewDirectory => Loss::Everything,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::Killed => "killed",
            Self::PowerLost => "power lost",
            Self::NewDirectory => "new directory",
        }
    }
}
