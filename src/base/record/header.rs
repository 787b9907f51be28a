//! The header of a record batch.

use crate::model::limits::RECORD_BATCH_HEADER_BYTES;
use crate::model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::compression::{Codec, UnknownCodec};
use super::crc::{crc32c_append, crc32c_with_new_head};

/// The only version of the record format that is stored (`magic`).
pub const MAGIC: i8 = 2;

/// The size of the base offset and `batch_length` fields, which `batch_length` does not count.
pub const LOG_OVERHEAD_BYTES: usize = 12;

/// The CRC covers everything from the attributes on. The base offset and leader epoch come earlier, so a broker can set them freely.
pub const CRC_COVERS_FROM: usize = 21;

const CRC_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const MAX_TIMESTAMP_AT: usize = 35;
const MAGIC_AT: usize = 16;

/// The smallest `batch_length`: a header and no record.
const BATCH_LENGTH_MIN: i32 = (RECORD_BATCH_HEADER_BYTES - LOG_OVERHEAD_BYTES) as i32;

/// The source of a batch's timestamps (`message.timestamp.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TimestampType {
    /// The producer sets each record's timestamp.
    CreateTime,
    /// The broker sets the batch's max timestamp when it appends the batch. That timestamp applies to every record.
    LogAppendTime,
}

/// The flags of a batch.
///
/// ```text
/// bit 15 ........ 7 | 6              | 5       | 4             | 3              | 2 1 0
///     unused        | delete horizon | control | transactional | log append time| codec
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Attributes(pub i16);

impl Attributes {
    const CODEC: i16 = 0b111;
    const LOG_APPEND_TIME: i16 = 1 << 3;
    const TRANSACTIONAL: i16 = 1 << 4;
    const CONTROL: i16 = 1 << 5;
    const DELETE_HORIZON: i16 = 1 << 6;

    pub fn codec(self) -> Result<Codec, UnknownCodec> {
        Codec::from_id((self.0 & Self::CODEC) as u8)
    }

    pub fn timestamp_type(self) -> TimestampType {
        if self.0 & Self::LOG_APPEND_TIME != 0 {
            TimestampType::LogAppendTime
        } else {
            TimestampType::CreateTime
        }
    }

    pub fn is_transactional(self) -> bool {
        self.0 & Self::TRANSACTIONAL != 0
    }

    /// Whether this is a control batch, which holds a commit or abort marker instead of user records.
    pub fn is_control(self) -> bool {
        self.0 & Self::CONTROL != 0
    }

    /// Whether the base timestamp holds the time from which compaction may drop tombstones (KIP-534).
    pub fn has_delete_horizon(self) -> bool {
        self.0 & Self::DELETE_HORIZON != 0
    }

    pub fn with_codec(self, codec: Codec) -> Self {
        Self(self.0 & !Self::CODEC | i16::from(codec.id()))
    }

    pub fn with_timestamp_type(self, timestamp_type: TimestampType) -> Self {
        match timestamp_type {
            TimestampType::CreateTime => Self(self.0 & !Self::LOG_APPEND_TIME),
            TimestampType::LogAppendTime => Self(self.0 | Self::LOG_APPEND_TIME),
        }
    }

    pub fn with_transactional(self) -> Self {
        Self(self.0 | Self::TRANSACTIONAL)
    }

    pub fn with_control(self) -> Self {
        Self(self.0 | Self::CONTROL)
    }

    pub fn with_delete_horizon(self) -> Self {
        Self(self.0 | Self::DELETE_HORIZON)
    }

    pub fn without_delete_horizon(self) -> Self {
        Self(self.0 & !Self::DELETE_HORIZON)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    #[error(
        "{have_bytes} bytes are too few for a record batch header of {RECORD_BATCH_HEADER_BYTES} bytes"
    )]
    TooShort { have_bytes: usize },
    #[error(
        "a record batch declares a length of {batch_length}; the smallest is {BATCH_LENGTH_MIN}"
    )]
    Length { batch_length: i32 },
    #[error("unsupported magic {magic}; only record batches with magic {MAGIC} are supported")]
    Magic { magic: i8 },
}

/// The result of [`RecordBatchHeader::parse`].
pub type ParsedHeader = Result<RecordBatchHeader, HeaderError>;

