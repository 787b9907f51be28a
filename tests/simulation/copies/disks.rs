//! Checks the segments and journals directly on the disks. Every eligible replica must have every batch that was acknowledged or consumed. So the
//! logs are equal below the high watermark, and consumers see no uncommitted record. There must be `min.insync.replicas` such replicas, counting
//! those that were eligible until they lost power. Only consumers check the compacted log. With `write.caching`, a running broker has `flush.ms` to
//! write a batch, unless that batch or a later one is transactional. `remote_logs` checks what a replica has evicted.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{NodeId, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_io::simulation::{Files, NodeId as Host, World};
use corelog_metadata::Partition;
use corelog_storage::checkpoint::{CHECKPOINT_FILE, PartitionCheckpoint};
use corelog_storage::directory::file_names::LOCAL_START_FILE;
use corelog_storage::local_start::LocalStart;
use corelog_storage::scrub_files::DAMAGE_FILE;

use super::history::BatchId;
use super::journal::Journaled;
use super::load::{Load, Topic};
use super::remote_logs::RemoteLogs;
use crate::committed::SYNCED_AFTER;
use crate::disk_set;

pub const WHOLE_TOPICS: [Topic; 2] = [Topic::Kept, Topic::Deleting];

/// A batch and its location on disk.
#[derive(Clone)]
pub struct Stored {
    pub header: RecordBatchHeader,
    pub segment: i64,
    pub position: u64,
}

#[derive(Default)]
pub struct Disks {
    /// The last verified batch of each eligible replica. The next check starts at that batch, so it also notices if the batch was truncated.
    checked: BTreeMap<(usize, NodeId), Stored>,
    /// A replica that has just caught up has `flush.ms` to write its cached batches, however old they are.
    eligible_since: BTreeMap<(usize, NodeId), Duration>,
    /// Each topic's known end offset and partition epoch at the last check. A topic is skipped while both are unchanged.
    seen: [(i64, i32); 2],
    /// The least `min.insync.replicas` that each topic has had: a leader may not know of a later one yet.
    min_in_sync_counts: [Option<usize>; 2],
    /// The log directory and the rank of each eligible replica at the last check.
    places: BTreeMap<(usize, NodeId), (PathBuf, (i32, u32))>,
    remote_logs: RemoteLogs,
}

impl Disks {
    /// `may_lack` is true for a node whose disk may have lost records without the cluster knowing yet.
    pub fn check(
        &mut self,
        world: &World,
        load: &Load,
        may_lack: impl Fn(NodeId) -> bool,
    ) -> Result<(), String> {
        for topic in WHOLE_TOPICS {
            let image = load.image();
            let made = image.topic(topic.name()).expect("it was made");
            note_own_start(world, load, topic, &made.partitions[0]);
            let state = &load.state(topic);
            let least = self.min_in_sync_counts[topic as usize].get_or_insert(usize::MAX);
            *least = min_in_sync_count(made).min(*least);
            let kept_count = state.isr.len() + state.elr.len() + state.last_known.len();
            if kept_count < *least && !state.replicas.iter().any(|it| may_lack(*it)) {
                return Err(format!(
                    "fewer copies than min.insync.replicas are waited for: {topic:?}, {state:?}"
                ));
            }
            let now = (load.history(topic).borrow().end(), state.partition_epoch);
            if std::mem::replace(&mut self.seen[topic as usize], now) == now {
                continue;
            }
            self.checked
                .retain(|(of, node), _| *of != topic as usize || state.replicas.contains(node));
            self.eligible_since
                .retain(|(of, node), _| *of != topic as usize || state.is_eligible(*node));
            for &node in &state.replicas {
                let key = (topic as usize, node);
                let from = self.checked.remove(&key).filter(|it| {
                    it.header.base_offset >= state.log_start && it.header.base_offset.0 < now.0
                });
                let place = self.places.remove(&key);
                if !state.is_eligible(node) {
                    continue;
                }
                let since = *self.eligible_since.entry(key).or_insert(load.now());
                if !may_lack(node) {
                    // A replica that was removed and added again between two checks has its batches at other positions.
                    let compared = compare_from(world, load, topic, node, since, from)
                        .or_else(|_| compare_from(world, load, topic, node, since, None));
                    load.journals.borrow().check()?;
                    self.places
                        .insert(key, check_move(world, load, topic, node, place)?);
                    let last = compared.map_err(|offset| format!("an electable copy lacks a record: {topic:?} at {offset} on node {node}, {state:?}"))?;
                    self.checked.extend(last.map(|it| (key, it)));
                }
            }
        }
        let store = load.store.get();
        store.map_or(Ok(()), |store| self.remote_logs.check(world, load, store))
    }

    /// The next check reads all of every log.
    pub fn forget(&mut self) {
        (self.checked, self.seen) = Default::default();
    }
}

