//! `corelog mirror back`: appends what was committed after a promotion to the source's topics.
//!
//! Owns: the only writes to a source, and the translation of group offsets.
//! Must never know: whether the source is Kafka or Corelog. It is an ordinary idempotent producer.
//! Runs on: the calling thread.
//! After a crash: each batch is recorded before it is sent, so a repeated command continues.

mod deleted_keys;
mod limits;
mod partition;
mod plan;
mod preflight;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use corelog_base::model::mirror::MirrorState;
use corelog_base::model::{IsolationLevel, Offset};
use corelog_client::cluster::Cluster;
use corelog_client::metadata::TopicPartition;
use corelog_client::produce::{Acks, Delivery};

use crate::acls::{AclCopy, Stage};
use crate::error::{MirrorError, listing, some_of};
use crate::groups::{self, Destination, GroupCopy, Occasion, Records};
use crate::inventory::{Inventory, MirrorTopics, selected};
use crate::pattern::Pattern;
use crate::source;
use crate::state::{Entry, Key, Store};
use crate::wire::partitions::{self, Mark};
use crate::wire::{Endpoint, Failure, Link, retry};
use partition::Returning;

/// The most partitions that each have one batch in memory.
const PARTITIONS_AT_ONCE_MAX: usize = 32;

/// No further partition gets a batch once those in memory have this size.
const ROUND_BYTES: usize = 16 * 1024 * 1024;

/// The most bytes in a request with several batches. It is far below Kafka's default for
/// `socket.request.max.bytes`, which the source's user may not be allowed to read.
const REQUEST_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The least time for which a step is retried. It outlasts a leader election.
const STEP_TIME_MIN: Duration = Duration::from_secs(30);

pub struct Options {
    pub source: Endpoint,
    pub target: Endpoint,
    pub topics: Pattern,
    /// `None` selects the same groups as `mirror run` did.
    pub groups: Option<Pattern>,
    /// Whether the source may keep keys whose tombstones the target has compacted away.
    pub allows_deleted_keys: bool,
    /// Whether clients that the target denies may read the returned records on the source.
    pub skips_acls: bool,
}

#[derive(Debug, Serialize)]
pub struct ReturnedPartition {
    pub topic: String,
    pub partition: i32,
    pub copied_end: i64,
    /// Includes what earlier commands returned.
    pub record_count: i64,
    pub target_end: i64,
    pub source_end: i64,
    /// False if markers, aborted records, compaction or retention have left offsets without a
    /// record.
    pub has_equal_offsets: bool,
}

#[derive(Debug, Default, Serialize)]
pub struct Returned {
    pub partitions: Vec<ReturnedPartition>,
    pub group_count: usize,
    /// Why the command must be repeated before the clients move.
    pub unfinished: Vec<String>,
    pub warnings: Vec<String>,
}

/// The commits that groups have made on the target themselves, by group.
type OwnCommits = BTreeMap<String, BTreeMap<TopicPartition, Offset>>;

/// A client of the source, with its producer id and epoch.
struct Writer {
    client: Cluster,
    producer: (i64, i16),
}

type Batches = BTreeMap<TopicPartition, Bytes>;

/// Divides `batches` into requests.
fn requests(batches: Batches) -> Vec<Batches> {
    let (mut requests, mut size_bytes) = (Vec::<Batches>::new(), 0);
    for (name, batch) in batches {
        size_bytes += batch.len();
        match requests
            .last_mut()
            .filter(|_| size_bytes <= REQUEST_BYTES_MAX)
        {
            Some(request) => drop(request.insert(name, batch)),
            None => {
                size_bytes = batch.len();
                requests.push([(name, batch)].into());
            }
        }
    }
    requests
}

struct WayBack {
    source: Link,
    target: Link,
    store: Store,
    mirrors: MirrorTopics,
    groups: Pattern,
    limit: Duration,
    reader: Option<Cluster>,
}