/// The fixed part of a record batch, all big-endian:
///
/// ```text
///  0        8          12        16    17   21         23            27             35            43
/// | base    | batch    | leader  |magic| CRC |attributes| last offset | base         | max          |
/// | offset 8| length 4 | epoch 4 |  1  |  4  |    2     |   delta 4   | timestamp 8  | timestamp 8  |
/// 43            51         53         57       61
/// | producer id | producer | base     | record | records ...
/// |      8      | epoch 2  | sequence4| count 4|
/// ```
///
/// `batch_length` counts from byte 12 to the end; the CRC covers byte 21 to the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordBatchHeader {
    pub base_offset: Offset,
    pub batch_length: i32,
    pub leader_epoch: LeaderEpoch,
    pub crc: u32,
    pub attributes: Attributes,
    pub last_offset_delta: i32,
    pub base_timestamp: TimestampMs,
    pub max_timestamp: TimestampMs,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: Sequence,
    pub record_count: i32,
}

impl RecordBatchHeader {
    /// The header of a complete batch without records. Such a batch covers a gap of `offset_count` offsets whose records compaction has removed.
    pub fn filler(base_offset: Offset, offset_count: i32, leader_epoch: LeaderEpoch) -> Self {
        let header = Self {
            base_offset,
            batch_length: BATCH_LENGTH_MIN,
            leader_epoch,
            crc: 0,
            attributes: Attributes(0),
            last_offset_delta: offset_count - 1,
            base_timestamp: TimestampMs::NONE,
            max_timestamp: TimestampMs::NONE,
            producer_id: ProducerId(-1),
            producer_epoch: ProducerEpoch(-1),
            base_sequence: Sequence(-1),
            record_count: 0,
        };
        Self {
            crc: crc32c_append(0, &header.to_array()[CRC_COVERS_FROM..]),
            ..header
        }
    }

    /// Parses the header at the start of `bytes`, which need not contain the rest of the batch. Checks only the magic, and that the batch
    /// length can hold a header.
    pub fn parse(bytes: &[u8]) -> Result<Self, HeaderError> {
        let Some((header, _)) = bytes.split_first_chunk::<RECORD_BATCH_HEADER_BYTES>() else {
            // Older formats have a shorter header but the magic at the same position, and a wrong magic is the more helpful error.
            return match bytes.get(MAGIC_AT) {
                Some(&magic) if magic as i8 != MAGIC => {
                    Err(HeaderError::Magic { magic: magic as i8 })
                }
                _ => Err(HeaderError::TooShort {
                    have_bytes: bytes.len(),
                }),
            };
        };
        Self::from_array(header)
    }

    pub fn from_array(header: &[u8; RECORD_BATCH_HEADER_BYTES]) -> Result<Self, HeaderError> {
        let magic = header[MAGIC_AT] as i8;
        if magic != MAGIC {
            return Err(HeaderError::Magic { magic });
        }
        let batch_length = i32::from_be_bytes(field(header, 8));
        if batch_length < BATCH_LENGTH_MIN {
            return Err(HeaderError::Length { batch_length });
        }
        Ok(Self {
            base_offset: Offset(i64::from_be_bytes(field(header, 0))),
            batch_length,
            leader_epoch: LeaderEpoch(i32::from_be_bytes(field(header, 12))),
            crc: u32::from_be_bytes(field(header, CRC_AT)),
            attributes: Attributes(i16::from_be_bytes(field(header, ATTRIBUTES_AT))),
            last_offset_delta: i32::from_be_bytes(field(header, 23)),
            base_timestamp: TimestampMs(i64::from_be_bytes(field(header, 27))),
            max_timestamp: TimestampMs(i64::from_be_bytes(field(header, MAX_TIMESTAMP_AT))),
            producer_id: ProducerId(i64::from_be_bytes(field(header, 43))),
            producer_epoch: ProducerEpoch(i16::from_be_bytes(field(header, 51))),
            base_sequence: Sequence(i32::from_be_bytes(field(header, 53))),
            record_count: i32::from_be_bytes(field(header, 57)),
        })
    }

