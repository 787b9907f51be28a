//! Works out which part of a partition's remote log a change deletes.

use std::ops::Range;

use serde::Serialize;

use corelog_base::model::Offset;
use corelog_client::log_dirs::Tiers;
use corelog_client::metadata::TopicPartition;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    RecordsBefore(Offset),
    TopicDeleted,
    TieringOff,
    /// Retention is lowered. Each field has the new `retention.ms` or `retention.bytes`, or `None` if that config is not lowered.
    Retention {
        ms: Option<u64>,
        bytes: Option<u64>,
    },
}

/// A partition's records in the remote store, as its leader reports them.
#[derive(Clone, Debug)]
pub(super) struct RemoteLog {
    pub offsets: Range<Offset>,
    pub local_start: Offset,
    /// The local and remote sizes of the partition. `None` if they could not be read, which needs Describe on the cluster.
    pub sizes: Option<Tiers>,
    /// The offset of the first record within the new `retention.ms`, if there is one and the leader has found it.
    pub first_unexpired: Option<Offset>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Extent {
    /// Everything that the remote store has of the partition.
    All,
    Part,
    /// The range is an upper bound. Retention deletes only whole segments, and only the remote store knows their boundaries.
    AtMost,
    /// The partition's leader has not answered, or there is none.
    Unknown,
}

/// One partition, as `--json` prints it.
#[derive(Clone, Debug, Serialize)]
pub(in crate::cli) struct RemoteDeletion {
    pub topic: String,
    pub partition: i32,
    pub(super) extent: Extent,
    #[serde(flatten)]
    pub(super) records: Option<DeletedRecords>,
    #[serde(skip)]
    pub(super) cause: Cause,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct DeletedRecords {
    pub start_offset: i64,
    /// Exclusive.
    pub end_offset: i64,
    /// The leader's local log start offset: its disk has no earlier record.
    pub local_start_offset: i64,
    pub bytes: Option<u64>,
}

impl RemoteDeletion {
    pub(super) fn unknown(name: &TopicPartition, cause: Cause) -> Self {
        Self {
            topic: name.topic.clone(),
            partition: name.partition,
            extent: Extent::Unknown,
            records: None,
            cause,
        }
    }

    /// Works out what `cause` deletes from `log`. Returns `None` if the remote store loses nothing.
    pub(super) fn of(name: &TopicPartition, cause: Cause, log: &RemoteLog) -> Option<Self> {
        let Range { start, end } = log.offsets;
        let all_bytes = log.sizes.map(|sizes| sizes.remote_bytes);
        let (extent, end, bytes) = match cause {
            Cause::RecordsBefore(offset) if offset < end => (Extent::Part, offset, None),
            Cause::RecordsBefore(_) | Cause::TopicDeleted | Cause::TieringOff => {
                (Extent::All, end, all_bytes)
            }
            Cause::Retention { ms, bytes } => {
                let expired_end = ms.map_or(start, |_| log.first_unexpired.unwrap_or(end).min(end));
                match bytes.map_or(Some(0), |limit| log.excess_bytes_max(limit)) {
                    Some(0) if expired_end < end => (Extent::AtMost, expired_end, None),
                    excess_bytes if expired_end <= start => (Extent::AtMost, end, excess_bytes),
                    _ => (Extent::AtMost, end, all_bytes),
                }
            }
        };
        (start < end).then(|| Self {
            extent,
            records: Some(DeletedRecords {
                start_offset: start.0,
                end_offset: end.0,
                local_start_offset: log.local_start.0,
                bytes,
            }),
            ..Self::unknown(name, cause)
        })
    }
}

impl RemoteLog {
    /// An upper bound of the remote bytes that a `retention.bytes` of `limit_bytes` deletes. It is not exact, because the leader does not report
    /// how many bytes are in both tiers.
    fn excess_bytes_max(&self, limit_bytes: u64) -> Option<u64> {
        let sizes = self.sizes?;
        let total_bytes = if self.local_start > self.offsets.start {
            sizes.local_bytes.saturating_add(sizes.remote_bytes)
        } else {
            sizes.local_bytes.max(sizes.remote_bytes)
        };
        Some(
            total_bytes
                .saturating_sub(limit_bytes)
                .min(sizes.remote_bytes),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The store has the offsets 10 to 39 in 3,000 bytes, and the disk has 500 further bytes.
    fn deleted(cause: Cause, first_unexpired: Option<i64>) -> Option<(Extent, i64, Option<u64>)> {
        let log = RemoteLog {
            offsets: Offset(10)..Offset(40),
            local_start: Offset(40),
            sizes: Some(Tiers {
                local_bytes: 500,
                remote_bytes: 3_000,
                upload_lag_bytes: 0,
                local_start: Offset(40),
                upload_stall: None,
            }),
            first_unexpired: first_unexpired.map(Offset),
        };
        let deletion = RemoteDeletion::of(&TopicPartition::new("t", 0), cause, &log)?;
        let records = deletion.records.unwrap();
        Some((deletion.extent, records.end_offset, records.bytes))
    }

    #[test]
    fn deleted_records_count_as_far_as_the_store_has_them() {
        let before = |offset| deleted(Cause::RecordsBefore(Offset(offset)), None);
        assert_eq!(before(10), None);
        assert_eq!(before(39), Some((Extent::Part, 39, None)));
        assert_eq!(before(44), Some((Extent::All, 40, Some(3_000))));
    }

    #[test]
    fn the_stricter_retention_limit_gives_the_bound() {
        let lowered = |ms, bytes, kept| deleted(Cause::Retention { ms, bytes }, kept);
        let at_most = |end, bytes| Some((Extent::AtMost, end, bytes));
        assert_eq!(lowered(Some(1), Some(3_500), Some(10)), None);
        assert_eq!(lowered(Some(1), Some(3_500), Some(25)), at_most(25, None));
        assert_eq!(lowered(None, Some(2_000), None), at_most(40, Some(1_500)));
        assert_eq!(
            lowered(Some(1), Some(3_400), Some(25)),
            at_most(40, Some(3_000))
        );
        assert_eq!(lowered(Some(1), None, None), at_most(40, Some(3_000)));
    }
}
