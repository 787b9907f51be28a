//! A sector of a segment, and often one of another file of its partition, become unreadable while their
//! broker is down. Only the batches in that sector may be lost, and only by an only replica. While a
//! fetch fails at them, the broker must say so to the health check, and afterwards no longer.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use corelog_base::metrics::UnavailableReason;
use corelog_base::model::limits::SECTOR_BYTES;
use corelog_base::model::{NodeId, ProducerEpoch, ProducerId, Sequence};
use corelog_base::protocol::own_tags::{DAMAGED_RECORDS, UNAVAILABLE_REPLICAS};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::encode::BatchBuilder;
use corelog_io::clock::Clock;
use corelog_io::executor::sleep;
use corelog_io::planted::Planted;
use corelog_io::random::up_to;
use corelog_io::simulation::{Files, break_sector};
use corelog_metadata::health::UnavailableReplica;
use corelog_storage::checkpoint::{CHECKPOINT_FILE, PartitionCheckpoint};
use corelog_storage::scrub_files::DAMAGE_FILE;
use kafka_protocol::ResponseError::KafkaStorageError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{DescribeLogDirsRequest, FetchRequest};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Scenario, side_topic};
use crate::admin::topic_name;
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::load::{Connection, Load, think};
use crate::disk_set::replica_path;

const TOPIC: &str = "bad-sectors";
const DIRECTORY: &str = "bad-sectors-0";

/// Each batch has one record.
const BATCH_COUNT: i64 = 12;
const PRODUCER: ProducerId = ProducerId(1 << 43);

/// One seed in five runs this step. The seeds that are pinned for planted faults run without it.
pub fn replication_factor(seed: u64, planted: Option<Planted>) -> Option<i16> {
    (planted.is_none() && seed % 5 == 1).then_some(if seed % 15 == 11 { 3 } else { 1 })
}

impl Scenario {
    pub(super) fn break_sectors(&mut self, replication_factor: i16) -> Option<()> {
        self.create_side_topic(TOPIC, replication_factor, &[("segment.ms", "500")])?;
        let written = self.spawn(|load| async move {
            for sequence in 0..BATCH_COUNT {
                assert_eq!(append(&load, sequence).await, sequence);
                sleep(Duration::from_millis(up_to(200))).await;
            }
        });
        self.finish("the topic is written", vec![written])?;
        let image = self.load.image();
        let node = image.topic(TOPIC).expect("it was created").partitions[0].replicas[0];
        let at = node.0 as usize;
        let host = self.stage.machines[at].host;
        self.await_files(at, "a checkpoint covers the log", is_checkpointed)?;
        self.stage.kill(at);
        self.stage.counts.disk_faults += 1;
        let (world, rng) = (&self.stage.world, &mut self.stage.rng);
        let mut lost = world.with_files(host, |mut files| break_files(&mut files, rng));
        world.trace_line(format_args!("the offsets {lost:?} have a bad sector"));
        if self.stage.rng.random_bool(0.3) {
            self.stage.start(at);
            let operation_count = self.stage.rng.random_range(0..60);
            self.stage.world.kill_in(host, TOPIC, operation_count);
            self.stage.run_for(1_000)?;
            self.stage.kill(at);
        }
        self.heal()?;
        if replication_factor == 1 {
            self.salvage_if_a_fetch_fails(node)?;
        } else {
            lost = 0..0;
        }
        let checked = self.spawn(move |load| async move {
            let next = append(&load, BATCH_COUNT).await;
            assert_eq!(
                next, BATCH_COUNT,
                "a log with a bad sector does not continue at its end"
            );
            let found = read_offsets(&load, BATCH_COUNT + 1).await;
            let found = found.expect("a fetch fails after the salvage");
            let missing =
                (0..=BATCH_COUNT).find(|offset| !lost.contains(offset) && !found.contains(offset));
            assert_eq!(missing, None, "a bad sector has cost an intact batch");
            while !reported_reasons(node).await.is_empty() {
                think(200).await;
            }
        });
        self.finish("the topic is read, and is healthy", vec![checked])?;
        self.delete_side_topic(TOPIC)
    }

    /// Follows the runbook. Recovery has already salvaged the log if it had to read the sector.
    fn salvage_if_a_fetch_fails(&mut self, node: NodeId) -> Option<()> {
        let has_failed = Rc::new(Cell::new(false));
        let failed = has_failed.clone();
        let read = self.spawn(move |load| async move {
            failed.set(read_offsets(&load, BATCH_COUNT).await.is_none());
            if failed.get() {
                assert_eq!(
                    reported_reasons(node).await,
                    [UnavailableReason::DamagedRecords],
                    "a fetch fails while health says healthy"
                );
            }
        });
        self.finish("the only replica is read", vec![read])?;
        if has_failed.get() {
            let at = node.0 as usize;
            self.await_files(at, "the damage is stored", |files| {
                let path = replica_path(files, DIRECTORY).join(DAMAGE_FILE);
                files.size_bytes(&path).is_some()
            })?;
            self.stage.kill(at);
            self.heal()?;
        }
        Some(())
    }

