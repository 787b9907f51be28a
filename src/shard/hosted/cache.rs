//! A shard's tail cache: keeps the newest chunks of its logs in memory, within the shard's share of the cache budget.

use std::cell::RefCell;
use std::rc::Rc;

use crate::shard::cache_budget::CacheShare;
use crate::shard::hosted::cache_order::CacheOrder;
use crate::shard::hosted::partition::{HostedPartition, HostedReplica};

pub struct Cache {
    order: RefCell<CacheOrder<HostedPartition>>,
}

impl Cache {
    pub fn new(share: CacheShare) -> Rc<Self> {
        Rc::new(Self {
            order: RefCell::new(CacheOrder::new(share)),
        })
    }

    pub fn bytes(&self) -> usize {
        self.order.borrow().own_bytes()
    }

    /// Makes a change that may add chunks to the log's cache (the completion of a segment write), and counts them.
    pub fn counting<T>(
        &self,
        partition: &Rc<HostedPartition>,
        change: impl FnOnce(&mut HostedReplica) -> T,
    ) -> T {
        let mut replica = partition.replica.borrow_mut();
        let (count_before, bytes_before) = cached(&replica);
        let result = change(&mut replica);
        let (count, bytes) = cached(&replica);
        drop(replica);
        if count > count_before {
            self.order
                .borrow_mut()
                .add(partition, count - count_before, bytes - bytes_before);
            self.free_excess();
        }
        result
    }

    /// Frees the shard's oldest chunks while it holds too much.
    pub fn free_excess(&self) {
        let mut order = self.order.borrow_mut();
        while let Some(oldest) = order.next_to_free() {
            let freed_bytes = oldest.replica.borrow_mut().log_mut().drop_oldest_cached();
            order.on_freed(freed_bytes);
        }
    }

    /// Frees the chunks of a partition that is gone.
    pub fn forget(&self, partition: &HostedPartition) {
        let mut replica = partition.replica.borrow_mut();
        let (count, bytes) = cached(&replica);
        replica.log_mut().drop_cache();
        self.order
            .borrow_mut()
            .forget(count, bytes, HostedPartition::is_gone);
    }
}

/// Chunks and bytes.
fn cached(replica: &HostedReplica) -> (usize, usize) {
    let tail = replica.log().tail();
    (tail.chunk_count(), tail.bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::test_shard::TestShard;

    #[test]
    fn the_oldest_tail_gives_way_and_a_deleted_one_is_given_back() {
        TestShard::run(async |shard| {
            let (old, new) = (
                shard.create("old", &[]).await,
                shard.create("new", &[]).await,
            );
            shard.produce(&old, 40_000).await.unwrap();
            assert!(cached(&old.replica.borrow()).1 > 0);
            shard.fill_segments(&new, 4).await;
            assert_eq!(cached(&old.replica.borrow()), (0, 0));
            assert!((1..=TestShard::CACHE_BYTES).contains(&shard.parts.cache.bytes()));
            assert_eq!(shard.offsets(&old, 0).await.unwrap(), [0]);
            shard.delete(&new).await;
            assert_eq!(shard.parts.cache.bytes(), 0);
        });
    }
}
