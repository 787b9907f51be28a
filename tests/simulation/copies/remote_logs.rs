//! What the remote store holds, read past the brokers. Every committed pointer leads to whole objects with the acknowledged batches, and no
//! replica has evicted a record that no pointer has covered.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use corelog_base::model::{NodeId, Offset, TopicPartition};
use corelog_base::record::RecordBatchHeader;
use corelog_io::simulation::{NodeId as Host, World};
use corelog_metadata::{MetadataImage, RemotePointer};
use corelog_tiering::{Key, Location, Manifest, Object, Page, SegmentEntry, SimulatedStore};

use super::disks::{self, WHOLE_TOPICS};
use super::history::BatchId;
use super::load::{Load, Topic};

#[derive(Default)]
pub struct RemoteLogs {
    checked: [Option<RemotePointer>; 2],
    /// The highest end that a pointer of each topic has had.
    ends: [Offset; 2],
    local_starts: BTreeMap<(usize, NodeId), Offset>,
}

impl RemoteLogs {
    pub fn check(
        &mut self,
        world: &World,
        load: &Load,
        store: &SimulatedStore,
    ) -> Result<(), String> {
        for topic in WHOLE_TOPICS {
            let pointer = load.image().remote_pointer(load.partition(topic)).copied();
            let before = std::mem::replace(&mut self.checked[topic as usize], pointer);
            if let Some(pointer) = pointer.filter(|_| pointer != before) {
                self.check_commit(load, store, topic, pointer, before)
                    .map_err(|rule| format!("{rule}: {topic:?}, {pointer:?} after {before:?}"))?;
            }
            // The files are not read after every step, because that is slow.
            if load.poll_count.get().is_multiple_of(8) {
                self.check_evictions(world, load, topic)?;
            }
        }
        Ok(())
    }

    fn check_commit(
        &mut self,
        load: &Load,
        store: &SimulatedStore,
        topic: Topic,
        pointer: RemotePointer,
        before: Option<RemotePointer>,
    ) -> Result<(), String> {
        let location = location(&load.image(), load.partition(topic));
        let (segments, _) = objects_of(store, location, pointer, &load.lost_objects.borrow())?;
        if before.is_some_and(|before| pointer.start < before.start) {
            return Err("the remote log revives deleted records".into());
        }
        let checked_end = self.ends[topic as usize];
        if !pointer.is_empty() && pointer.end < checked_end {
            return Err("the remote log goes back".into());
        }
        let starts_late = segments
            .first()
            .is_some_and(|first| first.span.start > pointer.start);
        if starts_late || topic == Topic::Kept && pointer.start > Offset::ZERO {
            return Err("the remote log lacks records that nobody has deleted".into());
        }
        for segment in segments.iter().filter(|new| new.span.end > checked_end) {
            let data = read(store, location, segment.data())?;
            check_batches(load, topic, segment, &data)?;
            self.ends[topic as usize] = segment.span.end;
        }
        let is_of_deposed_leader = |key: &&Key| {
            key.parse().is_some_and(|found| {
                let id = found.object.id();
                found.location == location
                    && id.sequence == pointer.manifest.sequence
                    && id.epoch < pointer.manifest.epoch
            })
        };
        let deposed_count = store.keys().iter().filter(is_of_deposed_leader).count();
        load.counts.borrow_mut().tiering.deposed_objects += deposed_count as u64;
        Ok(())
    }

    fn check_evictions(&mut self, world: &World, load: &Load, topic: Topic) -> Result<(), String> {
        let state = load.state(topic);
        let stored_end = self.ends[topic as usize].max(state.log_start);
        for &node in &state.replicas {
            let host = Host(node.0 as u16);
            let local_start = world.with_files(host, |files| disks::local_start(&files, topic));
            if local_start > stored_end {
                return Err(format!(
                    "records are evicted before their upload is committed: {topic:?} starts at {local_start} on node {node}, and the store ends at {stored_end}"
                ));
            }
            let before = self
                .local_starts
                .insert((topic as usize, node), local_start);
            let has_evicted = before.is_some_and(|before| before < local_start);
            load.counts.borrow_mut().tiering.evictions += u64::from(has_evicted);
        }
        Ok(())
    }
}

