//! Defines the contents of one frame of the metadata log. The rkyv layout of these types is the file format, so changing it requires a new
//! `frame::FRAME_VERSION`.

use super::change::{BadChange, Change, image_of};
use corelog_base::model::{BrokerEpoch, NodeId, TopicId};
use corelog_metadata::{DirectoryId, Ending, ImageVersion, MetadataImage};
use corelog_peer::{Entry, Snapshot};

/// The Raft state that one atomic write makes durable. Merging all writes with `absorb` gives a `Save` that holds the whole durable state.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Save {
    pub state: NodeState,
    /// A Raft snapshot of the metadata, which replaces all earlier snapshots and entries. A node that has never stored one is not in a cluster.
    pub snapshot: Option<Snapshot>,
    /// These replace all existing entries from the index of the first one onwards.
    pub entries: Vec<Entry>,
}

/// Raft's hard state (term, vote, commit index) and this node's identity. They are stored together, so that a node that loses its votes also
/// loses the directory id under which it cast them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct NodeState {
    pub node: NodeId,
    pub directory: DirectoryId,
    /// The broker's lifecycle state.
    pub lifecycle: LifecycleState,
    /// The broker epoch that `lifecycle` refers to. 0 before the first registration.
    pub epoch: BrokerEpoch,
    pub term: u64,
    /// The Raft id that this node voted for, or 0.
    pub vote: u64,
    pub commit: u64,
}

/// Whether the broker was last running, recovering its logs or cleanly stopped. The next start uses this to decide whether data may have been
/// lost. So the stored value is overwritten only after the broker has reported to the controller how its previous run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum LifecycleState {
    Unused,
    Running {
        boot_id: u128,
    },
    Stopped,
    /// Log recovery may have truncated acknowledged records, and the broker has not yet reported that to the controller.
    Recovering,
}

#[derive(Debug, thiserror::Error)]
#[error("entry {index} cannot follow the log's last entry {last_index}")]
pub struct Gap {
    index: u64,
    last_index: u64,
}

impl LifecycleState {
    /// Returns how the previous incarnation ended. `boot_id` identifies the current boot and mount: if it has changed since the broker was
    /// running, the page cache was lost.
    pub fn ending(self, boot_id: u128) -> Ending {
        match self {
            Self::Unused => Ending::NewDirectory,
            Self::Stopped => Ending::Clean,
            Self::Running { boot_id: then } if then == boot_id => Ending::Killed,
            Self::Running { .. } | Self::Recovering => Ending::PowerLost,
        }
    }
}

impl Save {
    /// The topics that the committed entries after the snapshot delete.
    pub fn deleted_topics(&self) -> impl Iterator<Item = TopicId> {
        (self.entries.iter())
            .filter(|entry| entry.index <= self.state.commit)
            .filter_map(|entry| Change::decode(&entry.change).ok())
            .flat_map(|change| Vec::from_iter(change.deleted_topics()))
    }

    pub fn of_new_directory(node: NodeId) -> Self {
        let state = NodeState {
            node,
            directory: DirectoryId::random(),
            lifecycle: LifecycleState::Unused,
            epoch: BrokerEpoch(0),
            term: 0,
            vote: 0,
            commit: 0,
        };
        Self {
            state,
            snapshot: None,
            entries: Vec::new(),
        }
    }

    /// Builds the first write of a node that joins a cluster, from the snapshot that lists it as a member.
    pub fn of_first_snapshot(state: NodeState, snapshot: Snapshot) -> Self {
        Self {
            state: NodeState {
                term: snapshot.term,
                commit: snapshot.index,
                ..state
            },
            snapshot: Some(snapshot),
            entries: Vec::new(),
        }
    }

    pub(super) fn absorb(&mut self, next: Self) -> Result<(), Gap> {
        self.state = next.state;
        if next.snapshot.is_some() {
            (self.snapshot, self.entries) = (next.snapshot, Vec::new());
        }
        let base = self.snapshot.as_ref().map_or(0, |it| it.index);
        let mut last_index = base + self.entries.len() as u64;
        for entry in next.entries {
            let index = entry.index;
            if index <= base || index > last_index + 1 {
                return Err(Gap { index, last_index });
            }
            self.entries.truncate((index - base - 1) as usize);
            self.entries.push(entry);
            last_index = index;
        }
        let index = self.state.commit;
        (base..=last_index)
            .contains(&index)
            .then_some(())
            .ok_or(Gap { index, last_index })
    }

    /// Builds the image from the snapshot and all entries that are known to be committed.
    pub(super) fn image(&self) -> Result<Option<MetadataImage>, BadChange> {
        let Some(snapshot) = &self.snapshot else {
            return Ok(None);
        };
        let mut image = image_of(snapshot)?;
        for entry in self
            .entries
            .iter()
            .take_while(|it| it.index <= self.state.commit)
        {
            image = image.apply(&Change::decode(&entry.change)?.records)?;
        }
        Ok(Some(image.at_version(ImageVersion(self.state.commit))))
    }
}