    #[inline]
    pub fn to_array(&self) -> [u8; RECORD_BATCH_HEADER_BYTES] {
        let mut header = [0; RECORD_BATCH_HEADER_BYTES];
        header[0..8].copy_from_slice(&self.base_offset.0.to_be_bytes());
        header[8..12].copy_from_slice(&self.batch_length.to_be_bytes());
        header[12..16].copy_from_slice(&self.leader_epoch.0.to_be_bytes());
        header[MAGIC_AT] = MAGIC as u8;
        header[17..21].copy_from_slice(&self.crc.to_be_bytes());
        header[21..23].copy_from_slice(&self.attributes.0.to_be_bytes());
        header[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        header[27..35].copy_from_slice(&self.base_timestamp.0.to_be_bytes());
        header[35..43].copy_from_slice(&self.max_timestamp.0.to_be_bytes());
        header[43..51].copy_from_slice(&self.producer_id.0.to_be_bytes());
        header[51..53].copy_from_slice(&self.producer_epoch.0.to_be_bytes());
        header[53..57].copy_from_slice(&self.base_sequence.0.to_be_bytes());
        header[57..61].copy_from_slice(&self.record_count.to_be_bytes());
        header
    }

    /// The size of the whole batch, including the header.
    pub fn size_bytes(&self) -> usize {
        self.batch_length as usize + LOG_OVERHEAD_BYTES
    }

    pub fn last_offset(&self) -> Offset {
        Offset(
            self.base_offset
                .0
                .saturating_add(i64::from(self.last_offset_delta)),
        )
    }

    /// The offset after the batch, which is the log end offset once the batch is appended.
    pub fn next_offset(&self) -> Offset {
        Offset(self.last_offset().0.saturating_add(1))
    }

    /// The time from which compaction may drop the batch's tombstones, if set (KIP-534). It is stored in the base timestamp field.
    pub fn delete_horizon(&self) -> Option<TimestampMs> {
        self.attributes
            .has_delete_horizon()
            .then_some(self.base_timestamp)
    }

    /// The largest record timestamp. `NONE` for a batch that compaction has emptied, although its header keeps the old max timestamp.
    pub fn newest_record(&self) -> TimestampMs {
        match self.record_count {
            0 => TimestampMs::NONE,
            _ => self.max_timestamp,
        }
    }

    /// Whether the record count is consistent with the offset range: one record per offset, or fewer after compaction.
    pub fn counts_fit(&self) -> bool {
        self.last_offset_delta >= 0
            && (0..=i64::from(self.last_offset_delta) + 1).contains(&i64::from(self.record_count))
    }

    /// Whether the CRC matches. `batch` must be exactly the whole batch, including its header.
    pub fn crc_fits(&self, batch: &[u8]) -> bool {
        let mut check = CrcCheck::default();
        check.add(batch);
        check.fits(self)
    }
}

/// Computes the CRC of a batch incrementally.
pub struct CrcCheck {
    not_covered_bytes: usize,
    size_bytes: usize,
    crc: u32,
}

impl Default for CrcCheck {
    fn default() -> Self {
        Self {
            not_covered_bytes: CRC_COVERS_FROM,
            size_bytes: 0,
            crc: 0,
        }
    }
}

impl CrcCheck {
    /// Adds the next bytes of the batch. The first piece starts with the batch header.
    pub fn add(&mut self, piece: &[u8]) {
        self.size_bytes += piece.len();
        let skipped = self.not_covered_bytes.min(piece.len());
        self.not_covered_bytes -= skipped;
        self.crc = crc32c_append(self.crc, &piece[skipped..]);
    }

    /// Whether the added bytes match the size and the CRC in `header`.
    pub fn fits(&self, header: &RecordBatchHeader) -> bool {
        self.size_bytes == header.size_bytes() && self.crc == header.crc
    }
}

fn field<const N: usize>(header: &[u8; RECORD_BATCH_HEADER_BYTES], at: usize) -> [u8; N] {
    *header[at..]
        .first_chunk()
        .expect("every field is inside the header")
}

/// Sets the base offset and the leader epoch. The CRC covers neither field.
pub fn stamp(
    header: &mut [u8; RECORD_BATCH_HEADER_BYTES],
    base_offset: Offset,
    leader_epoch: LeaderEpoch,
) {
    header[0..8].copy_from_slice(&base_offset.0.to_be_bytes());
    header[12..16].copy_from_slice(&leader_epoch.0.to_be_bytes());
}

/// Sets the timestamp type and the max timestamp, and updates the CRC without reading the records.
pub fn stamp_timestamps(
    header: &mut [u8; RECORD_BATCH_HEADER_BYTES],
    timestamp_type: TimestampType,
    max_timestamp: TimestampMs,
) {
    let before = *header;
    let attributes = Attributes(i16::from_be_bytes(field(header, ATTRIBUTES_AT)))
        .with_timestamp_type(timestamp_type);
    header[ATTRIBUTES_AT..ATTRIBUTES_AT + 2].copy_from_slice(&attributes.0.to_be_bytes());
    header[MAX_TIMESTAMP_AT..MAX_TIMESTAMP_AT + 8].copy_from_slice(&max_timestamp.0.to_be_bytes());
    let batch_length = i32::from_be_bytes(field(header, 8));
    let crc = crc32c_with_new_head(
        u32::from_be_bytes(field(&before, CRC_AT)),
        &before[CRC_COVERS_FROM..],
        &header[CRC_COVERS_FROM..],
        (batch_length - BATCH_LENGTH_MIN) as usize,
    );
    header[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
}
