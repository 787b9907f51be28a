//! Registers a long poll with the partitions that this shard owns.

use std::rc::Rc;
use std::sync::Weak;

use crate::io::executor;
use crate::partition::fetch_waiters::WaitsForBytes;
use crate::shard::command::AwaitItem;
use crate::shard::context::ShardContext;
use crate::shard::hosted::replies::Replies;
use crate::shard::hosted::table::PartitionTable;
use crate::shard::long_poll::{DataWaiter, LongPoll};
use crate::shard::read::count::counted_bytes;

/// Partitions of one request that are looked at before others may run, where the request is not a read.
const READ_ITEMS_PER_SLICE: usize = 1024;

pub struct Polls {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    replies: Rc<Replies>,
}

impl Polls {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        replies: &Rc<Replies>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            replies: replies.clone(),
        })
    }

    /// Tells `poll` once all its owners together have counted enough, or if one of its partitions cannot be read from any more.
    pub fn await_data(self: &Rc<Self>, items: Vec<AwaitItem>, poll: Weak<LongPoll>) {
        let waiter = DataWaiter::of(poll);
        if items.len() <= READ_ITEMS_PER_SLICE {
            self.count_and_wait(&items, &waiter);
            return;
        }
        let polls = self.clone();
        executor::spawn_local(async move {
            for items in items.chunks(READ_ITEMS_PER_SLICE) {
                polls.count_and_wait(items, &waiter);
                executor::yield_if_needed().await;
            }
        })
        .detach();
    }

    fn count_and_wait(&self, items: &[AwaitItem], waiter: &DataWaiter) {
        let now = self.context.clock().monotonic();
        for item in items {
            if waiter.is_over() {
                return;
            }
            let Ok(partition) = self.table.led(item.partition) else {
                self.replies.wake(waiter);
                return;
            };
            let mut replica = partition.replica.borrow_mut();
            let is_readable =
                (replica.log().start()..=replica.log().end().offset).contains(&item.offset);
            let bytes = if replica.can_answer_fetch(item.offset, now) {
                counted_bytes(replica.ahead(item.offset), item.max_bytes)
            } else {
                0
            };
            if !is_readable || bytes > 0 && waiter.count(bytes) {
                self.replies.wake(waiter);
                return;
            }
            let room_bytes = (item.max_bytes.max(1) as u64).saturating_sub(bytes);
            replica
                .leader_mut()
                .expect("this shard leads the partition")
                .wait_for_data(waiter.clone(), room_bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Offset;
    use crate::shard::call::ReplyTo;
    use crate::shard::test_shard::TestShard;
    use std::sync::Arc;

    #[test]
    fn a_poll_is_woken_by_its_last_missing_byte_or_by_the_end_of_the_role() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let [(_small, has_enough), (_large, is_dismissed)] =
                [1_000, 100_000].map(|missing_bytes| {
                    let (reply, woken) = ReplyTo::outside();
                    let poll = Arc::new(LongPoll::new(missing_bytes, reply));
                    let item = AwaitItem {
                        partition: partition.partition,
                        offset: Offset(0),
                        max_bytes: 1 << 20,
                    };
                    shard
                        .parts
                        .polls
                        .await_data(vec![item], Arc::downgrade(&poll));
                    (poll, woken)
                });
            shard.produce(&partition, 500).await.unwrap();
            assert!(!has_enough.is_ready());
            shard.produce(&partition, 500).await.unwrap();
            assert!(has_enough.is_ready() && !is_dismissed.is_ready());
            shard.elect(&partition, None).await;
            assert!(is_dismissed.is_ready());
        });
    }
}
