//! Writes and reads a side topic. Each batch has one record whose sequence number is its offset, so the producer ids describe the log.

use std::ops::RangeInclusive;

use corelog_base::model::{Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::encode::BatchBuilder;
use corelog_io::clock::Clock;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest};

use super::{Scenario, side_topic};
use crate::admin::topic_name;
use crate::copies::load::Load;

const EARLIEST: i64 = -2;

/// Older than any clock jump, so that every segment is past its local retention.
const RECORD_AGE_MS: i64 = 3_600_000;

/// An upload may have to outlast a request that hangs from before.
const UPLOADS_WITHIN_MS: u64 = 150_000;

impl Scenario {
    pub(super) fn await_upload(&mut self, topic: &str, end: i64) -> Option<()> {
        let (image, load) = (self.load.image(), self.load.clone());
        let (id, _) = image.topic(topic)?.partitions_from(0).next()?;
        self.stage
            .expect("an idle log is uploaded", UPLOADS_WITHIN_MS, |_| {
                let pointer = load.image().remote_pointer(id).copied();
                pointer.is_some_and(|pointer| pointer.end == Offset(end))
            })
    }

    /// Reads the log from two leaders in turn. `log` has the producer of each offset, and the log start offset must lie within `starts`.
    pub(super) fn read_from_two_leaders(
        &mut self,
        topic: &'static str,
        log: &[ProducerId],
        starts: RangeInclusive<i64>,
    ) -> Option<()> {
        for _ in 0..2 {
            let (log, starts) = (log.to_vec(), starts.clone());
            let reader = self.spawn(move |load| async move {
                let start = read(&load, topic, &log).await;
                assert!(
                    starts.contains(&start),
                    "the log of {topic} starts at {start}, outside {starts:?}"
                );
            });
            self.finish("a numbered log is read", vec![reader])?;
            self.move_leaders();
            self.stage.run_for(100)?;
            self.heal()?;
        }
        Some(())
    }
}

/// Returns the offset that the record gets.
pub async fn produce(load: &Load, topic: &str, producer: ProducerId, sequence: i64) -> i64 {
    let timestamp = TimestampMs(Clock::system().now().0 - RECORD_AGE_MS);
    let batch = BatchBuilder::new()
        .producer(producer, ProducerEpoch(0), Sequence(sequence as i32))
        .record(timestamp, None, Some(&sequence.to_be_bytes()));
    side_topic::produce(load, topic, None, batch).await
}

/// Reads the log from its start, and returns that offset. `log` has the producer of each offset from 0 on.
pub async fn read(load: &Load, topic: &str, log: &[ProducerId]) -> i64 {
    loop {
        if let Some(start) = try_reading(load, topic, log).await {
            return start;
        }
    }
}

async fn try_reading(load: &Load, name: &str, log: &[ProducerId]) -> Option<i64> {
    let (mut connection, _) = load.find_leader(name).await?;
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name(name))
        .with_partitions(vec![
            ListOffsetsPartition::default().with_timestamp(EARLIEST),
        ]);
    let request = ListOffsetsRequest::default().with_topics(vec![topic]);
    let response = connection.ask(7, &request).await?;
    let answer = &response.topics[0].partitions[0];
    let start = (answer.error_code == 0).then_some(answer.offset)?;
    let mut next = start;
    while next < log.len() as i64 {
        let asked = FetchPartition::default()
            .with_fetch_offset(next)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default()
            .with_topic(topic_name(name))
            .with_partitions(vec![asked]);
        let request = FetchRequest::default()
            .with_max_wait_ms(300)
            .with_min_bytes(1)
            .with_topics(vec![topic]);
        let response = connection.ask(12, &request).await?;
        let answer = &response.responses[0].partitions[0];
        // An empty response means that a download is in progress. The consumer fetches the same offset again.
        let mut rest = answer
            .records
            .as_deref()
            .filter(|_| answer.error_code == 0)?;
        while let Ok(header) = RecordBatchHeader::parse(rest) {
            let batch = rest.split_off(..header.size_bytes());
            assert!(
                (header.base_offset.0, i64::from(header.base_sequence.0)) == (next, next)
                    && log.get(next as usize) == Some(&header.producer_id)
                    && batch.is_some_and(|batch| header.crc_fits(batch)),
                "a confirmed record is lost or changed: a read from {next} gives {header:?}"
            );
            next += 1;
        }
    }
    Some(start)
}
