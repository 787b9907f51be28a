//! The registration that a broker sends to the controller at each start. The archived layout of these types is part of the file format: see
//! `MetadataRecord`.

use super::member::DirectoryId;
use super::partition::Loss;
use corelog_base::config::HostPort;
use corelog_base::model::{BrokerEpoch, NodeId};
use corelog_io::planted::Planted;

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Registration {
    pub node: NodeId,
    pub directory: DirectoryId,
    /// The broker epoch: the index of the metadata log entry that added this registration.
    pub epoch: BrokerEpoch,
    /// Identifies the process that registered.
    pub incarnation: u128,
    /// The last broker epoch in which the broker was unfenced with this data directory, or 0 if there was none. The broker saves its epoch in
    /// the directory before it is unfenced, so a directory with a lower saved epoch is outdated, for example restored from a backup.
    pub served_epoch: BrokerEpoch,
    pub rack: Option<String>,
    /// The name and the advertised address of each client listener.
    pub listeners: Vec<(String, HostPort)>,
    pub shard_count: u16,
    pub ending: Ending,
    /// A fenced broker leads no partitions and is hidden from clients. Either it has not opened its logs yet, or its session has expired.
    pub is_fenced: bool,
}

/// How the broker's previous process ended, which determines what its logs may lack (KIP-966). The variants are ordered by how much may be lost.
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
    /// The process died but the machine kept running, so all written data is intact.
    Killed,
    /// The machine has rebooted or its volume was mounted again, so unsynced data may be lost.
    PowerLost,
    /// The broker had no previous incarnation, or that incarnation used another data directory.
    NewDirectory,
}

impl Registration {
    pub fn listener(&self, name: &str) -> Option<&HostPort> {
        self.listeners
            .iter()
            .find(|(it, _)| it.eq_ignore_ascii_case(name))
            .map(|(_, address)| address)
    }

    /// The registration of an unfenced broker, for tests.
    #[cfg(any(test, feature = "testing"))]
    pub fn example(node: NodeId, rack: Option<String>) -> Self {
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
