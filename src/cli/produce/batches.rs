//! Collects the records of `corelog produce` into one batch per partition.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::input::InputRecord;
use corelog_base::model::{TimestampMs, counted};
use corelog_base::record::Codec;
use corelog_base::record::encode::BatchBuilder;
use corelog_client::metadata::TopicPartition;
use corelog_client::murmur2::partition_of;

/// The size at which a batch is sent, if the topic's limit is unknown. It suits the default `max.message.bytes` of any broker.
const BATCH_BYTES: usize = 256 * 1024;

/// The same for a topic with a high limit.
const BATCH_BYTES_MAX: usize = 512 * 1024;

/// How long a batch that is not full waits for more records, like `linger.ms`.
const LINGER: Duration = Duration::from_millis(5);

/// The batches that are being filled, one per partition.
pub(super) struct Batches {
    topic: String,
    partitions: usize,
    chosen: Option<i32>,
    codec: Codec,
    headers: Vec<(String, String)>,
    /// A batch of this size is sent without waiting for more records.
    batch_bytes: usize,
    open: BTreeMap<i32, BatchBuilder>,
    /// When the first record was added to the open batches.
    oldest: Option<Instant>,
    is_full: bool,
    /// The round-robin counter that selects an entry of `for_keyless`. It advances after each send.
    round_robin: usize,
    /// The partitions that may receive records without a key.
    for_keyless: Vec<i32>,
}

impl Batches {
    pub(super) fn new(
        topic: &str,
        partitions: usize,
        chosen: Option<i32>,
        codec: Codec,
        headers: Vec<(String, String)>,
    ) -> Self {
        Self {
            topic: topic.to_owned(),
            partitions,
            chosen,
            codec,
            headers,
            batch_bytes: BATCH_BYTES,
            open: BTreeMap::new(),
            oldest: None,
            is_full: false,
            round_robin: 0,
            for_keyless: (0..partitions as i32).collect(),
        }
    }

    /// Restricts records without a key to `led`, the partitions that have a leader. Does nothing if `led` is empty.
    pub(super) fn prefer(&mut self, led: Vec<i32>) {
        if !led.is_empty() {
            self.for_keyless = led;
        }
    }

    /// Keeps batches of several records below `limit_bytes`. The last record can almost double a batch.
    pub(super) fn stay_below(&mut self, limit_bytes: usize) {
        self.batch_bytes = BATCH_BYTES_MAX.min(limit_bytes / 5 * 2);
    }

    /// Whether the open batches must be sent before `record` is added. A large record could otherwise push its batch over `max.message.bytes`.
    pub(super) fn must_precede(&self, record: &InputRecord) -> bool {
        let added = self.headers.iter();
        let added_bytes: usize = added.map(|(name, value)| name.len() + value.len()).sum();
        self.oldest.is_some() && record.payload_bytes() + added_bytes >= self.batch_bytes
    }

    /// Adds the record to its partition's batch. The caller prefixes an error message with "line N".
    pub(super) fn push(&mut self, record: &InputRecord, now: TimestampMs) -> Result<(), String> {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let partition = match (self.chosen.or(record.partition), key) {
            (Some(chosen), _) if chosen as usize >= self.partitions => {
                return Err(format!(
                    "is for partition {chosen}, but {} has {}; add --repartition to choose partitions by key",
                    self.topic,
                    counted(self.partitions, "partition")
                ));
            }
            (Some(chosen), _) => chosen,
            (None, Some(key)) => partition_of(key, self.partitions) as i32,
            (None, None) => self.for_keyless[self.round_robin % self.for_keyless.len()],
        };
        let own = record
            .headers
            .iter()
            .map(|(name, value)| (&name[..], value.as_deref()));
        let added = self
            .headers
            .iter()
            .map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
        let headers: Vec<_> = own.chain(added).collect();
        let batch = self
            .open
            .entry(partition)
            .or_insert_with(|| BatchBuilder::new().codec(self.codec));
        batch.push_with_binary_names(record.timestamp.unwrap_or(now), key, value, &headers);
        self.is_full |= batch.uncompressed_bytes() >= self.batch_bytes;
        self.oldest.get_or_insert_with(Instant::now);
        Ok(())
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// When the open batches must be sent, even if none is full.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.oldest.map(|since| since + LINGER)
    }

