//! The journal as an earlier process left it: the entries that wait for replay, and the rings that have lost some.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::block::Entry;
use super::guard;
use super::manifest::{HELD_PARTITIONS_MAX, MARKED_PARTITIONS_MAX, Manifest};
use super::replay::{self, Replayed};
use super::ring::{BlockSequence, RingId};
use super::rings::ring_path;
use super::scan::{self, InRing, ReadBytes, RingDamage, ScannedRing, Trust};
use super::slots::SlotsError;
use crate::recovery::recover::LostEntries;
use crate::set_aside::SetAside;
use corelog_base::model::{FilePosition, Offset, ShardId, TopicPartition};
use corelog_io::file_error::FileError;
use corelog_io::{boot, parallel};

pub use super::replay::ReplayTarget;

/// The offsets that are skipped for each lost byte whose batches are unknown. Each record has another offset delta, so even a compressed
/// record takes more than a bit.
const OFFSETS_PER_LOST_BYTE: u64 = 8;

#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{} has journal format version {version}, which needs a newer release", path.display())]
    Version { path: PathBuf, version: u8 },
    #[error(
        "{count} partitions have records in the journal and cannot be opened, which is more than its manifest can list: free some disk \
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

/// Shared by all threads that open partitions. The default is an empty journal. It holds no entries, only where each partition's start.
#[derive(Debug, Default)]
pub struct StoredJournal {
    data: PathBuf,
    ring_count: u16,
    rings: Vec<ScannedRing>,
    losses: Vec<JournalLoss>,
    /// The partitions with entries in the rings, whether or not the manifest has voided them.
    journaled: BTreeSet<TopicPartition>,
    /// The manifest's list at start.
    held_before: Option<BTreeSet<TopicPartition>>,
    /// Never locked during I/O.
    waiting: Mutex<Waiting>,
    /// Locked while the file is updated. No thread waits for this lock.
    manifest: Mutex<Option<Manifest>>,
    is_free_space_released: AtomicBool,
}

type Waiting = BTreeMap<TopicPartition, PartitionEntries>;

/// The valid entries of one partition. They all lie in one ring.
#[derive(Debug)]
struct PartitionEntries {
    ring: usize,
    first: InRing,
    /// `None` until they are replayed.
    replayed: Option<Replayed>,
    /// Where the newest entry with a reliable head ends.
    end: (Offset, FilePosition),
    /// The newest block that shows how far the log reached.
    last_known: Option<BlockSequence>,
    /// The log end offset that damaged blocks show.
    log_end: Offset,
}

impl PartitionEntries {
    fn starting_at(ring: usize, first: InRing) -> Self {
        Self {
            ring,
            first,
            replayed: None,
            end: (Offset::ZERO, FilePosition::ZERO),
            last_known: None,
            log_end: Offset::ZERO,
        }
    }

    fn add(&mut self, ring: usize, start: (Offset, FilePosition), read: ReadBytes<'_>) {
        if read.trust > Trust::Unverified {
            // An unverified entry may have named a partition of another ring. An overlap shows that a revoke entry is lost.
            if self.ring != ring || read.follows_damage && start < self.end {
                *self = Self::starting_at(ring, read.place);
            }
            self.end = (start.0, start.1.plus(read.bytes.len() as u64));
        }
        if self.ring == ring && (read.trust >= Trust::Corrected || read.log_end.is_some()) {
            self.last_known = Some(read.place.block);
            self.log_end = read.log_end.unwrap_or(self.log_end);
        }
    }
}

impl StoredJournal {
    /// Reads the rings of the data directory, and changes nothing. Blocks.
    pub fn read(data: &Path) -> Result<Self, JournalError> {
        Self::read_with(data, |_| {})
    }

