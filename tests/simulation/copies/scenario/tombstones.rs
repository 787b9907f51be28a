//! Keys are deleted, or a transaction is aborted, while one replica's cleaner lags and the partition moves. No deleted key or aborted record
//! may return. The tombstones or the marker must go once the cleaner has caught up, although nothing more is written. Nor may a key
//! return with a replica whose disk is restored from a snapshot.

use std::collections::BTreeSet;
use std::ops::Range;

use corelog_base::model::{NodeId, ProducerEpoch, ProducerId, Sequence};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::header::Attributes;
use corelog_io::clock::Clock;
use corelog_io::planted::Planted;
use corelog_io::simulation::{Files, NodeId as Host};
use corelog_metadata::Partition;
use corelog_storage::cleaner::checkpoint::CLEANER_CHECKPOINT_FILE;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, IncrementalAlterConfigsRequest,
    InitProducerIdRequest, TransactionalId,
};
use rand::RngExt;

use super::{Scenario, side_topic};
use crate::admin::{text, topic_name};
use crate::cluster::stage::RECOVERS_WITHIN_MS;
use crate::copies::load::{Connection, Load, think};
use crate::copies::mover;
use crate::copies::transactions::coordinator::Coordinator;
use crate::disk_set::replica_path;

const TOPIC: &str = "tombstones";
const DIRECTORY: &str = "tombstones-0";

/// Key `k` has its value at offset `k`, and its tombstone at offset `KEY_COUNT + k`.
const KEY_COUNT: i64 = 6;
const RECORD_COUNT: i64 = 2 * KEY_COUNT + 1;
const VALUE_BYTES: usize = 100_000;
const PRODUCER: ProducerId = ProducerId(1 << 41);

const CHECK_INTERVAL_MS: u64 = 100;

const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.ms", "500"),
    ("delete.retention.ms", "500"),
    ("min.cleanable.dirty.ratio", "0"),
];

/// What hides earlier records, and may go only after them.
#[derive(Clone, Copy, Debug)]
pub enum Removal {
    Tombstones,
    AbortMarker,
}

impl Removal {
    /// The offset of each hidden record, and of the tombstone or marker that hides it.
    fn offsets(self) -> Vec<(i64, i64)> {
        match self {
            Self::Tombstones => (0..KEY_COUNT).map(|key| (key, KEY_COUNT + key)).collect(),
            Self::AbortMarker => vec![(0, 1)],
        }
    }

    fn violation(self) -> &'static str {
        match self {
            Self::Tombstones => "a deleted key returns",
            Self::AbortMarker => "an aborted record returns",
        }
    }
}

/// One seed in five, or any seed with the fault that only this step finds.
pub fn is_used(seed: u64, planted: Option<Planted>) -> bool {
    planted.map_or(seed % 5 == 2, |fault| {
        fault == Planted::LaggingCleanerIgnored
    })
}

pub fn restores_replica(seed: u64, planted: Option<Planted>) -> bool {
    planted.map_or(seed % 5 == 4, |fault| {
        fault == Planted::RestoredReplicaContinues
    })
}

impl Scenario {
    /// Must run before any clock has jumped, because a delete horizon comes from the clock of whichever replica set it.
    pub(super) fn compact_with_lagging_cleaner(&mut self, removal: Removal) -> Option<()> {
        self.create_side_topic(TOPIC, 2, &CONFIGS)?;
        let replicas = self.tombstone_partition().replicas;
        let lagging = replicas[self.stage.rng.random_range(0..replicas.len())];
        self.set_compaction_lag(lagging, "3600000")?;
        self.stage.run_for(500)?;
        let written = self.spawn(move |load| async move {
            match removal {
                Removal::Tombstones => write_and_delete_keys(&load, 0..RECORD_COUNT).await,
                Removal::AbortMarker => abort_and_commit(&load).await,
            }
        });
        self.finish("the compacted topic is written", vec![written])?;
        self.watch_removal(removal, 5_000)?;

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
        self.watch_removal(removal, 3_000)?;
        self.finish("a reassignment starts", vec![moved])?;
        self.heal()?;
        self.watch_removal(removal, 3_000)?;

        self.set_compaction_lag(lagging, "0")?;
        self.await_removal(removal)?;
        self.delete_side_topic(TOPIC)
    }

    /// A replica returns with a snapshot that has the values, after all replicas have removed the tombstones.
    pub(super) fn restore_compacted_replica(&mut self) -> Option<()> {
        // Fewer voters cannot replace the metadata that one of them has lost.
        if self.load.image().nodes().voters().count() < 3 {
            return Some(());
        }
        self.create_side_topic(TOPIC, 3, &CONFIGS)?;
        let replicas = self.tombstone_partition().replicas;
        let node = replicas[self.stage.rng.random_range(0..replicas.len())];
        self.write_keys(0..KEY_COUNT)?;
        self.restore_disk_after(node, |scenario| {
            scenario.heal()?;
            scenario.write_keys(KEY_COUNT..RECORD_COUNT)?;
            scenario.await_removal(Removal::Tombstones)
        })?;
        self.await_removal(Removal::Tombstones)?;
        self.delete_side_topic(TOPIC)
    }

