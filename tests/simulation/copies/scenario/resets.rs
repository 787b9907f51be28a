//! Every replica of a tiered partition loses its directory, one after the other, so that only the store remembers the records and their
//! producer. Tiered storage is then switched off in some seeds, and the topic is deleted.

use std::path::Path;
use std::rc::Rc;

use corelog::io::clock::Clock;
use corelog::model::{Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use corelog::record::RecordBatchHeader;
use corelog::record::encode::BatchBuilder;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{DeleteRecordsRequest, FetchRequest, ListOffsetsRequest};
use rand::RngExt;

use super::{Scenario, side_topic};
use crate::admin::topic_name;
use crate::copies::admin;
use crate::copies::load::{Load, think};

const TOPIC: &str = "reset";
const DIRECTORY: &str = "/data/reset-0";
const EARLIEST: i64 = -2;

/// Far above the ids that the cluster issues.
const PRODUCER: ProducerId = ProducerId(1 << 40);

/// Older than any clock jump, so that every segment is past its local retention.
const RECORD_AGE_MS: i64 = 3_600_000;

/// An upload may have to outlast a request that hangs from before.
const UPLOADS_WITHIN_MS: u64 = 150_000;

impl Scenario {
    pub(super) fn reset_every_replica(&mut self) -> Option<()> {
        self.settle_stalls()?;
        let rng = &mut self.stage.rng;
        let (factor, end) = ([1, 3][rng.random_range(0..2)], rng.random_range(2..8));
        let start = rng.random_range(0..end);
        let configs = [
            ("remote.storage.enable", "true"),
            ("remote.log.delete.on.disable", "true"),
            ("local.retention.ms", "1"),
        ];
        self.create_side_topic(TOPIC, factor, &configs)?;
        let written = self.spawn(move |load| async move {
            for offset in 0..end {
                assert_eq!(produce(&load, offset).await, offset);
                think(600).await;
            }
            delete_below(&load, start).await;
        });
        self.finish("a tiered topic is written", vec![written])?;
        let (image, load) = (self.load.image(), self.load.clone());
        let (id, state) = image.topic(TOPIC)?.partitions_from(0).next()?;
        self.stage
            .expect("an idle log is uploaded", UPLOADS_WITHIN_MS, |_| {
                let pointer = load.image().remote_pointer(id).copied();
                pointer.is_some_and(|pointer| pointer.end == Offset(end))
            })?;
        for at in state.replicas.iter().map(|node| node.0 as usize) {
            self.stage
                .world
                .tell(format_args!("node {at} loses {DIRECTORY}"));
            self.stage.kill(at);
            let host = self.stage.machines[at].host;
            self.stage
                .world
                .with_files(host, |mut files| files.remove(Path::new(DIRECTORY)));
            self.disturb_store()?;
            self.stage.start(at);
            if self.stage.rng.random_bool(0.4) {
                let operation_count = self.stage.rng.random_range(0..30);
                self.stage.world.kill_in(host, "reset-0", operation_count);
            }
            self.stage.pause(3_000)?;
            self.settle()?;
        }
        let resumed = self.spawn(move |load| async move {
            let retried = produce(&load, end - 1).await;
            assert_eq!(retried, end - 1, "a batch is doubled after a reset");
            let next = produce(&load, end).await;
            assert_eq!(next, end, "an offset is used again after a reset");
            assert_eq!(
                read_up_to(&load, end + 1).await,
                start,
                "the log start moves in a reset"
            );
        });
        self.finish("a log is read after its resets", vec![resumed])?;
        self.stage.counts.tiering.lost_partitions += 1;
        if self.stage.rng.random_bool(0.5) {
            self.switch_tiering_off(start, end + 1)?;
        }
        self.stage.store.as_ref()?.land_late_changes();
        self.delete_side_topic(TOPIC)
    }

    /// The replicas have different local starts. Each leader must serve everything from its log start offset on.
    fn switch_tiering_off(&mut self, start: i64, end: i64) -> Option<()> {
        let switched = self.spawn(move |load| async move {
            while admin::set_config_of(&load, Some(TOPIC), "remote.storage.enable", "false").await
                != Some(0)
            {
                think(200).await;
            }
            assert_eq!(produce(&load, end).await, end);
        });
        self.finish("tiered storage is switched off", vec![switched])?;
        for _ in 0..2 {
            let read = self.spawn(move |load| async move {
                let local_start = read_up_to(&load, end + 1).await;
                assert!(
                    (start..=end).contains(&local_start),
                    "the log starts at {local_start} without its remote log"
                );
            });
            self.finish("a log is read without its remote log", vec![read])?;
            self.move_leaders();
            self.heal()?;
        }
        Some(())
    }
}

/// The record's offset must become its sequence number. Returns the offset that it gets.
async fn produce(load: &Load, sequence: i64) -> i64 {
    let timestamp = TimestampMs(Clock::system().now().0 - RECORD_AGE_MS);
    let batch = BatchBuilder::new()
        .producer(PRODUCER, ProducerEpoch(0), Sequence(sequence as i32))
        .record(timestamp, None, Some(&sequence.to_be_bytes()));
    side_topic::produce(load, TOPIC, None, batch).await
}

async fn delete_below(load: &Load, offset: i64) {
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(offset)]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
    loop {
        if let Some((mut way, _)) = load.find_leader(TOPIC).await
            && let Some(response) = way.ask(2, &request).await
            && response.topics[0].partitions[0].error_code == 0
        {
            return;
        }
    }
}

/// Reads the log from its start, and returns that offset.
async fn read_up_to(load: &Rc<Load>, end: i64) -> i64 {
    loop {
        if let Some(start) = try_reading(load, end).await {
            return start;
        }
    }
}

async fn try_reading(load: &Load, end: i64) -> Option<i64> {
    let (mut way, _) = load.find_leader(TOPIC).await?;
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![
            ListOffsetsPartition::default().with_timestamp(EARLIEST),
        ]);
    let request = ListOffsetsRequest::default().with_topics(vec![topic]);
    let response = way.ask(7, &request).await?;
    let answer = &response.topics[0].partitions[0];
    let start = (answer.error_code == 0).then_some(answer.offset)?;
    let mut next = start;
    while next < end {
        let asked = FetchPartition::default()
            .with_fetch_offset(next)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default()
            .with_topic(topic_name(TOPIC))
            .with_partitions(vec![asked]);
        let request = FetchRequest::default()
            .with_max_wait_ms(300)
            .with_min_bytes(1)
            .with_topics(vec![topic]);
        let response = way.ask(12, &request).await?;
        let answer = &response.responses[0].partitions[0];
        let mut rest = answer
            .records
            .as_deref()
            .filter(|_| answer.error_code == 0)?;
        if rest.is_empty() {
            return None;
        }
        while let Ok(header) = RecordBatchHeader::parse(rest) {
            let batch = rest.split_off(..header.size_bytes());
            assert!(
                (header.base_offset.0, i64::from(header.base_sequence.0)) == (next, next)
                    && batch.is_some_and(|batch| header.crc_fits(batch)),
                "a confirmed record is lost or changed: a read from {next} gives {header:?}"
            );
            next += 1;
        }
    }
    Some(start)
}