    /// Also passes every entry to `on_entry`, including those that turn out to be void.
    pub(super) fn read_with(
        data: &Path,
        mut on_entry: impl FnMut(Entry<ReadBytes<'_>>),
    ) -> Result<Self, JournalError> {
        let empty = || Self {
            data: data.to_owned(),
            ..Self::default()
        };
        let (mut journal, path) = (empty(), Manifest::path(data));
        let damage = match Manifest::read(data)? {
            None if guard::is_set(data)? => RingDamage::ManifestMissing,
            None => return Ok(journal),
            Some(Ok(manifest)) => {
                if journal.read_rings(manifest, &mut on_entry)? {
                    return Ok(journal);
                }
                journal = empty();
                RingDamage::Manifest
            }
            Some(Err(SlotsError::Version(version))) => {
                return Err(JournalError::Version { path, version });
            }
            Some(Err(SlotsError::Damaged)) => RingDamage::Manifest,
        };
        // Each ring's header has its identity too, but only the manifest knows which entries are void.
        for shard in (0..u16::MAX).map(ShardId) {
            let Some(header) = scan::header(&ring_path(data, shard))? else {
                break;
            };
            journal.read_ring(shard, (header.id, Trust::Unverified), false, &mut on_entry)?;
        }
        journal.losses = vec![JournalLoss {
            path,
            damage,
            ring: None,
        }];
        Ok(journal)
    }

    /// Returns false if the manifest's marks do not fit the rings.
    fn read_rings(
        &mut self,
        mut manifest: Manifest,
        on_entry: &mut impl FnMut(Entry<ReadBytes<'_>>),
    ) -> Result<bool, FileError> {
        self.ring_count = manifest.ring_count;
        let is_void = manifest.held.as_ref().is_some_and(BTreeSet::is_empty);
        for shard in (0..manifest.ring_count).map(ShardId).filter(|_| !is_void) {
            let id = (manifest.ring_id(shard), Trust::Intact);
            self.read_ring(shard, id, manifest.boot_id != boot::id(), on_entry)?;
        }
        let journaled = self.waiting_where(|_| true);
        if !manifest.resolve_marks(&journaled) {
            return Ok(false);
        }
        if let Some(held) = &manifest.held {
            self.waiting()
                .retain(|partition, _| held.contains(partition));
        }
        self.journaled = journaled;
        self.held_before.clone_from(&manifest.held);
        self.manifest = Mutex::new(Some(manifest));
        Ok(true)
    }

    fn read_ring(
        &mut self,
        shard: ShardId,
        id: (RingId, Trust),
        has_rebooted: bool,
        on_entry: &mut impl FnMut(Entry<ReadBytes<'_>>),
    ) -> Result<(), FileError> {
        let (ring, mut waiting) = (self.rings.len(), self.waiting());
        let path = ring_path(&self.data, shard);
        let scanned = ScannedRing::scan(path, id, has_rebooted, |entry| {
            match entry {
                Entry::Append {
                    partition,
                    segment,
                    position,
                    bytes,
                } => {
                    let found = PartitionEntries::starting_at(ring, bytes.place);
                    let known = waiting.entry(partition).or_insert(found);
                    known.add(ring, (segment, position), bytes);
                }
                Entry::Revoke(partition) => drop(waiting.remove(&partition)),
            }
            on_entry(entry);
        })?;
        drop(waiting);
        self.losses.extend(scanned.damage.map(|damage| JournalLoss {
            path: scanned.path.clone(),
            damage,
            ring: Some((shard, self.ring_count)),
        }));
        self.rings.push(scanned);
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

    /// The offsets that the partition may have used in damaged blocks. Its `ring` is unknown without the manifest.
    #[doc(hidden)]
    pub fn lost_entries(&self, partition: TopicPartition, ring: Option<ShardId>) -> LostEntries {
        let waiting = self.waiting();
        let entries = waiting.get(&partition);
        let last_known = entries.and_then(|entries| entries.last_known);
        let ring = ring.and_then(|shard| self.rings.get(usize::from(shard.0)));
        let lost = ring
            .into_iter()
            .flat_map(ScannedRing::lost_bytes)
            .filter(|lost| {
                Some(lost.block) > last_known
                    && lost.partition.is_none_or(|owner| owner == partition)
            });
        let lost_bytes = lost
            .map(|lost| lost.size_bytes)
            .fold(0, u64::saturating_add);
        LostEntries {
            log_end: entries.map_or(Offset::ZERO, |entries| entries.log_end),
            unknown_count: lost_bytes.saturating_mul(OFFSETS_PER_LOST_BYTE),
        }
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
        self.replay_into(ReplayTarget {
            partition,
            dir: dir.to_owned(),
            is_only_replica: false,
        })
    }

    /// The same as [`Self::replay`]. It reads the partition's whole ring, unless [`Self::replay_ahead`] has done the work.
    pub fn replay_into(&self, target: ReplayTarget) -> Result<u64, FileError> {
        let partition = target.partition;
        self.replay_new(vec![target], 1);
        let mut waiting = self.waiting();
        match waiting
            .get_mut(&partition)
            .map(|entries| &mut entries.replayed)
        {
            Some(Some(Ok(written_bytes))) => Ok(*written_bytes),
            // An error is reported once. The next call tries again.
            Some(failed) => failed.take().unwrap_or(Ok(0)),
            None => Ok(0),
        }
    }

    /// Replays many partitions in one pass over each ring, and keeps each result for [`Self::replay_into`]. Blocks.
    pub fn replay_ahead(&self, targets: Vec<ReplayTarget>, thread_count: usize) {
        self.forget_failures(&targets);
        self.replay_new(targets, thread_count);
    }

    fn forget_failures(&self, targets: &[ReplayTarget]) {
        let mut waiting = self.waiting();
        for target in targets {
            if let Some(entries) = waiting.get_mut(&target.partition) {
                entries.replayed.take_if(|result| result.is_err());
            }
        }
    }

    /// Replays the targets that have no result yet. On a full disk, the rings give up their free space for that.
    fn replay_new(&self, mut targets: Vec<ReplayTarget>, thread_count: usize) {
        self.replay_rings(&targets, thread_count);
        let waiting = self.waiting();
        let lacks_space = |entries: &PartitionEntries| matches!(&entries.replayed, Some(Err(error)) if error.is_disk_full());
        targets.retain(|target| waiting.get(&target.partition).is_some_and(lacks_space));
        drop(waiting);
        if targets.is_empty() || self.is_free_space_released.swap(true, Ordering::Relaxed) {
            return;
        }
        self.forget_failures(&targets);
        for ring in &self.rings {
            if let Err(error) = ring.release_free_space() {
                tracing::debug!(path = %ring.path.display(), %error, "cannot release the journal's free space");
            }
        }
        self.replay_rings(&targets, thread_count);
    }

    fn replay_rings(&self, targets: &[ReplayTarget], thread_count: usize) {
        let mut by_ring: BTreeMap<usize, Vec<_>> = BTreeMap::new();
        let waiting = self.waiting();
        for target in targets {
            let entries = waiting.get(&target.partition);
            if let Some(entries) = entries.filter(|entries| entries.replayed.is_none()) {
                let of_ring = by_ring.entry(entries.ring).or_default();
                of_ring.push((target.clone(), entries.first));
            }
        }
        drop(waiting);
        let replay_ring = |(ring, targets): (usize, Vec<_>)| {
            let results = replay::replay(&self.rings[ring], &targets);
            let mut waiting = self.waiting();
            for (partition, result) in results {
                waiting
                    .entry(partition)
                    .and_modify(|entries| entries.replayed = Some(result));
            }
        };
        let thread_count = thread_count.min(by_ring.len());
        if thread_count <= 1 {
            return by_ring.into_iter().for_each(replay_ring);
        }
        let Ok(_) = parallel::for_all(by_ring.into_iter().collect(), thread_count, |ring| {
            replay_ring(ring);
            Ok::<(), Infallible>(())
        });
    }

    /// The ring of the partition's valid entries, and where they start.
    pub(super) fn entries_of(&self, partition: TopicPartition) -> Option<(&ScannedRing, InRing)> {
        let waiting = self.waiting();
        let entries = waiting.get(&partition)?;
        Some((&self.rings[entries.ring], entries.first))
    }

    /// Moves the rings that have lost entries out of the way of new ones. No entry may be waiting. Blocks.
    pub fn set_damaged_rings_aside(&self) -> Result<(), FileError> {
        assert_eq!(self.waiting_count(), 0, "a waiting entry needs its ring");
        for ring in &self.rings {
            let affects_ring = |loss: &&JournalLoss| loss.ring.is_none() || loss.path == ring.path;
            if let Some(loss) = self.losses.iter().find(affects_ring)
                && loss.damage != RingDamage::Missing
            {
                SetAside::of_journal(&self.data).move_file(&ring.path, &loss.damage.to_string())?;
            }
        }
        Ok(())
    }

    /// At start, once the opened partitions are synced: durably voids the entries of all partitions but `unopened`. Blocks.
    pub fn hold_only(&self, unopened: &BTreeSet<TopicPartition>) -> Result<(), JournalError> {
        let count = self.waiting_where(|it| unopened.contains(it)).len();
        if count > HELD_PARTITIONS_MAX && self.journaled.len() > MARKED_PARTITIONS_MAX {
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
            manifest.hold_among(&self.data, held, &self.journaled)?;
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