    fn write_keys(&mut self, offsets: Range<i64>) -> Option<()> {
        let written =
            self.spawn(move |load| async move { write_and_delete_keys(&load, offsets).await });
        self.finish("the compacted topic is written", vec![written])
    }

    fn await_removal(&mut self, removal: Removal) -> Option<()> {
        let mut waited_ms = 0;
        while !self.check_removal(removal) {
            self.stage.run_for(CHECK_INTERVAL_MS)?;
            waited_ms += CHECK_INTERVAL_MS;
            if waited_ms > RECOVERS_WITHIN_MS {
                let state = self.tombstone_partition();
                let why =
                    format!("no progress: an idle partition keeps its {removal:?}: {state:?}");
                self.stage.world.fail(why);
            }
        }
        Some(())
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
                let response = Connection::to(node.0).ask(1, &request).await;
                if response.is_some_and(|response| response.responses[0].error_code == 0) {
                    return;
                }
                think(200).await;
            }
        });
        self.finish("a cleaner's lag is set", vec![changed])
    }

    fn watch_removal(&mut self, removal: Removal, time_ms: u64) -> Option<()> {
        (0..time_ms / CHECK_INTERVAL_MS).try_for_each(|_| {
            self.check_removal(removal);
            self.stage.run_for(CHECK_INTERVAL_MS)
        })
    }

    /// Fails the world if a new replica could copy a record from one replica, and miss its tombstone or marker on another. Returns whether
    /// all replicas have removed both.
    fn check_removal(&self, removal: Removal) -> bool {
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
        let mut is_all_removed = logs.len() == replicas.len();
        for (record, hider) in removal.offsets() {
            let with_record = logs.iter().find(|(_, log)| log.offsets.contains(&record));
            let without_hider = logs.iter().find(|(_, log)| log.has_removed(hider));
            if let (Some((one, _)), Some((other, _))) = (with_record, without_hider) {
                let violation = removal.violation();
                self.stage.world.fail(format!(
                    "{violation}: node {one} has offset {record}, and node {other} has removed offset {hider}"
                ));
            }
            is_all_removed &= logs
                .iter()
                .all(|(_, log)| log.has_removed(record) && log.has_removed(hider));
        }
        is_all_removed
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
        let directory = replica_path(files, DIRECTORY);
        for path in files.list(&directory) {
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
        let checkpoint = files.read_all(&directory.join(CLEANER_CHECKPOINT_FILE));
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

/// The producer is idempotent, so each record gets the offset of its sequence number.
/// A record with another key follows the tombstones, because compaction never empties the last batch of a log.
async fn write_and_delete_keys(load: &Load, offsets: Range<i64>) {
    let value = vec![7; VALUE_BYTES];
    for offset in offsets {
        let is_last = offset == 2 * KEY_COUNT;
        let key = [(if is_last {
            KEY_COUNT
        } else {
            offset % KEY_COUNT
        }) as u8];
        let value = (offset < KEY_COUNT || is_last).then_some(&value[..]);
        let batch = BatchBuilder::new()
            .producer(PRODUCER, ProducerEpoch(0), Sequence(offset as i32))
            .record(Clock::system().now(), Some(&key), value);
        let assigned = side_topic::produce(load, TOPIC, None, batch).await;
        assert_eq!(assigned, offset, "a batch is duplicated");
    }
}

/// The second transaction is needed, because compaction keeps a producer's last batch and last marker.
async fn abort_and_commit(load: &Load) {
    let id = TransactionalId(text(TOPIC));
    let mut coordinator = Coordinator::of_transactions(id.0.clone());
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone()))
        .with_transaction_timeout_ms(60_000);
    let asked = coordinator.insist(load, 4, &request, |response| response.error_code);
    let producer = asked.await.expect("a new producer is accepted");
    let (producer_id, epoch) = (producer.producer_id, producer.producer_epoch);
    for (sequence, commits) in [(0, false), (1, true)] {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![0]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(id.clone())
            .with_v3_and_below_producer_id(producer_id)
            .with_v3_and_below_producer_epoch(epoch)
            .with_v3_and_below_topics(vec![topic]);
        let asked = coordinator.insist(load, 3, &request, |response| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        asked.await.expect("the partition is added");
        let value = vec![7; VALUE_BYTES];
        let batch = BatchBuilder::new()
            .attributes(Attributes(0).with_transactional())
            .producer(
                ProducerId(producer_id.0),
                ProducerEpoch(epoch),
                Sequence(sequence),
            )
            .record(Clock::system().now(), Some(&[sequence as u8]), Some(&value));
        side_topic::produce(load, TOPIC, Some(id.clone()), batch).await;
        let request = EndTxnRequest::default()
            .with_transactional_id(id.clone())
            .with_producer_id(producer_id)
            .with_producer_epoch(epoch)
            .with_committed(commits);
        let asked = coordinator.insist(load, 4, &request, |response| response.error_code);
        asked.await.expect("the transaction ends");
    }
}