    fn await_files(&mut self, at: usize, what: &str, holds: fn(&Files<'_>) -> bool) -> Option<()> {
        let host = self.stage.machines[at].host;
        self.stage.expect(what, RECOVERS_WITHIN_MS, |stage| {
            stage.world.with_files(host, |files| holds(&files))
        })
    }
}

async fn append(load: &Load, sequence: i64) -> i64 {
    let value = vec![7; up_to(3_000) as usize];
    // The last batch begins a new producer, because the old one's last batch may be lost.
    let producer = ProducerId(PRODUCER.0 + sequence / BATCH_COUNT);
    let batch = BatchBuilder::new()
        .producer(
            producer,
            ProducerEpoch(0),
            Sequence((sequence % BATCH_COUNT) as i32),
        )
        .record(Clock::system().now(), None, Some(&value));
    side_topic::produce(load, TOPIC, None, batch).await
}

fn is_checkpointed(files: &Files<'_>) -> bool {
    let file = files.read_all(&replica_path(files, DIRECTORY).join(CHECKPOINT_FILE));
    let checkpoint = file.and_then(|file| PartitionCheckpoint::decode(&file).ok());
    checkpoint.is_some_and(|stored| stored.recovery_point.offset.0 == BATCH_COUNT)
}

/// Returns the offsets of the batches that have bytes in the segment's bad sector.
fn break_files(files: &mut Files<'_>, rng: &mut StdRng) -> Range<i64> {
    let mut paths = files.list(&replica_path(files, DIRECTORY));
    paths.retain(|path| files.size_bytes(path) > Some(0));
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "log");
    let (segments, mut others): (Vec<_>, Vec<_>) = paths.into_iter().partition(is_segment);
    let mut batches = Vec::new();
    for path in &segments {
        let (bytes, mut position) = (files.read_all(path).expect("it was listed"), 0);
        while let Ok(header) = RecordBatchHeader::parse(&bytes[position..]) {
            let end = position + header.size_bytes();
            batches.push((path, position as u64..end as u64, header.base_offset.0));
            position = end;
        }
    }
    let (segment, bytes, _) = batches[rng.random_range(0..batches.len())].clone();
    let start = rng.random_range(bytes) / SECTOR_BYTES * SECTOR_BYTES;
    break_sector(files, segment, start);
    batches.retain(|(path, bytes, _)| {
        *path == segment && bytes.start < start + SECTOR_BYTES && start < bytes.end
    });
    let lost = batches[0].2..batches[batches.len() - 1].2 + 1;
    // Only the checkpoint shows which offsets the last batches had.
    others.retain(|path| lost.end < BATCH_COUNT || !path.ends_with(CHECKPOINT_FILE));
    if rng.random_bool(0.5) {
        break_sector(files, &others[rng.random_range(0..others.len())], 0);
    }
    lost
}

/// The offsets below `end` that a consumer gets a record for. `None` if it gets a storage error.
async fn read_offsets(load: &Load, end: i64) -> Option<BTreeSet<i64>> {
    let (mut offsets, mut next) = (BTreeSet::new(), 0);
    while next < end {
        let asked = FetchPartition::default()
            .with_fetch_offset(next)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default()
            .with_topic(topic_name(TOPIC))
            .with_partitions(vec![asked]);
        let request = FetchRequest::default().with_topics(vec![topic]);
        let Some((mut connection, _)) = load.find_leader(TOPIC).await else {
            continue;
        };
        let Some(response) = connection.ask(12, &request).await else {
            continue;
        };
        let fetched = &response.responses[0].partitions[0];
        if fetched.error_code == KafkaStorageError.code() {
            return None;
        }
        let mut rest = fetched.records.as_deref().unwrap_or_default();
        while let Ok(header) = RecordBatchHeader::parse(rest) {
            let (batch, after) = rest.split_at(header.size_bytes());
            assert!(header.crc_fits(batch), "a damaged batch is served");
            offsets.extend((header.record_count > 0).then_some(header.base_offset.0));
            (next, rest) = (header.next_offset().0, after);
        }
    }
    Some(offsets)
}

/// Why the broker's replica of the topic cannot serve requests, as the health check learns it.
async fn reported_reasons(node: NodeId) -> Vec<UnavailableReason> {
    let request = DescribeLogDirsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_unknown_tagged_field(DAMAGED_RECORDS, Default::default());
    loop {
        if let Some(response) = Connection::to(node.0).ask(4, &request).await {
            let value =
                String::from_utf8_lossy(&response.unknown_tagged_fields[&UNAVAILABLE_REPLICAS]);
            let mut replicas = UnavailableReplica::decode_all(node, &value).expect("it is valid");
            replicas.retain(|replica| replica.topic == TOPIC);
            return replicas.iter().map(|replica| replica.reason).collect();
        }
        think(200).await;
    }
}
