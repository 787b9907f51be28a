//! Encodes the responses to ShareFetch and ShareAcknowledge, because the `kafka-protocol` crate
//! would copy their records.

use bytes::{BufMut, Bytes, BytesMut};

use super::Failure;
use crate::reply::{Reply, RequestId};
use corelog_base::model::TopicId;
use corelog_base::protocol::frame::SIZE_PREFIX_BYTES;
use corelog_base::protocol::{response, varint};

/// Encodes a response of a flexible version (compact lengths and tagged fields), field by field.
pub struct ResponseWriter {
    id: RequestId,
    head: BytesMut,
    /// The buffers with record batches, which are not copied into `head`. Each has the position in `head` at which `finish` inserts it.
    records: Vec<(usize, Bytes)>,
    error_codes: Vec<i16>,
}

impl ResponseWriter {
    /// Starts a response: writes a placeholder for its size, the response header and the throttle time.
    pub fn new(id: RequestId, throttle_time_ms: i32) -> Self {
        let mut writer = Self {
            id,
            head: BytesMut::with_capacity(256),
            records: Vec::new(),
            error_codes: Vec::new(),
        };
        writer.head.put_i32(0);
        writer.head.put_i32(id.correlation_id);
        writer.end_struct();
        writer.head.put_i32(throttle_time_ms);
        writer
    }

    /// The output buffer, for writing fixed-width integers.
    pub fn head(&mut self) -> &mut impl BufMut {
        &mut self.head
    }

    pub fn count(&mut self, count: usize) {
        varint::write(&mut self.head, count as u32 + 1);
    }

    pub fn string(&mut self, text: Option<&str>) {
        varint::write(&mut self.head, text.map_or(0, |text| text.len() as u32 + 1));
        self.head.put_slice(text.unwrap_or_default().as_bytes());
    }

    pub fn topic_id(&mut self, id: TopicId) {
        self.head.put_slice(id.0.as_bytes());
    }

    /// Writes an error code and its message, or 0 and a null message for `None`.
    pub fn error(&mut self, failure: Option<&Failure>) {
        let code = failure.map(|(error, _)| error.code());
        self.error_codes.extend(code);
        self.head.put_i16(code.unwrap_or(0));
        self.string(failure.map(|(_, reason)| reason.as_str()));
    }

    pub fn records(&mut self, pieces: Vec<Bytes>) {
        self.count(pieces.iter().map(Bytes::len).sum());
        let at = self.head.len();
        self.records
            .extend(pieces.into_iter().map(|piece| (at, piece)));
    }

    pub fn end_struct(&mut self) {
        self.head.put_u8(0);
    }

    /// Ends the response's top-level struct, fills in the size prefix, and inserts the record batches at their positions.
    pub fn finish(mut self) -> Result<Reply, response::ResponseError> {
        self.end_struct();
        let records_bytes: usize = self.records.iter().map(|(_, piece)| piece.len()).sum();
        let size = i32::try_from(self.head.len() - SIZE_PREFIX_BYTES + records_bytes).map_err(
            |error| response::ResponseError {
                key: self.id.key,
                version: self.id.version,
                reason: error.to_string(),
            },
        )?;
        self.head[..SIZE_PREFIX_BYTES].copy_from_slice(&size.to_be_bytes());
        let (mut head, mut taken_bytes, mut pieces) = (self.head.freeze(), 0, Vec::new());
        for (at, piece) in self.records {
            if at > taken_bytes {
                pieces.push(head.split_to(at - std::mem::replace(&mut taken_bytes, at)));
            }
            pieces.push(piece);
        }
        pieces.push(head);
        Ok(Reply {
            pieces,
            error_codes: self.error_codes,
            ..Reply::default()
        })
    }
}