/// An object that no pointer of `image` leads to. Fails if one that a pointer leads to is missing.
pub fn some_garbage(store: &SimulatedStore, image: &MetadataImage) -> Result<Option<Key>, String> {
    let mut referenced = BTreeSet::new();
    for (id, _) in image.topics().flat_map(|topic| topic.partitions_from(0)) {
        if let Some(pointer) = image.remote_pointer(id) {
            referenced
                .extend(objects_of(store, location(image, id), *pointer, &BTreeMap::new())?.1);
        }
    }
    Ok(store
        .keys()
        .into_iter()
        .find(|key| !referenced.contains(key) && !is_of_cluster(key)))
}

/// The store's identity and the registry's state belong to no partition.
fn is_of_cluster(key: &Key) -> bool {
    matches!(
        key.to_string().split('/').nth(1),
        Some("identity" | "schemas")
    )
}

fn location(image: &MetadataImage, partition: TopicPartition) -> Location {
    let cluster = image.cluster_id();
    Location { cluster, partition }
}

fn read(store: &SimulatedStore, location: Location, object: Object) -> Result<Bytes, String> {
    let key = location.key(object);
    let found = store.object(&key);
    found.ok_or_else(|| format!("a committed object is missing: {key}"))
}

/// The segments of a remote log, and the keys of all its objects. `originals` stands in for the objects that the scenario has damaged.
fn objects_of(
    store: &SimulatedStore,
    location: Location,
    pointer: RemotePointer,
    originals: &BTreeMap<Key, Bytes>,
) -> Result<(Vec<SegmentEntry>, Vec<Key>), String> {
    let original = |object| match originals.get(&location.key(object)) {
        Some(bytes) => Ok(bytes.clone()),
        None => read(store, location, object),
    };
    let damaged = |damage| format!("a committed object is damaged: {damage}");
    let mut objects = vec![
        Object::Manifest(pointer.manifest),
        Object::Mirror(pointer.manifest),
    ];
    let manifest = original(objects[0])?;
    let manifest = Manifest::decode(&manifest, pointer.manifest).map_err(damaged)?;
    let mut segments = Vec::new();
    for entry in manifest.pages() {
        let page = Page::decode(&original(entry.object())?, entry).map_err(damaged)?;
        segments.extend(page.segments(entry));
        objects.push(entry.object());
    }
    segments.extend(manifest.recent_segments());
    for object in segments
        .iter()
        .flat_map(|segment: &SegmentEntry| [segment.data(), segment.index()])
    {
        read(store, location, object)?;
        objects.push(object);
    }
    if segments
        .last()
        .is_some_and(|last| last.span.end != pointer.end)
    {
        return Err("the manifest and its pointer disagree".into());
    }
    let keys = objects.into_iter().map(|object| location.key(object));
    Ok((segments, keys.collect()))
}

fn check_batches(
    load: &Load,
    topic: Topic,
    segment: &SegmentEntry,
    mut data: &[u8],
) -> Result<(), String> {
    let (history, mut next) = (load.history(topic).borrow(), segment.span.start);
    while let Ok(header) = RecordBatchHeader::parse(data) {
        let batch = data.split_off(..header.size_bytes());
        let known = history.from(next.0).next();
        let is_other = known.is_some_and(|(offset, known)| {
            offset < header.next_offset().0 && (offset, known.id) != (next.0, BatchId::of(&header))
        });
        if header.base_offset != next
            || !batch.is_some_and(|batch| header.crc_fits(batch))
            || is_other
        {
            return Err(format!("the store has another batch at offset {next}"));
        }
        next = header.next_offset();
    }
    if next != segment.span.end || !data.is_empty() {
        return Err(format!("a remote segment ends early, at offset {next}"));
    }
    Ok(())
}
