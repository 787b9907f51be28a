//! Limits the memory of the indexes of a shard's active segments.
//!
//! Above the limit, all these indexes are thinned: they drop entries down to a common spacing, which doubles until they fit. A lookup in a
//! thinned part skips more batch headers. Later batches are indexed as `index.interval.bytes` says, so tailing consumers are not affected.

use std::rc::Rc;

use crate::hosted::partition::HostedPartition;
use crate::shared_budgets::Usage;
use corelog_io::executor;

/// Once over the memory limit, the indexes drop entries until they fit in the limit divided by this number. That leaves headroom, because the
/// next entry doubles the allocation of a shrunk index.
pub(crate) const THINNED_DIVISOR: usize = 4;

/// The spacings of index entries to try, in bytes: powers of two from twice the default `index.interval.bytes` to the largest segment size.
pub(crate) fn spacings_bytes() -> impl Iterator<Item = u64> {
    (13..=31).map(|shift| 1 << shift)
}

/// Keeps the indexes within the shard's `share_bytes`, and what it may borrow from the other shards.
pub async fn enforce(partitions: &[Rc<HostedPartition>], usage: &Usage, share_bytes: usize) {
    thin(partitions, usage.limit_bytes(share_bytes)).await;
    usage.set(memory_bytes(partitions));
}

async fn thin(partitions: &[Rc<HostedPartition>], limit_bytes: usize) {
    if memory_bytes(partitions) <= limit_bytes {
        return;
    }
    for spacing_bytes in spacings_bytes() {
        for partition in partitions {
            // Do not drop index entries while a checkpoint is in flight: the checkpoint has already counted the entries that it will save.
            if !partition.writer().status().is_checkpointing {
                partition.log_mut().thin_active_indexes(spacing_bytes);
            }
            executor::yield_if_needed().await;
        }
        let settled = partitions
            .iter()
            .filter(|partition| !partition.writer().status().is_checkpointing);
        if memory_bytes(settled) <= limit_bytes / THINNED_DIVISOR {
            return;
        }
    }
}

fn memory_bytes<'a>(partitions: impl IntoIterator<Item = &'a Rc<HostedPartition>>) -> usize {
    let of_one = |partition: &Rc<HostedPartition>| {
        let replica = partition.replica();
        replica.log().active().indexes().memory_bytes()
    };
    partitions.into_iter().map(of_one).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_budgets::Total;
    use crate::test_shard::TestShard;
    use corelog_base::model::Offset;
    use corelog_storage::index::index_files;
    use corelog_storage::index::offset_index::SegmentEnd;

    #[test]
    fn thinned_indexes_fit_their_limit_find_every_record_and_leave_valid_files() {
        const LIMIT_BYTES: usize = 200;
        TestShard::run(async |shard| {
            let partitions = [shard.create("t", &[]).await];
            let [partition] = &partitions;
            for round in 0..4 {
                for _ in 0..25 {
                    shard.produce(partition, 5_000).await.unwrap();
                }
                if round % 2 == 0 {
                    partition.checkpoint().await.unwrap();
                }
                assert!(memory_bytes(&partitions) > LIMIT_BYTES);
                let total = Total::default();
                let usage = total.usage();
                let idle_shards: Vec<_> = (0..62).map(|_| total.usage()).collect();
                enforce(&partitions, &usage, LIMIT_BYTES).await;
                assert!(total.bytes() > LIMIT_BYTES, "the shard borrows");
                drop(idle_shards);
                enforce(&partitions, &usage, LIMIT_BYTES).await;
                assert!(memory_bytes(&partitions) <= LIMIT_BYTES);
            }
            let offsets = shard.offsets(partition, 0).await.unwrap();
            assert_eq!(offsets, Vec::from_iter(0..100));

            let end = SegmentEnd {
                position: partition.replica().log().active().size(),
                offset: Offset(100),
            };
            shard.fill_segments(partition, 1).await;
            let directory = partition.directory().path();
            let stored = index_files::load_sealed(directory, Offset::ZERO, end, 4096);
            let (stored, _) = stored.unwrap().unwrap();
            assert!(stored.len() >= 49, "saved entries stay in the file");
        });
    }
}
