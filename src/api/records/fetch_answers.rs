//! Rules over the shards' answers to one fetch, which are in request order.

use corelog_shard::command::ReadReply;
use corelog_shard::partition_error::PartitionError;
use corelog_shard::read_item::ReadDone;

/// Whether a partition has a result that the client must see at once: an error, a diverging epoch or a preferred read replica.
pub fn is_urgent(answers: &[Option<ReadReply>]) -> bool {
    answers.iter().flatten().any(|answer| match answer {
        Ok(done) => done.diverging_epoch.is_some() || done.preferred_replica.is_some(),
        // OFFSET_NOT_AVAILABLE is not urgent: the long poll can wait for the high watermark of a new leader or of a follower to advance.
        Err(error) => !matches!(error, PartitionError::OffsetNotAvailable),
    })
}

/// The results of the partitions for which the shard reported the size of available records without reading them.
pub fn counted(answers: &[Option<ReadReply>]) -> impl Iterator<Item = &ReadDone> {
    let done = answers.iter().flatten().flatten();
    done.filter(|it| it.unread.bytes > 0)
}

/// Drops the records of partitions that do not fit in `max_bytes`. A partition's first batch can turn out larger than expected.
pub fn keep_within(max_bytes: usize, answers: &mut [Option<ReadReply>]) {
    let mut left_bytes = max_bytes;
    let mut is_first = true;
    for done in answers.iter_mut().flatten().flatten() {
        if done.records_bytes > left_bytes && !is_first {
            done.records.clear();
            done.aborted.clear();
            done.records_bytes = 0;
        }
        is_first &= done.records_bytes == 0;
        left_bytes = left_bytes.saturating_sub(done.records_bytes);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use corelog_base::model::Offset;

    fn answer(records_bytes: usize) -> Option<ReadReply> {
        let records = Bytes::from(vec![0; records_bytes]);
        Some(Ok(ReadDone {
            last_stable_offset: corelog_base::model::Offset::ZERO,
            aborted: Vec::new(),
            high_watermark: Offset::ZERO,
            log_start: Offset::ZERO,
            records: [records].into_iter().collect(),
            records_bytes,
            unread: Default::default(),
            diverging_epoch: None,
            preferred_replica: None,
        }))
    }

    fn kept(max_bytes: usize, sizes: &[usize]) -> Vec<usize> {
        let mut answers: Vec<_> = sizes.iter().map(|bytes| answer(*bytes)).collect();
        keep_within(max_bytes, &mut answers);
        let done = answers.iter().flatten().flatten();
        done.map(|it| it.records_bytes).collect()
    }

    #[test]
    fn only_the_first_partition_with_records_may_exceed_max_bytes() {
        assert_eq!(kept(100, &[0, 150, 10, 10]), [0, 150, 0, 0]);
        assert_eq!(kept(100, &[60, 50, 40, 1]), [60, 0, 40, 0]);
        assert_eq!(kept(100, &[60, 40]), [60, 40]);
    }
}
