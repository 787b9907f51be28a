//! Keys are deleted while one replica's cleaner lags, and the partition moves. No deleted key may return, and the tombstones must go once
//! the cleaner has caught up, although nothing more is written.

use std::collections::BTreeSet;
use std::path::Path;

use corelog::io::clock::Clock;
use corelog::io::planted::Planted;
use corelog::io::simulation::{Files, NodeId as Host};
use corelog::metadata::Partition;
use corelog::model::{NodeId, ProducerEpoch, ProducerId, Sequence};
use corelog::record::RecordBatchHeader;
use corelog::record::encode::BatchBuilder;
use corelog::storage::cleaner::checkpoint::CLEANER_CHECKPOINT_FILE;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest, ProduceRequest,
};
use rand::RngExt;

use super::Scenario;
use crate::admin::{text, topic_name};
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::load::{Load, Way, think};
use crate::copies::mover;

const TOPIC: &str = "tombstones";
const DIRECTORY: &str = "/data/tombstones-0";

/// Key `k` has its value at offset `k`, and its tombstone at offset `KEY_COUNT + k`.
const KEY_COUNT: i64 = 6;
const VALUE_BYTES: usize = 100_000;
const PRODUCER: ProducerId = ProducerId(1 << 41);

const CHECK_INTERVAL_MS: u64 = 100;

/// One seed in five, or any seed with the fault that only this step finds.
pub fn is_used(seed: u64, planted: Option<Planted>) -> bool {
    planted.map_or(seed % 5 == 2, |fault| {
        fault == Planted::LaggingCleanerIgnored
    })
}

impl Scenario {
    /// Must run before any clock has jumped, because a delete horizon comes from the clock of whichever replica set it.
    pub(super) fn delete_keys_with_lagging_cleaner(&mut self) -> Option<()> {
        let created = self.spawn(|load| async move { create(&load).await });
        self.finish("a compacted topic is created", vec![created])?;
        self.heal()?;
        let replicas = self.tombstone_partition().replicas;
        let lagging = replicas[self.stage.rng.random_range(0..replicas.len())];
        self.set_compaction_lag(lagging, "3600000")?;
        self.stage.run_for(500)?;
        let written = self.spawn(|load| async move { write_and_delete_keys(&load).await });
        self.finish("keys are deleted", vec![written])?;
        self.watch_deleted_keys(5_000)?;

        let mut target: Vec<_> = (self.stage.first_broker..self.stage.machines.len())
            .map(|at| NodeId(at as i32))
            .collect();
        target.sort_by_key(|node| !replicas.contains(node));
        target.truncate(3);
        let moved = self.spawn(move |load| async move {
            while !mover::reassign(&load, TOPIC, Some(target.clone())).await {
                think(200).await;
            }
        });
        self.stage.pause(150)?;
        let killed = replicas[self.stage.rng.random_range(0..replicas.len())];
        self.stage.kill(killed.0 as usize);
        self.watch_deleted_keys(3_000)?;
        self.finish("a reassignment starts", vec![moved])?;
        self.heal()?;
        self.watch_deleted_keys(3_000)?;

        self.set_compaction_lag(lagging, "0")?;
        let mut waited_ms = 0;
        while !self.check_deleted_keys() {
            self.stage.run_for(CHECK_INTERVAL_MS)?;
            waited_ms += CHECK_INTERVAL_MS;
            if waited_ms > RECOVERS_WITHIN_MS {
                let state = self.tombstone_partition();
                let why = format!("no progress: tombstones stay in an idle partition: {state:?}");
                self.stage.world.fail(why);
            }
        }
        let deleted = self.spawn(|load| async move {
            let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(TOPIC)]);
            while load.image().topic(TOPIC).is_some() {
                load.any_broker().ask(5, &request).await;
                think(200).await;
            }
        });
        self.finish("the compacted topic is deleted", vec![deleted])
    }

    fn tombstone_partition(&self) -> Partition {
        let image = self.load.image();
        image.topic(TOPIC).expect("it was created").partitions[0].clone()
    }

    fn set_compaction_lag(&mut self, node: NodeId, lag_ms: &'static str) -> Option<()> {
        let changed = self.spawn(move |_| async move {
            let config = AlterableConfig::default()
                .with_name(text("log.cleaner.min.compaction.lag.ms"))
                .with_value(Some(text(lag_ms)));
            let resource = AlterConfigsResource::default()
                .with_resource_type(4)
                .with_resource_name(node.to_string().into())
                .with_configs(vec![config]);
            let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
            loop {
                let response = Way::to(node.0).ask(1, &request).await;
                if response.is_some_and(|response| response.responses[0].error_code == 0) {
                    return;
                }
                think(200).await;
            }
        });
        self.finish("a cleaner's lag is set", vec![changed])
    }

    fn watch_deleted_keys(&mut self, time_ms: u64) -> Option<()> {
        (0..time_ms / CHECK_INTERVAL_MS).try_for_each(|_| {
            self.check_deleted_keys();
            self.stage.run_for(CHECK_INTERVAL_MS)
        })
    }

    /// Fails the world if a new replica could copy a value from one replica, and miss its tombstone on another. Returns whether all
    /// replicas have removed all values and tombstones.
    fn check_deleted_keys(&self) -> bool {
        let replicas = self.tombstone_partition().replicas;
        let read = |node: &NodeId| {
            let host = Host(node.0 as u16);
            let log = self
                .stage
                .world
                .with_files(host, |files| StoredLog::read(&files));
            Some((*node, log?))
        };
        let logs: Vec<_> = replicas.iter().filter_map(read).collect();
        for key in 0..KEY_COUNT {
            let with_value = logs.iter().find(|(_, log)| log.offsets.contains(&key));
            let without_tombstone = logs
                .iter()
                .find(|(_, log)| log.has_removed(KEY_COUNT + key));
            if let (Some((one, _)), Some((other, _))) = (with_value, without_tombstone) {
                self.stage.world.fail(format!(
                    "a deleted key returns: node {one} has key {key}, and node {other} has removed its tombstone"
                ));
            }
        }
        logs.len() == replicas.len()
            && logs
                .iter()
                .all(|(_, log)| (0..2 * KEY_COUNT).all(|offset| log.has_removed(offset)))
    }
}

