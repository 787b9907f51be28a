//! The journal as an earlier process left it: the entries that wait for replay, and the rings that have lost some.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::block::Entry;
use super::guard;
use super::manifest::{HELD_PARTITIONS_MAX, Manifest};
use super::replay::{JournaledBytes, PartitionEntries};
use super::rings::ring_path;
use super::scan::{RingDamage, scan};
use super::slots::SlotsError;
use corelog_base::model::{ShardId, TopicPartition};
use corelog_io::boot;
use corelog_io::file_error::FileError;

#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{} has journal format version {version}, which needs a newer release", path.display())]
    Version { path: PathBuf, version: u8 },
    #[error(
        "{count} partitions have records in the journal and cannot be opened, more than the limit of {HELD_PARTITIONS_MAX}: free some disk \
         space and start again"
    )]
    TooManyHeld { count: usize },
}

/// A file that has lost acknowledged records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalLoss {
    pub path: PathBuf,
    pub damage: RingDamage,
    /// The shard and the number of shards when the ring was written. `None`: all rings are affected.
    pub ring: Option<(ShardId, u16)>,
}

/// Shared by all threads that open partitions. The default is an empty journal.
#[derive(Debug, Default)]
pub struct StoredJournal {
    data: PathBuf,
    ring_count: u16,
    losses: Vec<JournalLoss>,
    /// The manifest's list at start.
    held_before: Option<BTreeSet<TopicPartition>>,
    /// Never locked during I/O.
    waiting: Mutex<Waiting>,
    /// Locked while the file is updated. No thread waits for this lock.
    manifest: Mutex<Option<Manifest>>,
}

type Waiting = BTreeMap<TopicPartition, Arc<PartitionEntries>>;

impl StoredJournal {
    /// Reads the rings of the data directory, and changes nothing. Blocks.
    pub fn read(data: &Path) -> Result<Self, JournalError> {
        let mut journal = Self {
            data: data.to_owned(),
            ..Self::default()
        };
        let path = Manifest::path(data);
        match Manifest::read(data)? {
            None if guard::is_set(data)? => journal.losses.push(JournalLoss {
                path,
                damage: RingDamage::ManifestMissing,
                ring: None,
            }),
            None => {}
            Some(Ok(manifest)) => journal.read_rings(manifest)?,
            Some(Err(SlotsError::Version(version))) => {
                return Err(JournalError::Version { path, version });
            }
            Some(Err(SlotsError::Damaged)) => journal.losses.push(JournalLoss {
                path,
                damage: RingDamage::Manifest,
                ring: None,
            }),
        }
        Ok(journal)
    }

    fn read_rings(&mut self, manifest: Manifest) -> Result<(), FileError> {
        let mut partitions: BTreeMap<TopicPartition, PartitionEntries> = BTreeMap::new();
        let is_void = manifest.held.as_ref().is_some_and(BTreeSet::is_empty);
        for shard in (0..manifest.ring_count).map(ShardId).filter(|_| !is_void) {
            let path = Arc::new(ring_path(&self.data, shard));
            let has_rebooted = manifest.boot_id != boot::id();
            let scanned = scan(&path, manifest.ring_id(shard), has_rebooted)?;
            self.losses.extend(scanned.damage.map(|damage| JournalLoss {
                path: path.to_path_buf(),
                damage,
                ring: Some((shard, manifest.ring_count)),
            }));
            for entry in scanned.entries {
                match entry {
                    Entry::Append {
                        partition,
                        segment,
                        position,
                        bytes,
                    } => {
                        let found = partitions.entry(partition);
                        let found = found.or_insert_with(|| PartitionEntries {
                            ring: path.clone(),
                            ring_id: manifest.ring_id(shard),
                            entries: Vec::new(),
                        });
                        found.entries.push(JournaledBytes {
                            segment,
                            position,
                            bytes,
                        });
                    }
                    Entry::Revoke(partition) => drop(partitions.remove(&partition)),
                }
            }
        }
        if let Some(held) = &manifest.held {
            partitions.retain(|partition, _| held.contains(partition));
        }
        let shared = partitions.into_iter().map(|(id, it)| (id, Arc::new(it)));
        self.waiting = Mutex::new(shared.collect());
        self.ring_count = manifest.ring_count;
        self.held_before.clone_from(&manifest.held);
        self.manifest = Mutex::new(Some(manifest));
        Ok(())
    }

