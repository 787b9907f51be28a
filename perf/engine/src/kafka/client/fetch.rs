//! Builds Fetch requests, and parses their responses without copying records.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use serde::{Deserialize, Serialize};

use super::client_id::ClientId;
use super::error::ErrorCode;
use super::wire::{Cursor, Truncated};

/// The last Fetch version that followers reject. From version 11 (KIP-392), a follower serves consumers too. A consumer that sends no leader
/// epoch would then keep fetching from a former leader, and the consumer load would not move with the leadership.
pub const FETCH_VERSION: i16 = 10;
/// The first version that returns record batches of format 2.
pub const FETCH_VERSION_MIN: i16 = 4;
const LOG_START_VERSION: i16 = 5;
/// The first version with fetch sessions, and with a top-level error.
pub const SESSION_VERSION: i16 = 7;
/// A broker refuses to return zstd batches in an earlier version.
pub const ZSTD_VERSION: i16 = 10;

/// A consumer's fetch configs.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FetchLimits {
    pub client_id: ClientId,
    /// `fetch.max.bytes`.
    pub response_bytes_max: i32,
    pub partition_bytes_max: i32,
    /// `fetch.min.bytes`.
    pub response_bytes_min: i32,
    /// `fetch.max.wait.ms`.
    pub wait_ms_max: i32,
    /// How long a response may take. None: the default of the connection.
    pub request_timeout: Option<std::time::Duration>,
    pub is_read_committed: bool,
}

impl FetchLimits {
    /// The same configs for a reader that is not part of the load, and must not use its quota.
    pub fn of_audit(self) -> Self {
        Self {
            client_id: ClientId::OWN,
            ..self
        }
    }
}

/// Builds a request for the `(partition, offset)` pairs, without a fetch session.
pub fn request(topic: &str, wanted: &[(i32, i64)], limits: &FetchLimits) -> FetchRequest {
    let partition = |&(partition, offset): &(i32, i64)| {
        FetchPartition::default()
            .with_partition(partition)
            .with_current_leader_epoch(-1)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(limits.partition_bytes_max)
    };
    let topic = FetchTopic::default()
        .with_topic(TopicName(StrBytes::from_string(topic.to_owned())))
        .with_partitions(wanted.iter().map(partition).collect());
    FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(limits.wait_ms_max)
        .with_min_bytes(limits.response_bytes_min)
        .with_max_bytes(limits.response_bytes_max)
        .with_isolation_level(limits.is_read_committed.into())
        .with_session_id(0)
        .with_session_epoch(-1)
        .with_topics(vec![topic])
}

/// One partition of a Fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchedPartition<'a> {
    pub partition: i32,
    pub error: ErrorCode,
    pub high_watermark: i64,
    /// The raw entries of the response's `aborted_transactions` list: 16 bytes each, a producer id and a first offset.
    pub aborted: &'a [u8],
    /// Record batches. The last batch may be truncated.
    pub records: &'a [u8],
}

/// Parses a Fetch response for one topic. Returns its top-level error, if any, and its session id.
pub fn partitions<'a>(
    frame: &'a [u8],
    version: i16,
    correlation_id: i32,
    mut each: impl FnMut(FetchedPartition<'a>),
) -> Result<(ErrorCode, i32), Truncated> {
    let mut cursor = Cursor::new(frame);
    if cursor.i32()? != correlation_id {
        return Err(Truncated);
    }
    cursor.i32()?; // throttle time
    let outcome = if version >= SESSION_VERSION {
        (ErrorCode(cursor.i16()?), cursor.i32()?)
    } else {
        (ErrorCode::NONE, 0)
    };
    for _topic in 0..cursor.i32()?.max(0) {
        cursor.short_bytes()?;
        for _partition in 0..cursor.i32()?.max(0) {
            let partition = cursor.i32()?;
            let error = ErrorCode(cursor.i16()?);
            let high_watermark = cursor.i64()?;
            cursor.i64()?; // last stable offset
            if version >= LOG_START_VERSION {
                cursor.i64()?;
            }
            let aborted_count = cursor.i32()?.max(0) as usize;
            each(FetchedPartition {
                aborted: cursor.take(aborted_count * 16)?,
                partition,
                error,
                high_watermark,
                records: cursor.long_bytes()?,
            });
        }
    }
    Ok(outcome)
}

/// The `throttle_time_ms` of a Fetch response. 0 if the response is too short to have one.
pub(crate) fn throttle_ms(frame: &[u8]) -> u64 {
    let mut cursor = Cursor::new(frame);
    let after_correlation_id = cursor.i32().and_then(|_| cursor.i32());
    after_correlation_id.map_or(0, |throttle_ms| throttle_ms.max(0) as u64)
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use kafka_protocol::messages::fetch_response::{
        AbortedTransaction, FetchableTopicResponse, PartitionData,
    };
    use kafka_protocol::messages::{FetchResponse, ResponseHeader};
    use kafka_protocol::protocol::Encodable;

    use super::*;

    fn encoded(version: i16) -> Vec<u8> {
        let partition = |index: i32, records: &'static [u8]| {
            PartitionData::default()
                .with_partition_index(index)
                .with_high_watermark(100 + i64::from(index))
                .with_aborted_transactions(Some(vec![
                    AbortedTransaction::default();
                    index as usize
                ]))
                .with_records(Some(Bytes::from_static(records)))
        };
        let topic = FetchableTopicResponse::default()
            .with_topic(TopicName(StrBytes::from_static_str("t")))
            .with_partitions(vec![
                partition(0, b"zero"),
                partition(1, b""),
                partition(2, b"two").with_error_code(6),
            ]);
        let mut frame = BytesMut::new();
        ResponseHeader::default()
            .with_correlation_id(9)
            .encode(&mut frame, 0)
            .unwrap();
        FetchResponse::default()
            .with_session_id(if version >= SESSION_VERSION { 77 } else { 0 })
            .with_responses(vec![topic])
            .encode(&mut frame, version)
            .unwrap();
        frame.to_vec()
    }

    #[test]
    fn the_parser_reads_a_response_from_another_encoder_in_every_version() {
        for version in FETCH_VERSION_MIN..=FETCH_VERSION {
            let frame = encoded(version);
            let mut found = Vec::new();
            let outcome = partitions(&frame, version, 9, |part| {
                found.push((
                    part.partition,
                    part.error.0,
                    part.high_watermark,
                    part.records.to_vec(),
                ))
            });
            let session_id = if version >= SESSION_VERSION { 77 } else { 0 };
            assert_eq!(outcome, Ok((ErrorCode::NONE, session_id)));
            let expected = [
                (0, 0, 100, b"zero".to_vec()),
                (1, 0, 101, Vec::new()),
                (2, 6, 102, b"two".to_vec()),
            ];
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn a_truncated_response_is_an_error_at_every_length() {
        let frame = encoded(FETCH_VERSION);
        for len in 0..frame.len() {
            assert_eq!(
                partitions(&frame[..len], FETCH_VERSION, 9, |_| ()),
                Err(Truncated),
                "cut at {len}"
            );
        }
    }
}
