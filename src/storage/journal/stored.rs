//! The journal (the shards' write-ahead logs) as the previous process left it: the entries that await replay, and the ring files that have
//! lost entries.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::ack_buffers;
use super::entry::Entry;
use super::guard;
use super::manifest::{HELD_PARTITIONS_MAX, MARKED_PARTITIONS_MAX, Manifest};
use super::read_bytes::{InRing, ReadBytes, Trust};
use super::replay::{self, Replayed};
use super::ring::{BlockSequence, RingId};
use super::ring_partitions::RingPartitionsFile;
use super::rings::ring_path;
use super::scan::{self, RingDamage, ScannedRing};
use super::slots::SlotsError;
use super::synced_ends::{SyncedEnds, SyncedEndsFile};
use crate::recovery::recover::LostEntries;
use crate::set_aside::SetAside;
use corelog_base::model::{FilePosition, Offset, ShardId, TopicPartition};
use corelog_io::file_error::{FileError, SYNC_LOG};
use corelog_io::fs::File;
use corelog_io::planted::Planted;
use corelog_io::{page_cache, parallel};

mod crash_evidence;

pub use super::replay::ReplayTarget;

/// How many offsets a log skips for each lost journal byte whose batches are unknown, so that no acknowledged offset is reused. A byte cannot
/// have held more records: each record has a different offset delta, so even a compressed record takes more than one bit.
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

/// A journal file that has lost acknowledged records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalLoss {
    pub path: PathBuf,
    pub damage: RingDamage,
    /// The shard that wrote the file, and the number of shards at that time. `None` if the loss affects the ring files of all shards.
    pub ring: Option<(ShardId, u16)>,
}

/// The journal found at startup, shared by all threads that open partitions. It keeps no entry data in memory, only where each partition's
/// entries start. The default value is an empty journal.
#[derive(Debug, Default)]
pub struct StoredJournal {
    data: PathBuf,
    ring_count: u16,
    /// The scanned journal files, indexed by `Source` and then by shard.
    rings: [Vec<ScannedRing>; Source::ALL.len()],
    losses: Vec<JournalLoss>,
    /// The manifest is unusable, and a shard's ring or ack buffer may be missing too.
    may_lack_files: bool,
    /// The shard that each partition had, as far as that is known. Empty without `losses`.
    shards: BTreeMap<TopicPartition, ShardId>,
    /// The partitions with entries in the journal files, whether or not the manifest has invalidated those entries.
    journaled: BTreeSet<TopicPartition>,
    /// The partitions whose journal entries an earlier start kept, because it could not open them. `None` if all entries were valid at startup.
    held_before: Option<BTreeSet<TopicPartition>>,
    /// The partitions whose journal entries are still valid. After the initial scan, this lock is never held during I/O.
    waiting: Mutex<Waiting>,
    /// Locked while the manifest file is updated. Threads only use `try_lock`, so none waits for this lock.
    manifest: Mutex<Option<Manifest>>,
    is_free_space_released: AtomicBool,
    /// Set if the directory may have lost its unsynced writes, through a reboot or a remount.
    synced_ends: Option<Mutex<SyncedEnds>>,
    /// Set once the manifest makes later starts ignore the synced ends, except for held partitions.
    are_synced_ends_void: AtomicBool,
    is_power_loss_noted: AtomicBool,
}

type Waiting = BTreeMap<TopicPartition, PartitionEntries>;

/// The kinds of files that hold journal entries, in the order in which they are replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Ring,
    AckBuffer,
}

impl Source {
    const ALL: [Self; 2] = [Self::Ring, Self::AckBuffer];
}

#[derive(Debug, Default)]
struct PartitionEntries {
    /// The partition's entries in the ring file and in the ack buffer, indexed by `Source`. At least one is present.
    sources: [Option<RingEntries>; Source::ALL.len()],
    /// The result of replaying the entries. `None` until they are replayed.
    replayed: Option<Replayed>,
}

/// The valid entries of one partition in one `Source` (ring file or ack buffer). They all lie in the file of one shard.
#[derive(Debug)]
struct RingEntries {
    ring: usize,
    first: InRing,
    /// The segment and position at which the newest entry with a reliable entry head ends.
    end: (Offset, FilePosition),
    /// The newest journal block from which the partition's log end offset is known.
    last_known: Option<BlockSequence>,
    /// The log end offset according to the entries salvaged from damaged blocks.
    log_end: Offset,
}

