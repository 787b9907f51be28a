//! Fetches records from partition leaders.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::thread::sleep;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ApiKey, BrokerId, FetchRequest};

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{Offset, ProducerId};
use corelog_base::record::records::{Record, RecordReader};
use corelog_base::record::{DecompressionLimits, RecordBatchHeader, TimestampType};

use super::cluster::Cluster;
use super::error::{ClientError, ErrorCode};
use super::isolation::{TransactionFilter, wire_code};
use super::metadata::{Broker, TopicPartition, topic_name};

/// The `max_bytes` of a fetch and of each partition in it. A broker still returns a first batch that exceeds them.
pub(super) const RESPONSE_BYTES: i32 = 8 * 1024 * 1024;
const PARTITION_BYTES: i32 = 1024 * 1024;

/// The backoff after a partition had no leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// One partition of a fetch response.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub at: TopicPartition,
    /// The fetch offset. The first batch may start before this offset.
    pub from: Offset,
    pub high_watermark: Offset,
    /// The record batches. The last batch may be truncated.
    records: Bytes,
    filter: TransactionFilter,
}

impl Cluster {
    /// Fetches from the leaders at `positions`. Each leader waits up to `wait` for records. A response may fill up before its last partition,
    /// so the caller sets the order of the partitions with `fetch_order`. The result omits a partition whose leader is changing.
    pub fn fetch(
        &mut self,
        positions: &BTreeMap<TopicPartition, Offset>,
        fetch_order: &[TopicPartition],
        wait: Duration,
    ) -> Result<Vec<Fetched>, ClientError> {
        let (fetched, delay) = self.fetch_with_delay(positions, fetch_order, wait)?;
        if delay.is_some() {
            sleep(RETRY_INTERVAL);
        }
        Ok(fetched)
    }

    /// Like `fetch`, but does not sleep after a retriable error. If a partition is missing from the result because of one, also returns that error.
    pub fn fetch_with_delay(
        &mut self,
        positions: &BTreeMap<TopicPartition, Offset>,
        fetch_order: &[TopicPartition],
        wait: Duration,
    ) -> Result<(Vec<Fetched>, Option<ClientError>), ClientError> {
        self.fetch_limited(positions, fetch_order, wait, PARTITION_BYTES)
    }

    /// Fetches up to `max_bytes` of one partition, or one larger batch, without waiting. `None`: the partition's leader is changing.
    pub fn fetch_at_most(
        &mut self,
        partition: &TopicPartition,
        from: Offset,
        max_bytes: i32,
    ) -> Result<Option<Fetched>, ClientError> {
        let positions = BTreeMap::from([(partition.clone(), from)]);
        let partitions = std::slice::from_ref(partition);
        let (mut fetched, _) =
            self.fetch_limited(&positions, partitions, Duration::ZERO, max_bytes)?;
        Ok(fetched.pop())
    }

    fn fetch_limited(
        &mut self,
        positions: &BTreeMap<TopicPartition, Offset>,
        fetch_order: &[TopicPartition],
        wait: Duration,
        partition_bytes: i32,
    ) -> Result<(Vec<Fetched>, Option<ClientError>), ClientError> {
        let leaders = self.until_ready(|cluster| cluster.by_leader(fetch_order))?;
        let mut sent = Vec::new();
        for (leader, partitions) in &leaders {
            let request = request(positions, partitions, wait, partition_bytes)
                .with_isolation_level(wire_code(self.isolation()));
            match self.ask(leader, |broker| broker.send(&request)) {
                Ok(request) => sent.push((leader, request)),
                Err(error) => {
                    sent.iter().for_each(|(leader, _)| self.disconnect(leader));
                    return Err(error);
                }
            }
        }
        let mut fetched = Vec::new();
        let mut failed = None;
        let mut delay = None;
        // Read every response, even after an error. An unread response would be mistaken for the next request's response.
        for (leader, sent) in sent {
            let answer = self.ask(leader, |broker| {
                broker.receive_response::<FetchRequest>(sent)
            });
            let parts = match answer {
                Ok(response) => self.ask(leader, |broker| {
                    broker.refuse_error(ApiKey::Fetch, "records", response.error_code, None)?;
                    let mut parts = Vec::new();
                    for topic in &response.responses {
                        for part in &topic.partitions {
                            let at = TopicPartition::new(&topic.topic, part.partition_index);
                            let about = format!("records of {at}");
                            let refused =
                                broker.refuse_error(ApiKey::Fetch, &about, part.error_code, None);
                            let aborted = part.aborted_transactions.iter().flatten();
                            let aborted = aborted.map(|aborted| {
                                (
                                    ProducerId(aborted.producer_id.0),
                                    Offset(aborted.first_offset),
                                )
                            });
                            parts.push(refused.map(|()| Fetched {
                                from: positions.get(&at).copied().unwrap_or(Offset::ZERO),
                                at,
                                high_watermark: Offset(part.high_watermark),
                                records: part.records.clone().unwrap_or_default(),
                                filter: TransactionFilter::new(aborted),
                            }));
                        }
                    }
                    Ok(parts)
                }),
                Err(error) => Err(error),
            };
            match parts {
                Ok(parts) => {
                    for part in parts {
                        match part {
                            Ok(part) => fetched.push(part),
                            Err(error) if error.is_transient() => delay = Some(error),
                            Err(error) => failed = Some(error),
                        }
                    }
                }
                Err(error) => failed = Some(error),
            }
        }
        if delay.is_some() {
            self.forget_routes();
        }
        fetched.retain(|part| positions.contains_key(&part.at));
        match failed {
            None => Ok((fetched, delay)),
            Some(error) => Err(error),
        }
    }
}

