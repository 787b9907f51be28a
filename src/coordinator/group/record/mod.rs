//! Encodes and decodes the records of `__consumer_offsets`. The format is Kafka's, byte for byte, so Kafka's tools can read Corelog's
//! records and Corelog can read Kafka's.
//!
//! ```text
//! key     version i16   0, 1: offset commit   2: group metadata   3, 5 to 8, 16: see consumer_record   from 10001: see share_record
//! value   version i16, then the fields of that version; a null value is a tombstone
//!
//! string  length i16, UTF-8; -1 is null          compact string  length + 1 as varint, UTF-8; 0 is null
//! bytes   length i32, bytes; -1 is null          compact bytes   length + 1 as varint, bytes; 0 is null
//! array   count i32, elements                    compact array   count + 1 as varint, elements
//!                                                tagged fields   count varint, for each: tag varint, size varint, bytes
//! ```
//!
//! The layouts come from the schemas of Kafka's group coordinator (OffsetCommitKey, OffsetCommitValue, GroupMetadataKey,
//! GroupMetadataValue). Under KIP-915 a newer value may add tagged fields, which the decoder skips. The decoder allocates for a count or
//! length only after it has checked that the input holds that many bytes.

mod consumer_record;
mod group_value;
mod key;
mod offset_value;
mod share_record;

use crate::{bad_record, field_reader, field_writer};

pub use bad_record::{BadRecord, RecordPart};
pub use consumer_record::{decode_entry, encode_entry};
pub use group_value::{GroupValue, MemberValue};
pub use key::{RecordKey, encode_group_key, encode_offset_key};
pub use offset_value::OffsetValue;
pub use share_record::{decode_share_entry, encode_share_entry};
