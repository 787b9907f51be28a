//! What one frame of the metadata log holds. The archived layout is the file format: a change needs a new `frame::FRAME_VERSION`.

use super::change::{BadChange, Change, image_of};
use crate::metadata::{DirectoryId, Ending, ImageVersion, MetadataImage};
use crate::model::{BrokerEpoch, NodeId};
use crate::peer::{Entry, Snapshot};

/// What is made durable in one step; and, with all steps absorbed, all that is durable.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Save {
    pub state: NodeState,
    /// It takes the place of everything before. A node without one is in no cluster.
    pub snapshot: Option<Snapshot>,
    /// They take the place of all entries from the first one's index on.
    pub entries: Vec<Entry>,
}

/// Raft's hard state, with whose it is: a directory id never outlives its votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct NodeState {
    pub node: NodeId,
    pub directory: DirectoryId,
    pub life: Life,
    /// The registration that `life` is about; 0 before the first.
    pub epoch: BrokerEpoch,
    pub term: u64,
    /// A Raft id, or 0.
    pub vote: u64,
    pub commit: u64,
}

/// What the broker last did to its partitions. It changes only when the cluster has been told how the life before ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Life {
    Unused,
    Running {
        boot_id: u128,
    },
    Stopped,
    /// A recovery may have cut what was confirmed, and the cluster has not been told yet.
    Recovering,
}

#[derive(Debug, thiserror::Error)]
#[error("entry {index} does not follow on a log that ends with entry {last_index}")]
pub struct Gap {
    index: u64,
    last_index: u64,
}

impl Life {
    /// As a process sees it that starts in this boot of the machine.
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
    pub fn of_new_directory(node: NodeId) -> Self {
        let state = NodeState {
            node,
            directory: DirectoryId::random(),
            life: Life::Unused,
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

    /// An empty node becomes a member.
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

    /// Of all that is known to be committed.
    pub(super) fn image(&self) -> Result<Option<MetadataImage>, BadChange> {
        let Some(snapshot) = &self.snapshot else {
            return Ok(None);
        };
        let mut records = Vec::new();
        for entry in self
            .entries
            .iter()
            .take_while(|it| it.index <= self.state.commit)
        {
            records.extend(Change::decode(&entry.change)?.records);
        }
        Ok(Some(
            image_of(snapshot)?
                .apply(&records)?
                .at_version(ImageVersion(self.state.commit)),
        ))
    }
}