    /// Takes the open batches. Returns the record count and the encoded batch of each partition.
    pub(super) fn take(
        &mut self,
    ) -> (
        BTreeMap<TopicPartition, u64>,
        BTreeMap<TopicPartition, Bytes>,
    ) {
        self.round_robin += 1;
        self.oldest = None;
        self.is_full = false;
        let mut counts = BTreeMap::new();
        let mut batches = BTreeMap::new();
        for (partition, batch) in std::mem::take(&mut self.open) {
            let at = TopicPartition::new(&self.topic, partition);
            counts.insert(at.clone(), batch.record_count() as u64);
            batches.insert(at, Bytes::from(batch.build()));
        }
        (counts, batches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(batches: &mut Batches, key: Option<&[u8]>, value: Option<&[u8]>) {
        let record = InputRecord {
            key: key.map(Into::into),
            value: value.map(Into::into),
            ..InputRecord::default()
        };
        batches.push(&record, TimestampMs(1)).unwrap();
    }

    fn batches(chosen: Option<i32>) -> Batches {
        Batches::new("t", 3, chosen, Codec::None, Vec::new())
    }

    fn partitions(batches: &mut Batches) -> Vec<(i32, u64)> {
        let (counts, _) = batches.take();
        counts
            .into_iter()
            .map(|(at, count)| (at.partition, count))
            .collect()
    }

    #[test]
    fn keyed_records_are_hashed_and_keyless_records_go_round_robin_per_batch() {
        let mut batches = batches(None);
        let by_key = partition_of(b"foobar", 3) as i32;
        push(&mut batches, Some(b"foobar"), None);
        push(&mut batches, Some(b"foobar"), Some(b"x"));
        assert_eq!(partitions(&mut batches), [(by_key, 2)]);
        for expected in [1, 2, 0] {
            push(&mut batches, None, Some(b"a"));
            push(&mut batches, None, Some(b"b"));
            assert_eq!(partitions(&mut batches), [(expected, 2)]);
        }
    }

    #[test]
    fn a_batch_stays_below_the_limit_of_its_topic() {
        for value_bytes in [1, 100, 20_000, 39_000, 90_000] {
            let mut batches = batches(None);
            batches.stay_below(100_000);
            while !batches.is_full() {
                push(&mut batches, None, Some(&vec![0; value_bytes]));
            }
            let sizes = Vec::from_iter(batches.take().1.values().map(Bytes::len));
            assert!(matches!(sizes[..], [40_000..100_000]), "{sizes:?}");
        }
    }

    #[test]
    fn a_record_that_the_added_headers_make_large_gets_its_own_batch() {
        let headers = vec![("h".to_owned(), "x".repeat(300))];
        let mut batches = Batches::new("t", 1, None, Codec::None, headers);
        batches.stay_below(1_000);
        push(&mut batches, None, Some(b"a"));
        let record = InputRecord {
            value: Some([0; 399][..].into()),
            ..InputRecord::default()
        };
        assert!(!batches.is_full() && batches.must_precede(&record));
    }

    #[test]
    fn a_chosen_partition_gets_all_and_a_full_batch_is_due_at_once() {
        let mut batches = batches(Some(2));
        push(&mut batches, Some(b"k"), Some(b"small"));
        assert!(!batches.is_full() && batches.deadline().is_some());
        push(&mut batches, None, Some(&vec![0; BATCH_BYTES]));
        assert!(batches.is_full());
        assert_eq!(partitions(&mut batches), [(2, 2)]);
        assert!(!batches.is_full() && batches.deadline().is_none());
    }
}