/// Returns the replica's log directory and rank. If it has just moved, its former journal must have no entry for it: a move back would
/// bring the entries into force again.
fn check_move(
    world: &World,
    load: &Load,
    topic: Topic,
    node: NodeId,
    before: Option<(PathBuf, (i32, u32))>,
) -> Result<(PathBuf, (i32, u32)), String> {
    let host = Host(node.0 as u16);
    let boot = (host.0, world.loss_count(host));
    world.with_files(host, |files| {
        let (log_dir, rank) = (
            log_dir(&files, topic),
            disk_set::rank(&files, &directory(&files, topic)),
        );
        if let Some((source, (epoch, move_count))) = before
            && source != log_dir
            && rank == (epoch, move_count + 1)
            && load
                .journals
                .borrow_mut()
                .entries(&files, &source, boot, load.partition(topic))
                .iter()
                .any(|entries| !entries.is_empty())
        {
            return Err(format!(
                "a moved replica has journal entries in {}: {topic:?} on node {node}",
                source.display()
            ));
        }
        Ok((log_dir, rank))
    })
}

/// A single replica deletes records without the controller. It checkpoints the new log start offset first.
fn note_own_start(world: &World, load: &Load, topic: Topic, state: &Partition) {
    let own_start = &load.own_starts[topic as usize];
    if state.is_replicated() && state.has_log_start() {
        return own_start.set(state.log_start);
    }
    let host = Host(state.original_replicas()[0].0 as u16);
    if let Some(checkpoint) = world.with_files(host, |files| checkpoint(&files, topic)) {
        own_start.update(|start| start.max(checkpoint.log_start_offset));
    }
}

fn checkpoint(files: &Files<'_>, topic: Topic) -> Option<PartitionCheckpoint> {
    let file = files.read_all(&directory(files, topic).join(CHECKPOINT_FILE))?;
    PartitionCheckpoint::decode(&file).ok()
}

pub fn awaits_repair(world: &World, topic: Topic, node: NodeId) -> bool {
    world.with_files(Host(node.0 as u16), |files| {
        let path = directory(&files, topic).join(DAMAGE_FILE);
        files.size_bytes(&path).is_some()
    })
}

/// Whether the batches from `from` up to the recovery point are intact. Recovery does not read them.
pub fn is_intact_from(world: &World, topic: Topic, node: NodeId, from: Stored) -> bool {
    world.with_files(Host(node.0 as u16), |files| {
        let point = checkpoint(&files, topic).map(|checkpoint| checkpoint.recovery_point.offset);
        let reaches_point = |batch: &Stored| Some(batch.header.next_offset()) >= point;
        reaches_point(&from)
            || batches(&files, &[], topic, 0, Some(from))
                .iter()
                .any(reaches_point)
    })
}

/// 0 unless the replica has evicted records.
pub fn local_start(files: &Files<'_>, topic: Topic) -> Offset {
    let file = files.read_all(&directory(files, topic).join(LOCAL_START_FILE));
    let start = file.and_then(|file| LocalStart::decode(&file).ok());
    start.map_or(Offset::ZERO, |start| start.offset)
}

pub fn min_in_sync_count(topic: &corelog_metadata::Topic) -> usize {
    let replica_count = topic.partitions[0].replication_factor();
    match topic.overrides.get("min.insync.replicas") {
        Some(set) => replica_count.min(set.parse().expect("it was checked")),
        None => 1 + usize::from(replica_count >= 3),
    }
}

/// Compares a replica with the history. Returns the last known batch, or as the error the offset of the first batch that the replica lacks.
pub fn compare(
    world: &World,
    load: &Load,
    topic: Topic,
    node: NodeId,
) -> Result<Option<Stored>, i64> {
    compare_from(world, load, topic, node, Duration::ZERO, None)
}

fn compare_from(
    world: &World,
    load: &Load,
    topic: Topic,
    node: NodeId,
    eligible_since: Duration,
    from: Option<Stored>,
) -> Result<Option<Stored>, i64> {
    let host = Host(node.0 as u16);
    let local_start = world.with_files(host, |files| local_start(&files, topic));
    let from = from.filter(|found| found.header.base_offset >= local_start);
    let start = from
        .as_ref()
        .map_or(load.state(topic).log_start.max(local_start), |it| {
            it.header.base_offset
        })
        .0;
    let boot = (host.0, world.loss_count(host));
    let stored = world.with_files(host, |files| {
        let mut journals = load.journals.borrow_mut();
        let entries =
            journals.entries(&files, &log_dir(&files, topic), boot, load.partition(topic));
        batches(
            &files,
            &entries.map(|entries| replayed(&files, topic, entries)),
            topic,
            start,
            from,
        )
    });
    let mut stored = stored.into_iter();
    let is_caching = load.is_caching(topic).get() && world.is_alive(host);
    let history = load.history(topic).borrow();
    let transactional = history.from(start).filter(|(_, it)| it.is_transactional);
    let never_cached_to = transactional.last().map_or(start, |(_, it)| it.next);
    history
        .from(start)
        .take_while(|(offset, known)| {
            !is_caching
                || *offset < never_cached_to
                || known.since.max(eligible_since) + SYNCED_AFTER < load.now()
        })
        .try_fold(None, |_, (offset, known)| {
            stored
                .find(|it| it.header.base_offset.0 == offset)
                .filter(|it| BatchId::of(&it.header) == known.id)
                .map(Some)
                .ok_or(offset)
        })
}

