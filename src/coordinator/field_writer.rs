//! Encodes the fields of the key or value of a coordinator's record.

use bytes::{BufMut, Bytes};

use corelog_base::protocol::varint;

/// Builds a key or a value. Each field is encoded as in Kafka's protocol.
#[derive(Default)]
pub struct FieldWriter {
    out: Vec<u8>,
}

impl FieldWriter {
    /// Writes `version`, which is the first field of every key and value.
    pub fn new(version: i16, capacity_bytes: usize) -> Self {
        let mut out = Vec::with_capacity(2 + capacity_bytes);
        out.put_i16(version);
        Self { out }
    }

    pub fn i8(&mut self, value: i8) {
        self.out.put_i8(value);
    }

    pub fn i16(&mut self, value: i16) {
        self.out.put_i16(value);
    }

    pub fn i32(&mut self, value: i32) {
        self.out.put_i32(value);
    }

    pub fn i64(&mut self, value: i64) {
        self.out.put_i64(value);
    }

    /// Panics if the text is longer than 32767 bytes. Callers enforce the limit when they accept a string.
    pub fn string(&mut self, text: &str) {
        let length = i16::try_from(text.len()).expect("a string of a record is below 32 KiB");
        self.out.put_i16(length);
        self.out.put_slice(text.as_bytes());
    }

    pub fn nullable_string(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.string(text),
            None => self.out.put_i16(-1),
        }
    }

    pub fn bytes(&mut self, bytes: &[u8]) {
        let length = i32::try_from(bytes.len()).expect("a request is below 2 GiB");
        self.out.put_i32(length);
        self.out.put_slice(bytes);
    }

    pub fn count(&mut self, count: usize) {
        self.out
            .put_i32(i32::try_from(count).expect("a group is below 2^31"));
    }

    pub fn compact_string(&mut self, text: &str) {
        varint::write(&mut self.out, text.len() as u32 + 1);
        self.out.put_slice(text.as_bytes());
    }

    pub(crate) fn compact_nullable_string(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.compact_string(text),
            None => varint::write(&mut self.out, 0),
        }
    }

    pub(crate) fn compact_bytes(&mut self, bytes: &[u8]) {
        varint::write(&mut self.out, bytes.len() as u32 + 1);
        self.out.put_slice(bytes);
    }

    pub(crate) fn uuid(&mut self, id: uuid::Uuid) {
        self.out.put_slice(id.as_bytes());
    }

    /// Writes the length of a compact array. `None` writes a null array.
    pub fn compact_count(&mut self, count: Option<usize>) {
        varint::write(&mut self.out, count.map_or(0, |count| count as u32 + 1));
    }

    pub fn no_tagged_fields(&mut self) {
        varint::write(&mut self.out, 0);
    }

    /// Writes a tagged-fields section with exactly one field.
    pub fn tagged_field(&mut self, tag: u32, bytes: &[u8]) {
        self.tagged_fields(&[(tag, Some(bytes))]);
    }

    /// `fields` must be in ascending tag order. A field whose value is `None` is omitted.
    pub fn tagged_fields(&mut self, fields: &[(u32, Option<&[u8]>)]) {
        let present = fields
            .iter()
            .filter_map(|&(tag, bytes)| Some((tag, bytes?)));
        varint::write(&mut self.out, present.clone().count() as u32);
        for (tag, bytes) in present {
            varint::write(&mut self.out, tag);
            varint::write(&mut self.out, bytes.len() as u32);
            self.out.put_slice(bytes);
        }
    }

    pub fn finish(self) -> Bytes {
        self.out.into()
    }
}