/// `on_progress` gets the number of records that this command has returned so far.
pub fn back(options: &Options, mut on_progress: impl FnMut(i64)) -> Result<Returned, MirrorError> {
    let mut target = Link::new(&options.target);
    let inventory = Inventory::read(&mut target, &options.topics)?;
    let mut result = Returned {
        warnings: inventory.warnings(),
        ..Returned::default()
    };
    let ordinary = selected(&inventory.layout, &options.topics).into_iter();
    let ordinary: Vec<_> = ordinary
        .filter(|name| !inventory.mirrors.contains_key(*name))
        .cloned()
        .collect();
    result.warnings.extend(listing(
        "these topics were never mirrored, and are not returned",
        &ordinary,
    ));
    let (mirrors, closed): (MirrorTopics, MirrorTopics) = inventory
        .mirrors
        .into_iter()
        .partition(|(_, topic)| topic.config.state == MirrorState::Promoted);
    result.warnings.extend(listing(
        "these topics are not promoted, so their commits on the target are not returned",
        &Vec::from_iter(closed.into_keys()),
    ));
    if mirrors.is_empty() {
        return Err(MirrorError::NoTopics("promoted topic"));
    }
    let store = Store::load(&mut target)?;
    let (mut source, _) = source::connect(&options.source, &store, &mirrors)?;
    let limit = target.timeout().max(STEP_TIME_MIN);
    let plan = retry(limit, || {
        plan::plan(&mut source, &mut target, &store, &mirrors)
    })?;
    if !plan.obstacles.is_empty() {
        return Err(MirrorError::NoWayBack(plan.obstacles));
    }
    result.warnings.extend(listing("the source's configs of these topics could not be read, so their records were not checked first", &plan.unread));
    let groups = options
        .groups
        .clone()
        .unwrap_or_else(|| source::recorded_groups(&store, &mirrors));
    let mut way = WayBack {
        source,
        target,
        store,
        mirrors,
        groups,
        limit,
        reader: None,
    };
    let mut partitions = plan.partitions;
    let commits = retry(limit, || way.own_commits())?;
    for partition in &mut partitions {
        partition.commits = commits
            .values()
            .filter_map(|commits| commits.get(&partition.name))
            .copied()
            .collect();
        partition.renew_anchors();
        let (from, start) = (partition.progress.target_to, partition.log.start.0);
        if from < start {
            result.warnings.push(format!(
                "{}: offsets {from} to {} are already deleted, and are not returned",
                partition.name,
                start - 1
            ));
        }
    }
    let mut obstacles = way.obstacles(&mut partitions, &commits)?;
    if !options.skips_acls {
        obstacles.extend(retry(limit, || way.further_readers(&partitions))?);
    }
    if obstacles.is_empty() && !options.allows_deleted_keys {
        // No tombstone is missing if every offset has a record.
        let shorter = partitions
            .iter()
            .filter(|partition| partition.planned_end < partition.log.end.0);
        obstacles = way.deleted_keys(&Vec::from_iter(shorter))?;
    }
    if !obstacles.is_empty() {
        return Err(MirrorError::NoWayBack(obstacles));
    }
    let has_records = !partitions.iter().all(Returning::is_done);
    let writer = has_records.then(|| way.writer()).transpose()?;
    plan::grow_source(&mut way.source, &way.mirrors, limit)?;
    if let Some(writer) = writer {
        way.return_records(writer, &mut partitions, &mut on_progress)?;
    }
    way.return_groups(&partitions, &mut result)?;
    way.describe(&partitions, &mut result)?;
    if !options.allows_deleted_keys {
        let compacted_meanwhile = partitions
            .iter()
            .filter(|partition| partition.progress.source_to < partition.planned_end);
        result
            .unfinished
            .extend(way.deleted_keys(&Vec::from_iter(compacted_meanwhile))?);
    }
    Ok(result)
}

