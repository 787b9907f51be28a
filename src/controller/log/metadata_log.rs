//! Stores Raft's log, hard state and snapshot as one durable value.

use std::path::Path;
use std::sync::Arc;

use super::change::{founded, snapshot_of};
use super::data_directory::{self, DataDirectoryError};
use super::frame::{FRAME_VERSION, SEVERAL_DIRECTORIES_VERSION};
use super::frame_log::{FrameLog, MetadataLogError, Unusable};
use super::save::{LifecycleState, NodeState, Save};
use corelog_base::config::BrokerConfig;
use corelog_io::archive;
use corelog_io::checksum_frame::NumberedFrame;
use corelog_io::planted::Planted;
use corelog_metadata::{
    LevelSupport, Member, MetadataImage, MetadataRecord, QuorumRole, decode_records,
};

pub struct MetadataLog {
    file: FrameLog,
    saved: Save,
    has_several_directories: bool,
}

/// A failed write to the metadata log. The caller must treat the `Save` as not written.
pub struct SaveFailure {
    pub error: Arc<MetadataLogError>,
    /// The failure is permanent: no write to the metadata log will succeed until the node restarts.
    pub is_lasting: bool,
    /// The Raft state that is on disk, without the failed write.
    pub saved: Box<Save>,
}

/// The state accumulated by replaying the frames of a directory.
#[derive(Default)]
struct Replay {
    before_raft: Vec<MetadataRecord>,
    saved: Option<Save>,
    has_several_directories: bool,
}

impl MetadataLog {
    /// Opens the metadata log in the data directory, or creates an empty log if the directory is new. Also returns the metadata image if the node
    /// is in a cluster. A directory from a single-broker release without Raft is converted, so that this node is its cluster's only voter.
    pub fn open(
        config: &BrokerConfig,
    ) -> Result<(Self, Option<MetadataImage>), DataDirectoryError> {
        let (data, node) = (&config.log_dir, config.node_id);
        let new = Save::of_new_directory(node);
        let directory = data_directory::format_if_new(data, &archive::encode(&new))?;
        let mut replay = Replay::default();
        let mut file = FrameLog::open(
            &directory,
            config.metadata_snapshot_interval_bytes,
            |frame| replay.take(frame),
        )?;
        let path = file.path();
        let is_from_before_raft = replay.saved.is_none();
        let mut saved = match replay.saved {
            Some(saved) => saved,
            None => {
                as_only_voter(&replay.before_raft, new.state, config).map_err(no_image(&path))?
            }
        };
        let image = saved.image().map_err(no_image(&path))?;
        data_directory::check_identity(data, node, image.as_ref().map(MetadataImage::cluster_id))?;
        if saved.state.node != node {
            return Err(DataDirectoryError::OtherNode {
                path,
                found: saved.state.node.to_string(),
                configured: node,
            });
        }
        let has_several_directories = replay.has_several_directories;
        if has_several_directories {
            file.set_version(SEVERAL_DIRECTORIES_VERSION);
        }
        if is_from_before_raft {
            file.append(&archive::encode(&saved))?;
        }
        if Planted::VoteForgotten.is_here() {
            saved.state.vote = 0;
        }
        let log = Self {
            file,
            saved,
            has_several_directories,
        };
        Ok((log, image))
    }

    /// Whether this node has ever had several log directories.
    pub fn has_several_directories(&self) -> bool {
        self.has_several_directories
    }

    /// Durably marks the metadata log as that of a node with several log directories. Older releases then refuse to open it. They support only
    /// one directory, and would treat the replicas in the others as lost.
    pub fn mark_several_directories(&mut self) -> Result<(), MetadataLogError> {
        if !self.has_several_directories {
            let unchanged = Save {
                state: self.saved.state,
                snapshot: None,
                entries: Vec::new(),
            };
            self.file.set_version(SEVERAL_DIRECTORIES_VERSION);
            self.file.append(&archive::encode(&unchanged))?;
            self.has_several_directories = true;
        }
        Ok(())
    }

