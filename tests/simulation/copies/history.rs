//! The batches of one partition that clients know to be committed. A violation panics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use corelog_base::record::RecordBatchHeader;

/// Identifies a batch by its CRC and timestamp, which are unique among all batches sent.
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
    /// The batches that were acknowledged with acks=all or returned to a consumer, by base offset.
    known: BTreeMap<i64, Known>,
    offsets: BTreeMap<BatchId, i64>,
    /// The record key of every batch that was sent.
    keys: BTreeMap<BatchId, u8>,
    /// The highest log start offset that any client has seen.
    pub log_start: i64,
    /// The offset that the high watermark must have reached, according to the responses so far.
    pub committed_end: i64,
}

impl History {
    pub fn on_sent(&mut self, header: &RecordBatchHeader, key: u8) {
        self.keys.insert(BatchId::of(header), key);
    }

    /// Records a committed batch. A retry of a batch below `deleted_to` may be appended again, because a replica created after the deletion does not
    /// know it.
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

    /// Returns the base offsets that the log must hold from `start` on. A compacted log must hold only the last batch of each key.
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

    /// Forgets the batches from `offset` on, because every replica has lost them before they were synced.
    pub fn forget_from(&mut self, offset: i64) {
        self.committed_end = 0;
        self.known.split_off(&offset);
        self.offsets.retain(|_, at| *at < offset);
        self.log_start = self.log_start.min(self.end());
    }
}