impl WayBack {
    /// Runs `work` with a `read_committed` client of the target, and with a new one after a
    /// failure.
    fn read<T>(
        &mut self,
        mut work: impl FnMut(&mut Cluster) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        retry(self.limit, || {
            let mut client = self
                .reader
                .take()
                .map_or_else(|| self.target.endpoint().client(), Ok)?;
            client.set_isolation(IsolationLevel::ReadCommitted);
            let done = work(&mut client)?;
            self.reader = Some(client);
            Ok(done)
        })
    }

    /// Leaves out what only the mirror has committed, since such a group may never have moved.
    fn own_commits(&mut self) -> Result<OwnCommits, Failure> {
        let mut own = OwnCommits::new();
        groups::for_each(
            &mut self.target,
            &self.groups,
            &self.mirrors,
            |_, id, commits| {
                let mut copied = BTreeMap::new();
                for (name, commit) in commits {
                    let Some(topic) = self.mirrors.get(&name.topic) else {
                        continue;
                    };
                    let records: &Records = copied.entry(topic.id).or_insert_with(|| {
                        self.store
                            .get(&Key::Group(topic.id, id))
                            .unwrap_or_default()
                    });
                    if records
                        .get(&name.partition)
                        .and_then(|record| record.written)
                        != Some(commit.offset.0)
                    {
                        own.entry(id.to_owned())
                            .or_default()
                            .insert(name, commit.offset);
                    }
                }
                Ok(())
            },
        )?;
        Ok(own)
    }

    fn writer(&self) -> Result<Writer, Failure> {
        let mut client = Endpoint {
            timeout: self.limit,
            ..self.source.endpoint()
        }
        .client()?;
        let (id, epoch) = client
            .producer_id()
            .map_err(|error| Failure::from(error).about("the source gives no producer id, which needs Write on a topic, or before Kafka 2.8 IdempotentWrite on the cluster"))?
            .ok_or_else(|| Failure::lasting("the source has no idempotent producers"))?;
        Ok(Writer {
            client,
            producer: (id.0, epoch.0),
        })
    }

    fn return_records(
        &mut self,
        mut writer: Writer,
        partitions: &mut [Returning],
        on_progress: &mut impl FnMut(i64),
    ) -> Result<(), MirrorError> {
        let mut unfinished: Vec<_> = partitions
            .iter_mut()
            .filter(|partition| !partition.is_done())
            .collect();
        let delivery = Delivery {
            acks: Acks::All,
            is_idempotent: true,
            timeout: self.limit,
        };
        let mut record_count = 0;
        while !unfinished.is_empty() {
            let (mut count, mut batches) = (0, Batches::new());
            for partition in unfinished.iter_mut().take(PARTITIONS_AT_ONCE_MAX) {
                let (batch, progress) =
                    self.read(|client| partition.pack(client, writer.producer))?;
                batches.extend(batch.map(|batch| (partition.name.clone(), batch)));
                partition.progress = progress;
                count += 1;
                if batches.values().map(Bytes::len).sum::<usize>() >= ROUND_BYTES {
                    break;
                }
            }
            let round = &mut unfinished[..count];
            self.record(round)?;
            let mut bases = BTreeMap::new();
            for batches in requests(batches) {
                writer.client.produce(
                    &delivery,
                    batches,
                    |name, base| bases.extend(base.map(|base| (name.clone(), base))),
                    |_| {},
                )?;
            }
            for partition in round.iter_mut() {
                let progress = &mut partition.progress;
                if let Some(base) = bases
                    .get(&partition.name)
                    .filter(|base| base.0 != progress.source_from)
                {
                    let (name, expected) = (&partition.name, progress.source_from);
                    return Err(MirrorError::NoWayBack(vec![format!(
                        "another producer has written to {name} on the source: a batch for offset {expected} went to {base}"
                    )]));
                }
                record_count += progress.source_to - progress.source_from;
                (progress.target_from, progress.source_from) =
                    (progress.target_to, progress.source_to);
                partition.is_pending = false;
            }
            self.record(&mut Vec::from_iter(
                unfinished.extract_if(..count, |partition| partition.is_done()),
            ))?;
            on_progress(record_count);
        }
        Ok(())
    }

