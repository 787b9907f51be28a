//! Copies the part of a record that a page shows out of its batch.

use super::decoding::Decoding;
use corelog_base::model::TimestampMs;
use corelog_base::record::records::Record;
use corelog_base::record::{RecordBatchHeader, TimestampType};

/// The most headers of a record that are shown. Further headers are only counted.
pub const HEADERS_MAX: usize = 64;

/// A record's key or value, or a header's key or value, truncated to the size that the page shows.
#[derive(Debug)]
pub struct Field {
    pub bytes: Vec<u8>,
    /// The size of the whole field, before truncation.
    pub size_bytes: usize,
    /// Set for a key or value that names a schema, if this node has a registry.
    pub decoding: Option<Decoding>,
}

#[derive(Debug)]
pub struct KeptRecord {
    pub partition: i32,
    pub offset: i64,
    pub timestamp: TimestampMs,
    pub timestamp_type: TimestampType,
    pub compression: &'static str,
    pub is_transactional: bool,
    pub key: Option<Field>,
    pub value: Option<Field>,
    pub headers: Vec<(Field, Option<Field>)>,
    pub header_count: usize,
}

impl Field {
    pub fn take(bytes: &[u8], room_bytes: &mut usize) -> Self {
        let kept = &bytes[..bytes.len().min(*room_bytes)];
        *room_bytes -= kept.len();
        Self {
            bytes: kept.to_vec(),
            size_bytes: bytes.len(),
            decoding: None,
        }
    }
}

impl KeptRecord {
    /// Copies at most `bytes_max` bytes of `record`. The key and the headers may each take a quarter of that, and the value gets the rest.
    pub fn of(
        partition: i32,
        batch: &RecordBatchHeader,
        record: &Record<'_>,
        bytes_max: usize,
    ) -> Self {
        let quarter_bytes = bytes_max / 4;
        let (mut key_room, mut header_room) = (quarter_bytes, quarter_bytes);
        let key = record.key.map(|key| Field::take(key, &mut key_room));
        let headers = record.headers.iter().take(HEADERS_MAX).map(|(key, value)| {
            let mut take = |bytes| Field::take(bytes, &mut header_room);
            (take(key), value.map(take))
        });
        let headers = headers.collect();
        let mut value_room = 2 * quarter_bytes + key_room + header_room;
        Self {
            partition,
            offset: record.offset.0,
            timestamp: record.timestamp,
            timestamp_type: batch.attributes.timestamp_type(),
            compression: batch.attributes.codec().map_or("", |codec| codec.name()),
            is_transactional: batch.attributes.is_transactional(),
            key,
            value: record
                .value
                .map(|value| Field::take(value, &mut value_room)),
            headers,
            header_count: record.headers.len(),
        }
    }
}