    /// The number of shards that wrote the journal; 0 if it is empty.
    pub fn ring_count(&self) -> u16 {
        self.ring_count
    }

    pub fn losses(&self) -> &[JournalLoss] {
        &self.losses
    }

    /// False if an earlier start has already moved the partition's entries to its segments, so that no loss can affect it.
    pub fn may_cover(&self, partition: TopicPartition) -> bool {
        let held = self.held_before.as_ref();
        held.is_none_or(|held| held.contains(&partition))
    }

    /// How many partitions have entries that wait for replay.
    pub fn waiting_count(&self) -> usize {
        self.waiting().len()
    }

    pub fn has_entries(&self, partition: TopicPartition) -> bool {
        self.waiting().contains_key(&partition)
    }

    /// Writes the partition's entries into the segments in `dir`, and returns the number of bytes. They are not synced yet. Blocks.
    pub fn replay(&self, partition: TopicPartition, dir: &Path) -> Result<u64, FileError> {
        let entries = self.entries_of(partition);
        entries.map_or(Ok(0), |entries| entries.replay(dir))
    }

    pub(super) fn entries_of(&self, partition: TopicPartition) -> Option<Arc<PartitionEntries>> {
        self.waiting().get(&partition).cloned()
    }

    /// At start, once the opened partitions are synced: durably voids the entries of all partitions but `unopened`. Blocks.
    pub fn hold_only(&self, unopened: &BTreeSet<TopicPartition>) -> Result<(), JournalError> {
        let count = self.waiting_where(|it| unopened.contains(it)).len();
        if count > HELD_PARTITIONS_MAX {
            return Err(JournalError::TooManyHeld { count });
        }
        Ok(self.hold(|partition| unopened.contains(partition))?)
    }

    /// Durably voids the entries of partitions that were opened and synced after the start. Blocks.
    pub fn release(&self, done: &BTreeSet<TopicPartition>) -> Result<(), FileError> {
        if self.waiting_where(|it| done.contains(it)).is_empty() {
            return Ok(());
        }
        self.hold(|partition| !done.contains(partition))
    }

    /// Fails with a shortage while another shard updates the manifest.
    fn hold(&self, is_held: impl Fn(&TopicPartition) -> bool) -> Result<(), FileError> {
        let Ok(mut manifest) = self.manifest.try_lock() else {
            let busy = io::Error::from_raw_os_error(libc::EAGAIN);
            return Err(FileError::of("update", &Manifest::path(&self.data))(busy));
        };
        let held = self.waiting_where(&is_held);
        let is_void = held.is_empty();
        // Also before a removal: once the guard is clear, an older release may change the logs, and no entry may be replayed after that.
        if let Some(manifest) = &mut *manifest {
            manifest.hold(&self.data, held)?;
        }
        if is_void {
            *manifest = None;
            Manifest::remove(&self.data)?;
        } else {
            match guard::set(&self.data) {
                // The guard is set already, unless `meta.properties` was lost.
                Err(error) if error.shortage().is_some() => {}
                set => set?,
            }
        }
        self.waiting().retain(|partition, _| is_held(partition));
        Ok(())
    }

    fn waiting_where(
        &self,
        is_wanted: impl Fn(&TopicPartition) -> bool,
    ) -> BTreeSet<TopicPartition> {
        self.waiting().keys().copied().filter(is_wanted).collect()
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