/// Marks a fetch as a tool's, so that it does not count as the topic's traffic.
const DEBUGGING_REPLICA_ID: i32 = -2;

impl Cluster {
    /// Fetches only the batch that holds `offset`, and returns its header. `None` if there is no batch at or after `offset`.
    pub fn batch_header(
        &mut self,
        leader: &Broker,
        at: &TopicPartition,
        offset: Offset,
    ) -> Result<Option<RecordBatchHeader>, ClientError> {
        let positions = BTreeMap::from([(at.clone(), offset)]);
        // Limit the fetch to 1 byte. A broker always sends the first batch, so this returns exactly one.
        let request = request(&positions, &[at], Duration::ZERO, 1)
            .with_max_bytes(1)
            .with_replica_id(DEBUGGING_REPLICA_ID.into());
        self.ask(&leader.address, |broker| {
            let response = broker.call(&request)?;
            broker.refuse_error(ApiKey::Fetch, "records", response.error_code, None)?;
            let mut parts = response
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions);
            let Some(part) = parts.next() else {
                return Ok(None);
            };
            broker.refuse_error(
                ApiKey::Fetch,
                &format!("records of {at}"),
                part.error_code,
                None,
            )?;
            let records = part.records.as_deref().unwrap_or_default();
            Ok(RecordBatchHeader::parse(records).ok())
        })
    }
}

impl Fetched {
    /// Wraps the batches of a ShareFetch response. There the broker itself filters aborted records, and reports no high watermark.
    pub(super) fn of_batches(at: TopicPartition, records: Bytes) -> Self {
        Self {
            at,
            from: Offset::ZERO,
            high_watermark: Offset::ZERO,
            records,
            filter: TransactionFilter::default(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub fn size_bytes(&self) -> usize {
        self.records.len()
    }

    /// The headers of the complete batches. A truncated last batch is skipped.
    pub fn headers(&self) -> impl Iterator<Item = RecordBatchHeader> {
        let mut rest: &[u8] = &self.records;
        std::iter::from_fn(move || {
            let batch = whole_batch(rest).ok()??;
            rest = &rest[batch.len()..];
            RecordBatchHeader::parse(batch).ok()
        })
    }

    /// The average record size over the complete batches. `None` if they have no records.
    pub fn bytes_per_record(&self) -> Option<f64> {
        let (mut size_bytes, mut record_count) = (0, 0);
        while let Ok(Some(batch)) = whole_batch(&self.records[size_bytes..]) {
            size_bytes += batch.len();
            record_count += i64::from(RecordBatchHeader::parse(batch).ok()?.record_count);
        }
        (record_count > 0).then(|| size_bytes as f64 / record_count as f64)
    }
}

/// Whether the fetch offset is before the log start offset or after the end of the log.
pub fn is_out_of_range(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE)
}

fn request(
    positions: &BTreeMap<TopicPartition, Offset>,
    partitions: &[&TopicPartition],
    wait: Duration,
    partition_bytes: i32,
) -> FetchRequest {
    let part = |(partition, from): (i32, Offset)| {
        FetchPartition::default()
            .with_partition(partition)
            .with_current_leader_epoch(-1)
            .with_fetch_offset(from.0)
            .with_partition_max_bytes(partition_bytes)
    };
    // Keep the caller's order. A topic is listed several times if its partitions are not adjacent.
    let topics = partitions
        .chunk_by(|a, b| a.topic == b.topic)
        .map(|of_topic| {
            let parts = of_topic
                .iter()
                .map(|&at| part((at.partition, positions[at])));
            FetchTopic::default()
                .with_topic(topic_name(&of_topic[0].topic))
                .with_partitions(parts.collect())
        })
        .collect();
    FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX))
        .with_min_bytes(1)
        .with_max_bytes(RESPONSE_BYTES)
        .with_session_id(0)
        .with_session_epoch(-1)
        .with_topics(topics)
}