    fn record(&mut self, partitions: &mut [&mut Returning]) -> Result<(), Failure> {
        let entries = partitions.iter().map(|partition| {
            Entry::new(
                &Key::Return(partition.topic_id, partition.name.partition),
                &partition.progress,
            )
        });
        let entries: Vec<_> = entries.collect();
        let before: Vec<_> = partitions
            .iter_mut()
            .map(|partition| partition.stored.take())
            .collect();
        self.store
            .replace(&mut self.target, &before, &entries, self.limit)?;
        for (partition, entry) in partitions.iter_mut().zip(entries) {
            partition.stored = Some(entry);
        }
        Ok(())
    }

    fn return_groups(
        &mut self,
        partitions: &[Returning],
        result: &mut Returned,
    ) -> Result<(), Failure> {
        let mut translated = retry(self.limit, || self.own_commits())?;
        for (name, commit) in translated.values_mut().flatten() {
            if let Ok(index) = partitions.binary_search_by_key(&name, |partition| &partition.name) {
                *commit = self.read(|client| partitions[index].translate(client, *commit))?;
            }
        }
        let locate = |id: &str, name: &TopicPartition, commit: Offset| {
            if let Some(own) = translated.get(id).and_then(|commits| commits.get(name)) {
                return Some(Destination::Exact(*own));
            }
            let index = partitions
                .binary_search_by_key(&name, |partition| &partition.name)
                .ok()?;
            (commit <= partitions[index].copied_end).then_some(Destination::IfMissing(commit))
        };
        let outcome = retry(self.limit, || {
            self.store.refresh(&mut self.target)?;
            let copy = GroupCopy {
                acls: (&AclCopy::Needless, Stage::Copying),
                occasion: Occasion::WayBack,
                groups: &self.groups,
                topics: &self.mirrors,
                store: &self.store,
                locate: &locate,
            };
            copy.run(&mut self.source, &mut self.target)?.complete()
        })?;
        result.group_count = translated
            .keys()
            .filter(|id| !outcome.deferred.contains(id))
            .count();
        if !outcome.deferred.is_empty() {
            result.unfinished.push(format!(
                "these groups have members on the source, so their offsets were not changed: {}",
                some_of(&outcome.deferred)
            ));
        }
        if !outcome.active.is_empty() {
            result.warnings.push(format!("these groups still have members on the target; repeat the command if they commit again: {}", some_of(&outcome.active)));
        }
        Ok(())
    }

    fn describe(&mut self, returned: &[Returning], result: &mut Returned) -> Result<(), Failure> {
        let ends = retry(self.limit, || {
            let routes = self.target.layout()?.routes(self.mirrors.keys());
            partitions::all(partitions::offsets(
                &mut self.target,
                &routes,
                Mark::HighWatermark,
            ))
        })?;
        let mut growing = Vec::new();
        for Returning {
            name,
            copied_end,
            progress,
            ..
        } in returned
        {
            growing.extend(
                (ends.get(name) > Some(&Offset(progress.target_to))).then(|| name.to_string()),
            );
            result.partitions.push(ReturnedPartition {
                topic: name.topic.clone(),
                partition: name.partition,
                copied_end: copied_end.0,
                record_count: progress.source_to - copied_end.0,
                target_end: progress.target_to,
                source_end: progress.source_to,
                has_equal_offsets: progress.target_to == progress.source_to,
            });
        }
        if !growing.is_empty() {
            result.unfinished.push(format!("these partitions have newer records or an open transaction, so stop their producers: {}", some_of(&growing)));
        }
        Ok(())
    }
}