    pub fn saved(&self) -> &Save {
        &self.saved
    }

    /// Appends and syncs `save`, then returns the last Raft index that the snapshot on disk covers. If the log has grown too long, the metadata
    /// image `applied` becomes the new snapshot.
    pub fn save(&mut self, save: Save, applied: &MetadataImage) -> Result<u64, SaveFailure> {
        let Self { file, saved, .. } = self;
        if let Err(error) = file.append(&archive::encode(&save)) {
            return Err(SaveFailure {
                error: Arc::new(error),
                is_lasting: file.is_offline(),
                saved: Box::new(saved.clone()),
            });
        }
        saved.absorb(save).expect("Raft leaves no gap");
        file.compact_if_long(|| {
            let index = if Planted::SnapshotSkipsEntry.is_here() {
                saved.state.commit
            } else {
                applied.version().0
            };
            if let Some(at) = saved.entries.iter().position(|it| it.index == index) {
                saved
                    .snapshot
                    .insert(snapshot_of(applied, saved.entries[at].term))
                    .index = index;
                saved.entries.drain(..=at);
            }
            archive::encode(saved).into_vec()
        });
        Ok(saved.snapshot.as_ref().map_or(0, |it| it.index))
    }
}

impl Replay {
    fn take(&mut self, frame: NumberedFrame<'_>) -> Result<(), Unusable> {
        match frame.version {
            FRAME_VERSION | SEVERAL_DIRECTORIES_VERSION => {
                self.has_several_directories |= frame.version == SEVERAL_DIRECTORIES_VERSION;
                let next: Save = archive::decode(frame.body)?;
                self.saved
                    .get_or_insert(Save {
                        state: next.state,
                        snapshot: None,
                        entries: Vec::new(),
                    })
                    .absorb(next)?;
            }
            1..FRAME_VERSION if self.saved.is_none() => self
                .before_raft
                .extend(decode_records(frame.version, frame.body)?),
            other => {
                return Err(format!(
                    "it has format version {other}; this program reads versions up to {SEVERAL_DIRECTORIES_VERSION}"
                )
                .into());
            }
        }
        Ok(())
    }
}

fn as_only_voter(
    records: &[MetadataRecord],
    state: NodeState,
    config: &BrokerConfig,
) -> Result<Save, Unusable> {
    let address = config.cluster.advertised_peer_listener.clone();
    let voter = Member {
        node: state.node,
        directory: state.directory,
        address,
        may_vote: true,
        role: QuorumRole::Voter,
    };
    let level = LevelSupport::of_node(&config.cluster).initial_level();
    // It is unknown how the previous run ended. Store a boot id that no machine has, so that the node assumes a reboot, and thus a power loss.
    let state = NodeState {
        lifecycle: LifecycleState::Running { boot_id: u128::MAX },
        ..state
    };
    Ok(Save::of_first_snapshot(
        state,
        founded(&MetadataImage::from_records(records)?, level, [voter])?,
    ))
}

