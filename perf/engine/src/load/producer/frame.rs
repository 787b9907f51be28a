//! Builds a Produce request without copying its batches. Only the few bytes between the batches are rewritten.

use std::io::{self, IoSlice, Write};
use std::ops::Range;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;

use serde::{Deserialize, Serialize};

use crate::kafka::client::client_id::ClientId;
use crate::kafka::client::error::ErrorCode;
use crate::kafka::client::wire::{Cursor, Truncated};

/// The supported range of non-flexible Produce versions.
pub const PRODUCE_VERSION_MIN: i16 = 3;
pub const PRODUCE_VERSION_MAX: i16 = 8;

/// The Produce version for `transaction.version` 2 (KIP-890). It is a flexible version, with compact encodings and tagged fields.
pub const PRODUCE_VERSION_V2: i16 = 12;

/// The empty tagged fields of the last partition, of the topic and of the request.
const FLEXIBLE_TRAILER: &[u8] = &[0; 3];

/// The most partitions in one request. Each needs two I/O slices, and all slices must fit one `writev` call.
pub const PARTITIONS_PER_REQUEST_MAX: usize = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Acks {
    None,
    Leader,
    All,
}

impl Acks {
    pub fn on_wire(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

struct Part {
    /// The byte range of `ProduceFrame::heads` that is sent just before this batch.
    head: Range<usize>,
    batch_bytes: usize,
}

/// A reusable Produce request.
pub struct ProduceFrame {
    /// All bytes of the request except the record batches, in wire order.
    heads: Vec<u8>,
    parts: Vec<Part>,
    /// The buffers of the batches; the first `parts.len()` are in use.
    slots: Vec<Vec<u8>>,
    /// The byte position of the request's partition count in `heads`, which `seal` fills in.
    partition_count_at: usize,
    is_flexible: bool,
    sent_bytes: usize,
    total_bytes: usize,
}

impl ProduceFrame {
    /// `timeout` is how long the broker may take to replicate the records.
    pub fn new(
        version: i16,
        client_id: ClientId,
        transactional_id: Option<&str>,
        acks: Acks,
        timeout: Duration,
        topic: &str,
        slots: Vec<Vec<u8>>,
    ) -> Self {
        let mut heads = vec![0; 4];
        heads.extend((ApiKey::Produce as i16).to_be_bytes());
        heads.extend(version.to_be_bytes());
        heads.extend([0; 4]); // correlation id
        put_short_string(&mut heads, client_id.name());
        let is_flexible = version >= PRODUCE_VERSION_V2;
        match transactional_id {
            Some(id) if is_flexible => {
                heads.push(0); // the header's tagged fields
                put_compact_string(&mut heads, id);
            }
            Some(id) => put_short_string(&mut heads, id),
            None if is_flexible => heads.extend([0, 0]),
            None => heads.extend((-1i16).to_be_bytes()),
        }
        heads.extend(acks.on_wire().to_be_bytes());
        heads.extend(
            i32::try_from(timeout.as_millis())
                .unwrap_or(i32::MAX)
                .to_be_bytes(),
        );
        if is_flexible {
            put_compact_length(&mut heads, 1);
            put_compact_string(&mut heads, topic);
        } else {
            heads.extend(1i32.to_be_bytes());
            put_short_string(&mut heads, topic);
        }
        let partition_count_at = heads.len();
        heads.extend([0; 4]);
        assert!(!slots.is_empty() && slots.len() <= PARTITIONS_PER_REQUEST_MAX);
        Self {
            heads,
            parts: Vec::new(),
            slots,
            partition_count_at,
            is_flexible,
            sent_bytes: 0,
            total_bytes: 0,
        }
    }

    pub fn clear(&mut self) {
        self.heads.truncate(self.partition_count_at + 4);
        self.parts.clear();
        self.sent_bytes = 0;
        self.total_bytes = 0;
    }

    /// The size of the request after `seal`, including its length prefix.
    pub fn total_bytes(&self) -> usize {
        self.total_bytes
    }

    /// Whether part of the request has been written.
    pub fn is_begun(&self) -> bool {
        self.sent_bytes > 0
    }

    /// Adds a batch for `partition`. `encode` writes the batch into the given buffer and returns its size.
    pub fn push(&mut self, partition: i32, encode: impl FnOnce(&mut Vec<u8>) -> usize) {
        let batch_bytes = encode(&mut self.slots[self.parts.len()]);
        // The first batch's range of `heads` starts at 0, so that it also covers the request header.
        let head_start = if self.parts.is_empty() {
            0
        } else {
            self.heads.len()
        };
        if self.is_flexible && !self.parts.is_empty() {
            self.heads.push(0); // the previous partition's tagged fields
        }
        self.heads.extend(partition.to_be_bytes());
        if self.is_flexible {
            put_compact_length(&mut self.heads, batch_bytes);
        } else {
            self.heads.extend((batch_bytes as i32).to_be_bytes());
        }
        self.parts.push(Part {
            head: head_start..self.heads.len(),
            batch_bytes,
        });
    }

    /// Completes the request; it can then be written.
    pub fn seal(&mut self, correlation_id: i32) {
        self.total_bytes = self.heads.len()
            + self.trailer().len()
            + self
                .parts
                .iter()
                .map(|part| part.batch_bytes)
                .sum::<usize>();
        self.heads[0..4].copy_from_slice(&(self.total_bytes as i32 - 4).to_be_bytes());
        self.heads[8..12].copy_from_slice(&correlation_id.to_be_bytes());
        let count_at = self.partition_count_at;
        let count = if self.is_flexible {
            // Encode the partition count as a varint padded to four bytes, because its space was reserved before the count was known.
            let value = self.parts.len() + 1;
            [value as u8 | 0x80, (value >> 7) as u8 | 0x80, 0x80, 0]
        } else {
            (self.parts.len() as i32).to_be_bytes()
        };
        self.heads[count_at..count_at + 4].copy_from_slice(&count);
    }

    fn trailer(&self) -> &'static [u8] {
        if self.is_flexible {
            FLEXIBLE_TRAILER
        } else {
            &[]
        }
    }

    /// Writes as much as the socket accepts. Returns true when the whole request is written.
    pub fn write_to(&mut self, stream: &mut impl Write) -> io::Result<bool> {
        let mut slices = Vec::with_capacity(self.parts.len() * 2 + 1);
        for (part, slot) in self.parts.iter().zip(&self.slots) {
            slices.push(IoSlice::new(&self.heads[part.head.clone()]));
            slices.push(IoSlice::new(&slot[..part.batch_bytes]));
        }
        if self.is_flexible {
            slices.push(IoSlice::new(self.trailer()));
        }
        let mut rest = &mut slices[..];
        IoSlice::advance_slices(&mut rest, self.sent_bytes);
        while !rest.is_empty() {
            match stream.write_vectored(rest) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    self.sent_bytes += written;
                    IoSlice::advance_slices(&mut rest, written);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }
}

fn put_short_string(out: &mut Vec<u8>, text: &str) {
    out.extend((text.len() as i16).to_be_bytes());
    out.extend(text.as_bytes());
}

fn put_compact_length(out: &mut Vec<u8>, length: usize) {
    let mut rest = length + 1;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

fn put_compact_string(out: &mut Vec<u8>, text: &str) {
    put_compact_length(out, text.len());
    out.extend(text.as_bytes());
}

/// One partition of a Produce response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionAck {
    pub partition: i32,
    pub error: ErrorCode,
    pub base_offset: Option<i64>,
}

/// Finds the partition's ack. It first tries `place`, the partition's index in the request, because brokers usually keep that order.
pub fn ack_of(acks: &[PartitionAck], place: usize, partition: i32) -> Option<&PartitionAck> {
    let is_its = |ack: &&PartitionAck| ack.partition == partition;
    let in_place = acks.get(place).filter(is_its);
    in_place.or_else(|| acks.iter().find(is_its))
}

/// Parses a Produce response, starting after its correlation id. Returns its `throttle_time_ms`.
pub fn read_acks(
    body: &[u8],
    version: i16,
    mut each: impl FnMut(PartitionAck),
) -> Result<u64, Truncated> {
    let is_flexible = version >= PRODUCE_VERSION_V2;
    let count = |cursor: &mut Cursor<'_>| {
        if is_flexible {
            cursor.compact_length()
        } else {
            Ok(cursor.i32()?.max(0) as usize)
        }
    };
    let skip_string = |cursor: &mut Cursor<'_>| {
        if !is_flexible {
            return cursor.short_bytes().map(drop);
        }
        let size_bytes = cursor.compact_length()?;
        cursor.take(size_bytes).map(drop)
    };
    let skip_tags = |cursor: &mut Cursor<'_>| {
        if is_flexible {
            cursor.skip_tagged_fields()
        } else {
            Ok(())
        }
    };
    let mut cursor = Cursor::new(body);
    skip_tags(&mut cursor)?;
    for _topic in 0..count(&mut cursor)? {
        skip_string(&mut cursor)?;
        for _partition in 0..count(&mut cursor)? {
            let partition = cursor.i32()?;
            let error = ErrorCode(cursor.i16()?);
            let base_offset = cursor.i64()?;
            cursor.i64()?; // log append time
            if version >= 5 {
                cursor.i64()?; // log start offset
            }
            if version >= 8 {
                for _record_error in 0..count(&mut cursor)? {
                    cursor.i32()?;
                    skip_string(&mut cursor)?;
                    skip_tags(&mut cursor)?;
                }
                skip_string(&mut cursor)?; // error message
            }
            skip_tags(&mut cursor)?;
            each(PartitionAck {
                partition,
                error,
                base_offset: (base_offset >= 0).then_some(base_offset),
            });
        }
        skip_tags(&mut cursor)?;
    }
    Ok(cursor.i32()?.max(0) as u64)
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use kafka_protocol::messages::produce_response::{
        PartitionProduceResponse, TopicProduceResponse,
    };
    use kafka_protocol::messages::{ProduceRequest, ProduceResponse, RequestHeader};
    use kafka_protocol::protocol::{Decodable, Encodable};

    use super::*;

    /// A writer that accepts three bytes per call, and nothing on every second call.
    struct Reluctant(Vec<u8>, bool);

    impl Write for Reluctant {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.1 = !self.1;
            if !self.1 {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let taken = bytes.len().min(3);
            self.0.extend_from_slice(&bytes[..taken]);
            Ok(taken)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn another_decoder_reads_the_request_in_every_version_also_when_it_was_written_in_pieces() {
        for version in PRODUCE_VERSION_MIN..=PRODUCE_VERSION_MAX {
            let mut frame = ProduceFrame::new(
                version,
                ClientId::OWN,
                None,
                Acks::All,
                Duration::from_secs(30),
                "topic",
                vec![vec![0; 8]; 2],
            );
            for correlation_id in [5, 6] {
                frame.clear();
                for (partition, batch) in [(3, &b"third"[..]), (1, b"first")] {
                    frame.push(partition, |slot| {
                        slot[..batch.len()].copy_from_slice(batch);
                        batch.len()
                    });
                }
                frame.seal(correlation_id);
                let mut socket = Reluctant(Vec::new(), false);
                while !frame.write_to(&mut socket).unwrap() {}

                let mut bytes = Bytes::from(socket.0);
                assert_eq!(
                    bytes.split_to(4),
                    Bytes::from((bytes.len() as u32).to_be_bytes().to_vec())
                );
                let header = RequestHeader::decode(
                    &mut bytes,
                    ApiKey::Produce.request_header_version(version),
                )
                .unwrap();
                assert_eq!(
                    (header.correlation_id, header.request_api_version),
                    (correlation_id, version)
                );
                let request = ProduceRequest::decode(&mut bytes, version).unwrap();
                assert!(bytes.is_empty());
                assert_eq!(
                    (request.acks, request.topic_data[0].name.as_str()),
                    (-1, "topic")
                );
                let parts: Vec<_> = request.topic_data[0]
                    .partition_data
                    .iter()
                    .map(|part| (part.index, part.records.clone().unwrap()))
                    .collect();
                assert_eq!(
                    parts,
                    [
                        (3, Bytes::from_static(b"third")),
                        (1, Bytes::from_static(b"first"))
                    ]
                );
            }
        }
    }

    #[test]
    fn a_partitions_ack_is_found_at_any_position() {
        let acks = [4, 2, 9].map(|partition| PartitionAck {
            partition,
            error: ErrorCode::NONE,
            base_offset: Some(i64::from(partition)),
        });
        for place in 0..4 {
            for (at, partition) in [(0, 4), (1, 2), (2, 9)] {
                assert_eq!(ack_of(&acks, place, partition), Some(&acks[at]));
            }
            assert_eq!(ack_of(&acks, place, 3), None);
        }
    }

    #[test]
    fn acks_are_read_as_another_encoder_wrote_them() {
        let partition = |index, error, offset| {
            PartitionProduceResponse::default()
                .with_index(index)
                .with_error_code(error)
                .with_base_offset(offset)
        };
        for version in PRODUCE_VERSION_MIN..=PRODUCE_VERSION_MAX {
            let topic = TopicProduceResponse::default()
                .with_partition_responses(vec![partition(4, 0, 77), partition(2, 10, -1)]);
            let mut body = BytesMut::new();
            ProduceResponse::default()
                .with_responses(vec![topic])
                .encode(&mut body, version)
                .unwrap();
            let mut acks = Vec::new();
            read_acks(&body, version, |ack| acks.push(ack)).unwrap();
            let expected = [
                PartitionAck {
                    partition: 4,
                    error: ErrorCode::NONE,
                    base_offset: Some(77),
                },
                PartitionAck {
                    partition: 2,
                    error: ErrorCode(10),
                    base_offset: None,
                },
            ];
            assert_eq!(acks, expected);
            for len in 0..body.len() {
                assert_eq!(read_acks(&body[..len], version, |_| ()), Err(Truncated));
            }
        }
    }
}
