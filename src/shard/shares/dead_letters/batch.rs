//! Builds one batch from the first of a share partition's dead letters, in Kafka's format.

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::share_state::GiveUpCause;
use corelog_base::model::{Offset, PartitionIndex, TimestampMs};
use corelog_base::record::encode::BatchBuilder;
use corelog_partition::share_window::DeadLetter;

/// A batch of several dead letters stays below this size. The others go into the next batch.
pub(super) const FULL_BATCH_BYTES: usize = 1024 * 1024;

/// The most bytes that the lengths and deltas add to a record, and to each of its headers.
const RECORD_FRAME_BYTES_MAX: usize = 23;
const HEADER_FRAME_BYTES_MAX: usize = 3;

/// Where the records were given up.
pub(super) struct Origin<'a> {
    pub group: &'a str,
    pub topic: &'a str,
    pub partition: PartitionIndex,
}

/// A record's key and value.
pub(super) type Content<'a> = [Option<&'a [u8]>; 2];

pub(super) struct LetterBatch<'a> {
    origin: Origin<'a>,
    /// The dead letters that may still be added, in offset order. Empty once the batch is full.
    rest: &'a [DeadLetter],
    batch_bytes_max: usize,
    is_compacted: bool,
    timestamp: TimestampMs,
    builder: BatchBuilder,
    uncopied_count: u64,
}

impl<'a> LetterBatch<'a> {
    pub fn new(
        origin: Origin<'a>,
        letters: &'a [DeadLetter],
        batch_bytes_max: usize,
        timestamp: TimestampMs,
    ) -> Self {
        Self {
            origin,
            rest: letters,
            batch_bytes_max,
            is_compacted: false,
            timestamp,
            builder: BatchBuilder::new(),
            uncopied_count: 0,
        }
    }

    /// A compacted topic refuses a record without a key, and deletes one without a value. So such a
    /// dead letter gets a key that no other record has, and an empty value.
    pub fn for_compaction(self, is_compacted: bool) -> Self {
        Self {
            is_compacted,
            ..self
        }
    }

    /// The offset of the dead letter to add next.
    pub fn next_offset(&self) -> Option<Offset> {
        self.rest.first().map(|letter| letter.offset)
    }

    /// The distance from the next dead letter to the last.
    pub fn offset_count(&self) -> usize {
        let ends = self.rest.first().zip(self.rest.last());
        ends.map_or(0, |(first, last)| last.offset.since(first.offset) as usize)
    }

    pub fn letter_count(&self) -> usize {
        self.builder.record_count() as usize
    }

    /// The number of dead letters whose record was missing or too large.
    pub fn uncopied_count(&self) -> u64 {
        self.uncopied_count
    }

    pub fn add_all_without_content(&mut self) {
        while !self.rest.is_empty() {
            self.add(Some([None, None]));
        }
    }

    /// Adds the dead letters below `end`, whose records cannot be copied.
    pub fn add_missing(&mut self, end: Offset) {
        while self.next_offset().is_some_and(|offset| offset < end) {
            self.add(None);
        }
    }

    /// Offers a record of the log. Call it in offset order.
    pub fn add_record(&mut self, offset: Offset, content: Content<'_>) {
        self.add_missing(offset);
        if self.next_offset() == Some(offset) {
            self.add(Some(content));
        }
    }

    pub fn build(self) -> Vec<u8> {
        self.builder.build()
    }