fn no_image<E: Into<Unusable>>(path: &Path) -> impl FnOnce(E) -> MetadataLogError {
    move |reason| MetadataLogError::NoImage {
        path: path.into(),
        reason: reason.into(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::log::Change;
    use corelog_base::model::{NodeId, ProducerId};
    use corelog_metadata::{DirectoryId, NodeRecord, Registration, encode_records};
    use corelog_peer::Entry;

    fn ids(next_producer_id: i64) -> MetadataRecord {
        MetadataRecord::ProducerIdsAllocated { next_producer_id }
    }

    /// Creates a directory with a single frame of `version`. The frame holds records as a broker wrote them before Raft.
    fn directory_of(version: u8) -> (tempfile::TempDir, BrokerConfig) {
        let data = tempfile::tempdir().unwrap();
        let mut config = BrokerConfig::default();
        config.log_dir = data.path().into();
        let path = MetadataLog::open(&config).unwrap().0.file.path();
        let body = &encode_records(&[MetadataRecord::ClusterFormed { cluster_id: 7 }, ids(10)]);
        fs::write(
            path,
            NumberedFrame {
                version,
                sequence: 1,
                body,
            }
            .encode(),
        )
        .unwrap();
        (data, config)
    }

    fn step(log: &MetadataLog, index: u64, commit: u64, record: MetadataRecord) -> Save {
        let change = Change {
            id: 0,
            records: vec![record],
        }
        .encode();
        Save {
            state: NodeState {
                commit,
                vote: 9,
                ..log.saved.state
            },
            snapshot: None,
            entries: vec![Entry {
                index,
                term: 1,
                changes_members: false,
                change,
            }],
        }
    }

    #[test]
    fn a_directory_from_before_raft_becomes_a_cluster_of_one_voter_once() {
        for version in [1, 2] {
            let (_data, config) = directory_of(version);
            let image = MetadataLog::open(&config).unwrap().1.unwrap();
            assert_eq!(
                (
                    image.cluster_id().to_bits(),
                    image.next_producer_id(),
                    image.nodes().voters().count()
                ),
                (7, ProducerId(10), 1)
            );
            assert_eq!(MetadataLog::open(&config).unwrap().1, Some(image));
        }
    }

    #[test]
    fn entries_that_raft_truncated_stay_gone_with_and_without_snapshots() {
        for interval_bytes in [1, u64::MAX] {
            let (_data, mut config) = directory_of(2);
            config.metadata_snapshot_interval_bytes = interval_bytes;
            for (index, commit, value, applied) in [
                (2, 1, 20, 10),
                (3, 2, 30, 20),
                (4, 2, 40, 20),
                (3, 3, 35, 35),
            ] {
                let (mut log, image) = MetadataLog::open(&config).unwrap();
                assert!(
                    log.save(step(&log, index, commit, ids(value)), &image.unwrap())
                        .is_ok()
                );
                let (log, image) = MetadataLog::open(&config).unwrap();
                assert_eq!(image.unwrap().next_producer_id(), ProducerId(applied));
                assert_eq!(
                    (
                        log.saved.entries.last().unwrap().index,
                        log.saved.state.vote
                    ),
                    (index, 9)
                );
            }
        }
    }

    #[test]
    fn data_from_a_later_release_is_rejected_with_a_specific_error() {
        let refusal = |config| MetadataLog::open(config).map(drop).unwrap_err().to_string();
        let (_data, config) = directory_of(5);
        assert!(refusal(&config).contains(
            "metadata.log: the batch at position 0 cannot be used: it has format version 5"
        ));
        let (_data, config) = directory_of(2);
        let (mut log, image) = MetadataLog::open(&config).unwrap();
        assert!(
            log.save(
                step(&log, 2, 2, NodeRecord::FeatureLevelFinalized(99).into()),
                &image.unwrap()
            )
            .is_ok()
        );
        assert!(refusal(&config).contains("feature level 99"));
    }

    /// Guards the serialized (rkyv) layout of `Save`. Existing data directories contain this layout, so it must not change.
    #[test]
    fn the_archived_layout_is_pinned() {
        let state = NodeState {
            directory: DirectoryId(5),
            ..Save::of_new_directory(NodeId(1)).state
        };
        let broker =
            NodeRecord::BrokerRegistered(Registration::example(NodeId(1), Some("rack".into())));
        let mut config = BrokerConfig::default();
        config.cluster.level_pin = Some(1);
        let mut save = as_only_voter(
            &[
                MetadataRecord::ClusterFormed { cluster_id: 7 },
                broker.into(),
            ],
            state,
            &config,
        )
        .unwrap();
        save.entries.push(Entry {
            index: 2,
            term: 3,
            changes_members: true,
            change: vec![4],
        });
        let bytes = archive::encode(&save);
        assert_eq!((bytes.len(), crc32fast::hash(&bytes)), (928, 145_576_922));
    }
}
