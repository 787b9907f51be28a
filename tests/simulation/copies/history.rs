//! What clients were told of one partition. A violation is a panic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_base::record::RecordBatchHeader;

/// No two batches that are sent have the same checksum and time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchId(u32, i64);

impl BatchId {
    pub fn of(header: &RecordBatchHeader) -> Self {
        Self(header.crc, header.max_timestamp.0)
    }

    pub fn max_timestamp(self) -> i64 {
        self.1
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Known {
    pub id: BatchId,
    pub next: i64,
    pub since: Duration,
    pub is_transactional: bool,
}

#[derive(Default)]
pub struct History {
    /// By base offset: what was confirmed with acks=all, or shown to a consumer.
    known: BTreeMap<i64, Known>,
    offsets: BTreeMap<BatchId, i64>,
    /// Of all that was sent.
    keys: BTreeMap<BatchId, u8>,
    /// The highest that anybody was told.
    pub log_start: i64,
    /// The highest offset that a high watermark must have reached, by what clients were told.
    pub committed_end: i64,
}

impl History {
    pub fn on_sent(&mut self, header: &RecordBatchHeader, key: u8) {
        self.keys.insert(BatchId::of(header), key);
    }

    /// `deleted_to`: a repeat of what lies below may be appended again, since a copy made later knows nothing of it.
    pub fn learn(&mut self, header: &RecordBatchHeader, deleted_to: i64, now: Duration) {
        let (id, base, next) = (
            BatchId::of(header),
            header.base_offset.0,
            header.next_offset().0,
        );
        assert!(
            self.keys.contains_key(&id),
            "nobody has sent the batch at {base}"
        );
        if let Some((at, other)) = self
            .known
            .range(..next)
            .next_back()
            .filter(|(_, it)| it.next > base)
        {
            assert!(
                (*at, other.id) == (base, id),
                "a confirmed record is lost or changed: {other:?} stood at {at}, and now {id:?} at {base}"
            );
        }
        let before = self.offsets.insert(id, base).unwrap_or(base);
        assert!(
            before == base || before.min(base) < deleted_to,
            "a batch is doubled, at {before} and {base}"
        );
        self.known.entry(base).or_insert(Known {
            id,
            next,
            since: now,
            is_transactional: header.attributes.is_transactional(),
        });
    }

    pub fn have_same_key(&self, sent: &BatchId, other: &BatchId) -> bool {
        self.keys.get(other) == Some(&self.keys[sent])
    }

    pub fn on_committed(&mut self, end: i64) {
        self.committed_end = self.committed_end.max(end);
    }

    pub fn end(&self) -> i64 {
        self.known.last_key_value().map_or(0, |(_, it)| it.next)
    }

    pub fn from(&self, offset: i64) -> impl Iterator<Item = (i64, &Known)> {
        self.known.range(offset..).map(|(at, it)| (*at, it))
    }

    /// What a whole log has to hold from `start` on: of a compacted one the last batch of each key.
    pub fn due(&self, start: i64, is_compacted: bool) -> BTreeSet<i64> {
        let by_key: BTreeMap<_, _> = self
            .from(start)
            .map(|(at, it)| {
                (
                    if is_compacted {
                        self.keys[&it.id].into()
                    } else {
                        at
                    },
                    at,
                )
            })
            .collect();
        by_key.into_values().collect()
    }

    /// Every copy has lost its power with these unsynced.
    pub fn forget_from(&mut self, offset: i64) {
        self.committed_end = 0;
        self.known.split_off(&offset);
        self.offsets.retain(|_, at| *at < offset);
        self.log_start = self.log_start.min(self.end());
    }
}