    fn add(&mut self, content: Option<Content<'_>>) {
        let letter = self.rest[0];
        let partition = self.origin.partition.0.to_string();
        let (offset, count) = (
            letter.offset.0.to_string(),
            letter.delivery_count.to_string(),
        );
        let headers = [
            ("__dlq.errors.topic", self.origin.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", self.origin.group),
            ("__dlq.errors.delivery.count", &count),
            ("__dlq.errors.message", message_of(letter.cause)),
        ];
        let header_bytes = headers.map(|(name, value)| name.len() + value.len());
        let bare_bytes = RECORD_FRAME_BYTES_MAX
            + headers.len() * HEADER_FRAME_BYTES_MAX
            + header_bytes.iter().sum::<usize>();
        let Origin { group, topic, .. } = self.origin;
        let own_key = (self.is_compacted).then(|| format!("{group}:{topic}:{partition}:{offset}"));
        let own_key = own_key.as_deref().map(str::as_bytes);
        let size_bytes = |[key, value]: &Content<'_>| {
            bare_bytes + key.or(own_key).map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len)
        };
        let fitting = content.filter(|content| {
            RECORD_BATCH_HEADER_BYTES + size_bytes(content) <= self.batch_bytes_max
        });
        let [key, value] = fitting.unwrap_or_default();
        let batch_bytes = self.builder.uncompressed_bytes() + size_bytes(&[key, value]);
        if self.letter_count() > 0 && batch_bytes > self.batch_bytes_max.min(FULL_BATCH_BYTES) {
            self.rest = &[];
            return;
        }
        let headers = headers.map(|(name, value)| (name, Some(value.as_bytes())));
        let value = value.or(self.is_compacted.then_some(&[][..]));
        self.builder
            .push(self.timestamp, key.or(own_key), value, &headers);
        self.uncopied_count += u64::from(fitting.is_none());
        self.rest = &self.rest[1..];
    }
}

/// No other header tells the causes apart, so applications compare these values with Kafka's.
fn message_of(cause: GiveUpCause) -> &'static str {
    match cause {
        GiveUpCause::Rejected => "Offset rejected by client.",
        GiveUpCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::record::DecompressionLimits;
    use corelog_base::record::records::RecordReader;

    /// Offers records with these offsets and value sizes for the dead letters 0 to 3. Returns the
    /// size of each value in the batch, and the number of records that are not copied.
    fn build(records: &[(i64, usize)], batch_bytes_max: usize) -> (Vec<Option<usize>>, u64) {
        let letters = [0, 1, 2, 3].map(|offset| DeadLetter {
            offset: Offset(offset),
            delivery_count: 1,
            cause: GiveUpCause::Rejected,
        });
        let origin = Origin {
            group: "workers",
            topic: "jobs",
            partition: PartitionIndex(7),
        };
        let mut batch = LetterBatch::new(origin, &letters, batch_bytes_max, TimestampMs(1));
        for &(offset, size_bytes) in records {
            batch.add_record(Offset(offset), [None, Some(&vec![0; size_bytes])]);
        }
        let (uncopied_count, bytes) = (batch.uncopied_count(), batch.build());
        assert!(bytes.len() <= batch_bytes_max);
        let mut reader = RecordReader::new(&bytes, DecompressionLimits::WIDEST).unwrap();
        let mut sizes = Vec::new();
        while let Some(record) = reader.next_record().unwrap() {
            sizes.push(record.value.map(<[u8]>::len));
        }
        (sizes, uncopied_count)
    }

    #[test]
    fn a_missing_or_oversized_record_gets_a_dead_letter_with_only_headers() {
        let built = build(&[(0, 10), (2, 5_000), (3, 20), (4, 30)], 5_000);
        assert_eq!(built, (vec![Some(10), None, None, Some(20)], 2));
    }

    #[test]
    fn a_record_that_fits_alone_waits_for_the_next_batch() {
        let built = build(&[(0, 3_000), (1, 3_000), (2, 1)], 5_000);
        assert_eq!(built, (vec![Some(3_000)], 0));
    }

    #[test]
    fn no_value_size_makes_a_batch_exceed_the_limit() {
        for size_bytes in 0..1_100 {
            let (sizes, _) = build(&[(0, size_bytes), (1, size_bytes)], 1_000);
            assert!(size_bytes > 700 || sizes[0] == Some(size_bytes));
        }
    }
}