impl RingEntries {
    fn starting_at(ring: usize, first: InRing) -> Self {
        Self {
            ring,
            first,
            end: (Offset::ZERO, FilePosition::ZERO),
            last_known: None,
            log_end: Offset::ZERO,
        }
    }

    fn add(
        &mut self,
        (source, ring): (Source, usize),
        start: (Offset, FilePosition),
        read: ReadBytes<'_>,
    ) {
        if read.trust > Trust::Unverified {
            // Discard the partition's earlier entries in two cases. (1) They came from another shard's journal file, where a damaged entry may have
            // named this partition by mistake. (2) This entry overlaps them after a damaged block, so the revoke entry between them is lost.
            if self.ring != ring
                || source == Source::Ring && read.follows_damage && start < self.end
            {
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
    /// Scans the journal files of the data directory, and changes nothing. Does blocking I/O.
    pub fn read(data: &Path) -> Result<Self, JournalError> {
        Self::read_with(data, |_, _| {})
    }

    /// Like `read`, but also passes every entry to `on_entry`, including entries that turn out to be revoked or invalidated.
    pub(super) fn read_with(
        data: &Path,
        mut on_entry: impl FnMut(Source, Entry<ReadBytes<'_>>),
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
        // The manifest file, which lists the journal files' ids, is unusable. Take each id from the file's own header, but treat all
        // entries as `Trust::Unverified`, because only the manifest records which of them were invalidated.
        for shard in (0..u16::MAX).map(ShardId) {
            let Some(header) = scan::header(&ring_path(data, shard))? else {
                let paths = [ring_path(data, shard), ack_buffers::path(data, shard)];
                journal.may_lack_files |=
                    shard.0 == 0 || paths.iter().any(|path| File::open(path).is_ok());
                break;
            };
            let buffer_id = header.id.of_ack_buffer();
            let buffer = scan::header(&ack_buffers::path(data, shard))?;
            if buffer.is_some_and(|buffer| buffer.id == buffer_id) {
                let id = (buffer_id, Trust::Unverified);
                journal.read_ring((Source::AckBuffer, shard), id, false, &mut on_entry)?;
            } else {
                journal.may_lack_files = true;
            }
            let id = (header.id, Trust::Unverified);
            journal.read_ring((Source::Ring, shard), id, false, &mut on_entry)?;
        }
        journal.losses = vec![JournalLoss {
            path,
            damage,
            ring: None,
        }];
        Ok(journal)
    }

    /// Scans the journal files that `manifest` lists. Returns false if the manifest's bitmap of partitions awaiting replay does not match the
    /// partitions in those files.
    fn read_rings(
        &mut self,
        mut manifest: Manifest,
        on_entry: &mut impl FnMut(Source, Entry<ReadBytes<'_>>),
    ) -> Result<bool, FileError> {
        self.ring_count = manifest.ring_count;
        let is_void = manifest.held.as_ref().is_some_and(BTreeSet::is_empty);
        let has_lost_unsynced = !page_cache::has_survived(&self.data, manifest.boot_id);
        let mut synced_ends = SyncedEnds::new();
        for shard in (0..manifest.ring_count).map(ShardId).filter(|_| !is_void) {
            // Read the ack buffer first. A running broker moves bytes from it to the ring file, so a tool that reads in this order misses none.
            if let Some(id) = manifest.ack_buffer_id(shard)
                && !Planted::AckBufferIgnored.is_here()
            {
                let id = (id, Trust::Intact);
                self.read_ring((Source::AckBuffer, shard), id, has_lost_unsynced, on_entry)?;
            }
            let id = (manifest.ring_id(shard), Trust::Intact);
            self.read_ring((Source::Ring, shard), id, has_lost_unsynced, on_entry)?;
            if has_lost_unsynced {
                let file = SyncedEndsFile::beside(&ring_path(&self.data, shard), id.0);
                synced_ends.append(&mut file.read()?);
            }
        }
        let journaled = self.waiting_where(|_| true);
        if !manifest.resolve_marks(&journaled) {
            return Ok(false);
        }
        if !self.losses.is_empty() {
            self.shards = self.find_shards(&manifest);
        }
        if let Some(held) = &manifest.held {
            self.waiting()
                .retain(|partition, _| held.contains(partition));
        }
        self.journaled = journaled;
        self.synced_ends = has_lost_unsynced.then_some(Mutex::new(synced_ends));
        self.held_before.clone_from(&manifest.held);
        self.manifest = Mutex::new(Some(manifest));
        Ok(true)
    }

    /// A partition's shard is known if that shard has listed the partition, or has entries of it in an undamaged file.
    fn find_shards(&self, manifest: &Manifest) -> BTreeMap<TopicPartition, ShardId> {
        let mut shards = BTreeMap::new();
        for (partition, entries) in self.waiting().iter() {
            let sources = entries.sources.iter().zip(&self.rings);
            let mut intact = sources.filter_map(|(entries, rings)| {
                Some(entries.as_ref()?.ring).filter(|ring| rings[*ring].damage.is_none())
            });
            shards.extend(intact.next().map(|ring| (*partition, ShardId(ring as u16))));
        }
        for shard in (0..manifest.ring_count).map(ShardId) {
            let (path, ring) = (ring_path(&self.data, shard), manifest.ring_id(shard));
            let listed = RingPartitionsFile::beside(&path, ring).read();
            shards.extend(listed.into_iter().map(|partition| (partition, shard)));
        }
        shards
    }

    fn read_ring(
        &mut self,
        (source, shard): (Source, ShardId),
        id: (RingId, Trust),
        has_lost_unsynced: bool,
        on_entry: &mut impl FnMut(Source, Entry<ReadBytes<'_>>),
    ) -> Result<(), FileError> {
        let (ring, mut waiting) = (self.rings[source as usize].len(), self.waiting());
        let on_entry = |entry: Entry<ReadBytes<'_>>| {
            match entry {
                Entry::Append {
                    partition,
                    segment,
                    position,
                    bytes,
                } => {
                    let known = &mut waiting.entry(partition).or_default().sources[source as usize];
                    let known = known.get_or_insert(RingEntries::starting_at(ring, bytes.place));
                    known.add((source, ring), (segment, position), bytes);
                }
                Entry::Revoke(partition) => {
                    let sources = &mut waiting.entry(partition).or_default().sources;
                    sources[source as usize] = None;
                    if sources.iter().all(Option::is_none) {
                        waiting.remove(&partition);
                    }
                }
            }
            on_entry(source, entry);
        };
        let path = ring_path(&self.data, shard);
        let scanned = match source {
            Source::Ring => ScannedRing::scan(path, id, has_lost_unsynced, on_entry)?,
            Source::AckBuffer => {
                let paths = (ack_buffers::path(&self.data, shard), &*path);
                ScannedRing::scan_ack_buffer(paths, id, has_lost_unsynced, on_entry)?
            }
        };
        drop(waiting);
        self.losses.extend(scanned.damage.map(|damage| JournalLoss {
            path: scanned.path.clone(),
            damage,
            ring: Some((shard, self.ring_count)),
        }));
        self.rings[source as usize].push(scanned);
        Ok(())
    }

    /// The number of shards that wrote the journal; 0 if it is empty.
    pub fn ring_count(&self) -> u16 {
        self.ring_count
    }

    pub fn losses(&self) -> &[JournalLoss] {
        &self.losses
    }

    /// Whether the journal's losses can affect `partition`. False if an earlier start has already moved its entries to its segments.
    pub fn may_cover(&self, partition: TopicPartition) -> bool {
        let held = self.held_before.as_ref();
        held.is_none_or(|held| held.contains(&partition))
    }

    /// The offsets that the partition may have used in damaged journal blocks. `ring` is the shard whose journal it wrote to, or `None` if
    /// that is unknown because the manifest is lost.
    pub fn lost_entries(&self, partition: TopicPartition, ring: Option<ShardId>) -> LostEntries {
        let (waiting, mut all) = (self.waiting(), LostEntries::default());
        let journal_ring =
            ring.and_then(|shard| self.rings[Source::Ring as usize].get(usize::from(shard.0)));
        all.spares_transactions = journal_ring.is_some_and(|ring| ring.damage.is_none());
        for source in Source::ALL {
            let entries = waiting.get(&partition);
            let entries = entries.and_then(|entries| entries.sources[source as usize].as_ref());
            let last_known = entries.and_then(|entries| entries.last_known);
            let ring = ring.and_then(|shard| self.rings[source as usize].get(usize::from(shard.0)));
            let lost = ring
                .into_iter()
                .flat_map(ScannedRing::lost_bytes)
                .filter(|lost| {
                    Some(lost.block) > last_known
                        && lost.partition.is_none_or(|owner| owner == partition)
                });
            all.unknown_count = lost
                .map(|lost| lost.size_bytes.saturating_mul(OFFSETS_PER_LOST_BYTE))
                .fold(all.unknown_count, u64::saturating_add);
            all.log_end = entries.map_or(all.log_end, |entries| entries.log_end.max(all.log_end));
        }
        all
    }

    /// How many partitions have journal entries that wait for replay.
    pub fn waiting_count(&self) -> usize {
        self.waiting().len()
    }

    pub fn has_entries(&self, partition: TopicPartition) -> bool {
        self.waiting().contains_key(&partition)
    }

    /// Writes the partition's journal entries into the segments of `target`, without a sync. Returns the bytes written. Does blocking I/O.
    /// Reads the partition's whole ring file, unless [`Self::replay_ahead`] has done the work.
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

    /// Replays many partitions in one pass over each ring file, and keeps each result for [`Self::replay_into`]. Does blocking I/O.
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

    /// Replays the partitions in `targets` that have no result yet. If the disk is full, releases the unused space of the journal files and retries.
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
        for ring in self.rings.iter().flatten() {
            if let Err(error) = ring.release_free_space() {
                tracing::debug!(path = %ring.path.display(), %error, "cannot release the journal's free space");
            }
        }
        self.replay_rings(&targets, thread_count);
    }

    fn replay_rings(&self, targets: &[ReplayTarget], thread_count: usize) {
        let waiting = self.waiting();
        let is_due = |target: &&ReplayTarget| {
            waiting
                .get(&target.partition)
                .is_some_and(|entries| entries.replayed.is_none())
        };
        let mut targets: Vec<_> = targets.iter().filter(is_due).collect();
        drop(waiting);
        let mut results = BTreeMap::new();
        for source in Source::ALL {
            for (partition, result) in self.replay_source(source, &targets, thread_count) {
                let earlier_bytes = results.remove(&partition).and_then(Result::ok).unwrap_or(0);
                results.insert(partition, result.map(|bytes| earlier_bytes + bytes));
            }
            targets.retain(|target| results.get(&target.partition).is_none_or(Result::is_ok));
        }
        let mut waiting = self.waiting();
        for (partition, result) in results {
            waiting
                .entry(partition)
                .and_modify(|entries| entries.replayed = Some(result));
        }
    }

    fn replay_source(
        &self,
        source: Source,
        targets: &[&ReplayTarget],
        thread_count: usize,
    ) -> Vec<(TopicPartition, Replayed)> {
        let mut by_ring: BTreeMap<usize, Vec<_>> = BTreeMap::new();
        let waiting = self.waiting();
        for &target in targets {
            let entries = waiting.get(&target.partition);
            if let Some(entries) =
                entries.and_then(|entries| entries.sources[source as usize].as_ref())
            {
                let of_ring = by_ring.entry(entries.ring).or_default();
                of_ring.push((target.clone(), entries.first));
            }
        }
        drop(waiting);
        let replay_ring = |(ring, targets): (usize, Vec<_>)| {
            replay::replay(&self.rings[source as usize][ring], &targets)
        };
        let thread_count = thread_count.min(by_ring.len());
        if thread_count <= 1 {
            return by_ring.into_iter().flat_map(replay_ring).collect();
        }
        let Ok(results) = parallel::for_all(by_ring.into_iter().collect(), thread_count, |ring| {
            Ok::<_, Infallible>(replay_ring(ring))
        });
        results.into_iter().flatten().collect()
    }

    /// The journal file of kind `source` that has the partition's valid entries, and the place of the first of them.
    pub(super) fn entries_of(
        &self,
        source: Source,
        partition: TopicPartition,
    ) -> Option<(&ScannedRing, InRing)> {
        let waiting = self.waiting();
        let entries = waiting.get(&partition)?.sources[source as usize].as_ref()?;
        Some((&self.rings[source as usize][entries.ring], entries.first))
    }

    /// Moves the journal files that have lost entries to `__set_aside/`, so that new files can replace them. No entry may still wait for
    /// replay. Does blocking I/O.
    pub fn set_damaged_rings_aside(&self) -> Result<(), FileError> {
        assert_eq!(self.waiting_count(), 0, "a waiting entry needs its ring");
        for ring in self.rings.iter().flatten() {
            let affects_ring = |loss: &&JournalLoss| loss.ring.is_none() || loss.path == ring.path;
            if let Some(loss) = self.losses.iter().find(affects_ring)
                && loss.damage != RingDamage::Missing
            {
                SetAside::of_journal(&self.data).move_file(&ring.path, &loss.damage.to_string())?;
            }
        }
        Ok(())
    }

    /// Durably invalidates the journal entries of all partitions except `unopened`. Called at startup, once the opened partitions are synced.
    /// Does blocking I/O.
    pub fn hold_only(&self, unopened: &BTreeSet<TopicPartition>) -> Result<(), JournalError> {
        let held = self.waiting_where(|it| unopened.contains(it));
        if !held.is_empty() {
            self.sync_ack_buffers()?;
        }
        let count = held.len();
        if count > HELD_PARTITIONS_MAX && self.journaled.len() > MARKED_PARTITIONS_MAX {
            return Err(JournalError::TooManyHeld { count });
        }
        Ok(self.hold(|partition| unopened.contains(partition))?)
    }

    /// Syncs the ack buffer files. Their blocks are normally not synced, but entries that are kept for a later start must survive a power loss.
    fn sync_ack_buffers(&self) -> Result<(), FileError> {
        for ScannedRing { path, .. } in &self.rings[Source::AckBuffer as usize] {
            match File::open(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                opened => {
                    let file = opened.map_err(FileError::of("open", path))?;
                    file.sync_data().map_err(FileError::of(SYNC_LOG, path))?;
                }
            }
        }
        Ok(())
    }

    /// Durably invalidates the journal entries of the `done` partitions, which were opened and synced after startup. Does blocking I/O.
    pub fn release(&self, done: &BTreeSet<TopicPartition>) -> Result<(), FileError> {
        if self.waiting_where(|it| done.contains(it)).is_empty() {
            return Ok(());
        }
        self.hold(|partition| !done.contains(partition))
    }

    /// Keeps only the entries of the partitions that `is_held` accepts. Fails with a retriable `EAGAIN` while another shard updates the manifest.
    fn hold(&self, is_held: impl Fn(&TopicPartition) -> bool) -> Result<(), FileError> {
        let Ok(mut manifest) = self.manifest.try_lock() else {
            let busy = io::Error::from_raw_os_error(libc::EAGAIN);
            return Err(FileError::of("update", &Manifest::path(&self.data))(busy));
        };
        let held = self.waiting_where(&is_held);
        let is_void = held.is_empty();
        // Update the manifest even if it is removed next. Once the downgrade guard is clear, an older release may change the logs, and the
        // entries must then never be replayed.
        if let Some(manifest) = &mut *manifest {
            manifest.hold(&self.data, held, &self.journaled)?;
        }
        if is_void {
            *manifest = None;
            Manifest::remove(&self.data)?;
        } else {
            match guard::set(&self.data) {
                // Ignore a lack of disk space or other resources: the downgrade guard is already set, unless `meta.properties` was lost.
                Err(error) if error.shortage().is_some() => {}
                set => set?,
            }
        }
        self.waiting().retain(|partition, _| is_held(partition));
        self.are_synced_ends_void.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn waiting_where(
        &self,
        is_wanted: impl Fn(&TopicPartition) -> bool,
    ) -> BTreeSet<TopicPartition> {
        self.waiting().keys().copied().filter(is_wanted).collect()
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        locked(&self.waiting)
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