/// A start replays no entry below the recovery point.
fn replayed<'a>(files: &Files<'_>, topic: Topic, entries: &'a [Journaled]) -> &'a [Journaled] {
    let point = checkpoint(files, topic).map(|checkpoint| checkpoint.recovery_point);
    let from = point.map_or((0, 0), |point| (point.segment.0, point.position.0));
    &entries[entries.partition_point(|entry| (entry.segment, entry.end()) <= from)..]
}

/// Reads consecutive whole batches, starting at a batch found earlier or else at the segment that holds `start`.
pub fn batches(
    files: &Files<'_>,
    journaled: &[&[Journaled]],
    topic: Topic,
    start: i64,
    from: Option<Stored>,
) -> Vec<Stored> {
    let start = start.max(local_start(files, topic).0);
    let (mut segment, mut position) = from.map_or_else(
        || (segment_of(files, journaled, topic, start), 0),
        |it| (it.segment, it.position),
    );
    let (mut found, mut path) = (Vec::<Stored>::new(), segment_path(files, topic, segment));
    loop {
        match (
            batch_at(files, journaled, (&path, segment), position),
            found.last(),
        ) {
            (Some(header), _) => {
                found.push(Stored {
                    header,
                    segment,
                    position,
                });
                position += header.size_bytes() as u64;
            }
            (None, Some(last)) if position > 0 => {
                (segment, position) = (last.header.next_offset().0, 0);
                path = segment_path(files, topic, segment);
            }
            (None, _) => return found,
        }
    }
}

pub fn segment_path(files: &Files<'_>, topic: Topic, base_offset: i64) -> PathBuf {
    directory(files, topic).join(format!("{base_offset:020}.log"))
}

pub fn directory(files: &Files<'_>, topic: Topic) -> PathBuf {
    disk_set::replica_path(files, &format!("{}-0", topic.name()))
}

/// The log directory that has the topic's replica, and so its journal and its high watermark.
pub fn log_dir(files: &Files<'_>, topic: Topic) -> PathBuf {
    let mut path = directory(files, topic);
    path.pop();
    path
}

/// After a power loss, a new segment may exist only in the journal.
fn segment_of(files: &Files<'_>, journaled: &[&[Journaled]], topic: Topic, offset: i64) -> i64 {
    let paths = files.list(&directory(files, topic));
    let bases = paths
        .iter()
        .filter_map(|it| it.file_name()?.to_str()?.strip_suffix(".log")?.parse().ok());
    bases
        .chain(
            journaled
                .iter()
                .copied()
                .flatten()
                .map(|entry| entry.segment),
        )
        .filter(|base| *base <= offset)
        .max()
        .unwrap_or(0)
}

pub fn batch_at(
    files: &Files<'_>,
    journaled: &[&[Journaled]],
    (path, segment): (&Path, i64),
    position: u64,
) -> Option<RecordBatchHeader> {
    let file_bytes = files.size_bytes(path).unwrap_or(0);
    let is_before = |entry: &Journaled| (entry.segment, entry.end()) <= (segment, position);
    let read = |size_bytes: usize| {
        let end = position + size_bytes as u64;
        let in_file_bytes = file_bytes.min(end).saturating_sub(position) as usize;
        let mut bytes = files
            .read(path, position, in_file_bytes)
            .unwrap_or_default();
        let entries = journaled.iter().flat_map(|entries| {
            let later = entries[entries.partition_point(is_before)..].iter();
            later.take_while(|entry| entry.segment == segment && entry.position < end)
        });
        for entry in entries {
            let (from, to) = (entry.position.max(position), entry.end().min(end));
            let wanted = (from - position) as usize..(to - position) as usize;
            if wanted.start > bytes.len() {
                continue;
            }
            bytes.resize(bytes.len().max(wanted.end), 0);
            let part = &entry.bytes[(from - entry.position) as usize..][..wanted.len()];
            bytes[wanted].copy_from_slice(part);
        }
        (bytes.len() == size_bytes).then_some(bytes)
    };
    let header = RecordBatchHeader::parse(&read(RECORD_BATCH_HEADER_BYTES)?).ok()?;
    header
        .crc_fits(&read(header.size_bytes())?)
        .then_some(header)
}
