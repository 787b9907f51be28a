//! What the segment files of the copies hold, read past their brokers. Every copy that may be elected has every batch that was confirmed
//! or shown: so logs are equal below the high watermark, and nothing unconfirmed is shown; and there are `min.insync.replicas` such copies,
//! or such as were until they lost power. A compacted log is left to its consumers.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use corelog::io::simulation::{Files, NodeId as Host, World};
use corelog::model::NodeId;
use corelog::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog::record::RecordBatchHeader;

use super::history::BatchId;
use super::load::{Load, Topic};

pub const WHOLE_TOPICS: [Topic; 2] = [Topic::Kept, Topic::Deleting];

/// A batch, and where it lies.
#[derive(Clone)]
pub struct Stored {
    pub header: RecordBatchHeader,
    pub segment: i64,
    pub position: u64,
}

#[derive(Default)]
pub struct Disks {
    /// Of each electable copy, the last batch that was found as it must be. A check goes on from there, and so also finds that one cut off.
    checked: BTreeMap<(usize, NodeId), Stored>,
    /// What was known and who was electable at the last check.
    seen: [(i64, i32); 2],
    /// The least `min.insync.replicas` that each topic has had: a leader may not know of a later one yet.
    min_in_sync_counts: [Option<usize>; 2],
}

impl Disks {
    /// `may_lack`: the cluster cannot know yet what has happened to that disk.
    pub fn check(
        &mut self,
        world: &World,
        load: &Load,
        may_lack: impl Fn(NodeId) -> bool,
    ) -> Result<(), String> {
        for topic in WHOLE_TOPICS {
            let image = load.image();
            let made = image.topic(topic.name()).expect("it was made");
            let state = &made.partitions[0];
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
            for &node in &state.replicas {
                let key = (topic as usize, node);
                let from = self.checked.remove(&key).filter(|it| {
                    it.header.base_offset >= state.log_start && it.header.base_offset.0 < now.0
                });
                if state.is_electable(node) && !may_lack(node) {
                    let last = compare(world, load, topic, node, from).map_err(|offset| format!("an electable copy lacks a record: {topic:?} at {offset} on node {node}, {state:?}"))?;
                    self.checked.extend(last.map(|it| (key, it)));
                }
            }
        }
        Ok(())
    }

    /// The next check reads all of every log.
    pub fn forget(&mut self) {
        (self.checked, self.seen) = Default::default();
    }
}

pub fn min_in_sync_count(topic: &corelog::metadata::Topic) -> usize {
    let copy_count = topic.partitions[0].replicas.len();
    match topic.overrides.get("min.insync.replicas") {
        Some(set) => copy_count.min(set.parse().expect("it was checked")),
        None => 1 + usize::from(copy_count >= 3),
    }
}

/// The last known batch, or the offset of the first one that the copy lacks.
pub fn compare(
    world: &World,
    load: &Load,
    topic: Topic,
    node: NodeId,
    from: Option<Stored>,
) -> Result<Option<Stored>, i64> {
    let start = from
        .as_ref()
        .map_or(load.state(topic).log_start, |it| it.header.base_offset)
        .0;
    let mut stored = world
        .with_files(Host(node.0 as u16), |files| {
            batches(&files, topic, start, from)
        })
        .into_iter();
    load.history(topic)
        .borrow()
        .from(start)
        .try_fold(None, |_, (offset, known)| {
            stored
                .find(|it| it.header.base_offset.0 == offset)
                .filter(|it| BatchId::of(&it.header) == known.id)
                .map(Some)
                .ok_or(offset)
        })
}

/// From the segment that holds `start`, or from a batch that was found before, for as long as whole batches follow each other.
pub fn batches(files: &Files<'_>, topic: Topic, start: i64, from: Option<Stored>) -> Vec<Stored> {
    let (mut segment, mut position) = from.map_or_else(
        || (segment_of(files, topic, start), 0),
        |it| (it.segment, it.position),
    );
    let (mut found, mut path) = (Vec::<Stored>::new(), segment_path(topic, segment));
    loop {
        match (batch_at(files, &path, position), found.last()) {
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
                path = segment_path(topic, segment);
            }
            (None, _) => return found,
        }
    }
}

pub fn segment_path(topic: Topic, base_offset: i64) -> PathBuf {
    format!("/data/{}-0/{base_offset:020}.log", topic.name()).into()
}

fn segment_of(files: &Files<'_>, topic: Topic, offset: i64) -> i64 {
    let paths = files.list(&segment_path(topic, 0).with_file_name(""));
    let mut bases = paths
        .iter()
        .filter_map(|it| it.file_name()?.to_str()?.strip_suffix(".log")?.parse().ok());
    bases.rfind(|it| *it <= offset).unwrap_or(0)
}

fn batch_at(files: &Files<'_>, path: &Path, position: u64) -> Option<RecordBatchHeader> {
    let header =
        RecordBatchHeader::parse(&files.read(path, position, RECORD_BATCH_HEADER_BYTES)?).ok()?;
    header
        .crc_fits(&files.read(path, position, header.size_bytes())?)
        .then_some(header)
}