impl Fetched {
    /// Calls `each` for every record from the fetch offset on, until it returns `Break`. Returns the next offset to fetch. Skips transaction
    /// markers, and under `read_committed` also aborted records.
    pub fn records(
        &self,
        mut each: impl FnMut(&Record<'_>, TimestampType) -> ControlFlow<()>,
    ) -> Result<Offset, ClientError> {
        let unreadable = |reason: String| ClientError::Records {
            partition: self.at.to_string(),
            reason,
        };
        let mut next = self.from;
        let mut filter = self.filter.clone();
        let mut rest: &[u8] = &self.records;
        while let Some(batch) = whole_batch(rest).map_err(&unreadable)? {
            rest = &rest[batch.len()..];
            let mut reader = RecordReader::new(batch, DecompressionLimits::WIDEST)
                .map_err(|error| unreadable(error.to_string()))?;
            let header = *reader.header();
            if !header.crc_fits(batch) {
                return Err(unreadable(format!(
                    "the batch at offset {} fails its checksum",
                    header.base_offset
                )));
            }
            if filter.hides(&header) {
                next = next.max(header.next_offset());
                continue;
            }
            let timestamp_type = header.attributes.timestamp_type();
            while let Some(record) = reader
                .next_record()
                .map_err(|error| unreadable(error.to_string()))?
            {
                if record.offset < self.from {
                    continue;
                }
                next = record.offset.plus(1);
                if each(&record, timestamp_type).is_break() {
                    return Ok(next);
                }
            }
            next = next.max(header.next_offset());
        }
        Ok(next)
    }
}

/// Returns the first batch in `bytes`, or `None` if that batch is incomplete.
fn whole_batch(bytes: &[u8]) -> Result<Option<&[u8]>, String> {
    if bytes.len() < RECORD_BATCH_HEADER_BYTES {
        return Ok(None);
    }
    let header = RecordBatchHeader::parse(bytes).map_err(|error| error.to_string())?;
    Ok(bytes.get(..header.size_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::TimestampMs;
    use corelog_base::record::Codec;
    use corelog_base::record::encode::BatchBuilder;

    fn fetched(from: i64, records: Vec<u8>) -> Fetched {
        Fetched {
            at: TopicPartition::new("t", 0),
            from: Offset(from),
            high_watermark: Offset(100),
            records: records.into(),
            filter: TransactionFilter::default(),
        }
    }

    fn batch(base_offset: i64, codec: Codec, values: &[&str]) -> Vec<u8> {
        let mut builder = BatchBuilder::new()
            .codec(codec)
            .base_offset(Offset(base_offset));
        for value in values {
            builder.push(TimestampMs(1), None, Some(value.as_bytes()), &[]);
        }
        builder.build()
    }

    fn values(fetched: &Fetched) -> (Vec<String>, Result<Offset, String>) {
        let mut values = Vec::new();
        let next = fetched.records(|record, _| {
            values.push(String::from_utf8_lossy(record.value.unwrap()).into_owned());
            ControlFlow::Continue(())
        });
        (values, next.map_err(|error| error.to_string()))
    }

    #[test]
    fn records_before_the_fetch_offset_and_a_truncated_batch_are_skipped() {
        for codec in Codec::ALL {
            let mut bytes = batch(10, codec, &["a", "b", "c"]);
            let cut = batch(13, codec, &["d", "e"]);
            bytes.extend(&cut[..cut.len() - 1]);
            let expected = (vec!["b".to_owned(), "c".to_owned()], Ok(Offset(13)));
            assert_eq!(values(&fetched(11, bytes)), expected, "{codec:?}");
        }
    }

    #[test]
    fn a_reader_that_stops_early_resumes_after_its_last_record() {
        let fetched = fetched(0, batch(0, Codec::None, &["a", "b", "c"]));
        let next = fetched.records(|_, _| ControlFlow::Break(()));
        assert_eq!(next.unwrap(), Offset(1));
    }

    #[test]
    fn the_request_lists_partitions_in_the_given_order() {
        let fetch_order = [("a", 1), ("b", 0), ("b", 1), ("a", 0)]
            .map(|(topic, partition)| TopicPartition::new(topic, partition));
        let positions = fetch_order
            .iter()
            .map(|at| (at.clone(), Offset(7)))
            .collect();
        let partitions: Vec<&TopicPartition> = fetch_order.iter().collect();
        let request = request(&positions, &partitions, Duration::ZERO, PARTITION_BYTES);
        let asked = request.topics.iter().flat_map(|topic| {
            let parts = topic.partitions.iter();
            parts.map(|part| TopicPartition::new(&topic.topic, part.partition))
        });
        assert_eq!(asked.collect::<Vec<_>>(), fetch_order);
        assert_eq!(request.topics.len(), 3);
    }

    #[test]
    fn a_flipped_bit_is_an_error_with_the_partition_and_the_offset() {
        let mut bytes = batch(7, Codec::None, &["value"]);
        *bytes.last_mut().unwrap() ^= 1;
        let (_, next) = values(&fetched(7, bytes));
        let expected = "cannot decode the records of t-0: the batch at offset 7 fails its checksum";
        assert_eq!(next.unwrap_err(), expected);
    }

    #[test]
    fn reading_resumes_at_the_end_of_a_batch_whose_last_offsets_were_removed() {
        let mut bytes = batch(0, Codec::None, &["a"]);
        bytes[23..27].copy_from_slice(&9i32.to_be_bytes());
        corelog_base::record::encode::seal(&mut bytes);
        assert_eq!(values(&fetched(5, bytes)), (Vec::new(), Ok(Offset(10))));
    }
}