/// What a replica's segment files hold.
struct StoredLog {
    /// The offsets that have a record.
    offsets: BTreeSet<i64>,
    /// Below this offset the segments are sealed, so no batch is only in the journal.
    compacted_end: i64,
}

impl StoredLog {
    /// `None` while compaction replaces segments.
    fn read(files: &Files<'_>) -> Option<Self> {
        let mut offsets = BTreeSet::new();
        for path in files.list(Path::new(DIRECTORY)) {
            match path.extension().and_then(|extension| extension.to_str()) {
                Some("swap" | "cleaned") => return None,
                Some("log") => {}
                _ => continue,
            }
            let bytes = files.read_all(&path)?;
            let mut rest = &bytes[..];
            while let Ok(header) = RecordBatchHeader::parse(rest) {
                offsets.extend((header.record_count > 0).then_some(header.base_offset.0));
                rest = rest.get(header.size_bytes()..).unwrap_or_default();
            }
        }
        let checkpoint = files.read_all(&Path::new(DIRECTORY).join(CLEANER_CHECKPOINT_FILE));
        let stored = checkpoint.and_then(|bytes| bytes.last_chunk().copied());
        Some(Self {
            offsets,
            compacted_end: stored.map_or(0, i64::from_be_bytes),
        })
    }

    fn has_removed(&self, offset: i64) -> bool {
        offset < self.compacted_end && !self.offsets.contains(&offset)
    }
}

async fn create(load: &Load) {
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "500"),
        ("delete.retention.ms", "500"),
        ("min.cleanable.dirty.ratio", "0"),
    ]
    .map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(text(name))
            .with_value(Some(text(value)))
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(TOPIC))
        .with_num_partitions(1)
        .with_replication_factor(2)
        .with_configs(configs.into());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    while load.image().topic(TOPIC).is_none() {
        load.any_broker().ask(7, &request).await;
        think(200).await;
    }
}

/// The producer is idempotent, so each record gets the offset of its sequence number.
async fn write_and_delete_keys(load: &Load) {
    let value = vec![7; VALUE_BYTES];
    for offset in 0..2 * KEY_COUNT {
        let key = [(offset % KEY_COUNT) as u8];
        let value = (offset < KEY_COUNT).then_some(&value[..]);
        let batch = BatchBuilder::new()
            .producer(PRODUCER, ProducerEpoch(0), Sequence(offset as i32))
            .record(Clock::system().now(), Some(&key), value);
        let data = TopicProduceData::default()
            .with_name(topic_name(TOPIC))
            .with_partition_data(vec![
                PartitionProduceData::default().with_records(Some(batch.build().into())),
            ]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(3_000)
            .with_topic_data(vec![data]);
        loop {
            if let Some((mut way, _)) = load.find_leader(TOPIC).await
                && let Some(response) = way.ask(9, &request).await
                && let answer = &response.responses[0].partition_responses[0]
                && answer.error_code == 0
            {
                assert_eq!(answer.base_offset, offset, "a batch is duplicated");
                break;
            }
        }
    }
}
