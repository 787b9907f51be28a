//! Registers a long poll with the partitions that this shard owns.

use std::rc::Rc;
use std::sync::Weak;

use crate::io::executor;
use crate::partition::fetch_waiters::WaitsForBytes;
use crate::shard::command::{PartitionError, ReadItem};
use crate::shard::context::ShardContext;
use crate::shard::hosted::replies::Replies;
use crate::shard::hosted::table::PartitionTable;
use crate::shard::long_poll::{DataWaiter, LongPoll};
use crate::shard::read::count::counted_bytes;
use crate::shard::read::position::check_position;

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

    /// Tells `poll` once all its owners together have counted enough, or when a read of one of its partitions would fail or diverge.
    pub fn await_data(self: &Rc<Self>, items: Vec<ReadItem>, poll: Weak<LongPoll>) {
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

    fn count_and_wait(&self, items: &[ReadItem], waiter: &DataWaiter) {
        for item in items {
            if waiter.is_over() {
                return;
            }
            let Ok(partition) = self.table.led(item.partition) else {
                self.replies.wake(waiter);
                return;
            };
            let position = check_position(&partition, item, &self.context);
            let mut replica = partition.replica.borrow_mut();
            let bytes = match position {
                Ok(None) => counted_bytes(replica.ahead(item.offset), item.max_bytes),
                Err(PartitionError::OffsetNotAvailable) => 0,
                Ok(Some(_)) | Err(_) => return self.replies.wake(waiter),
            };
            if bytes > 0 && waiter.count(bytes) {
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
    use crate::model::{LeaderEpoch, Offset, TopicPartition};
    use crate::shard::call::ReplyTo;
    use crate::shard::test_shard::TestShard;
    use std::sync::Arc;

    fn from_start(partition: TopicPartition) -> ReadItem {
        ReadItem {
            partition,
            offset: Offset(0),
            max_bytes: 1 << 20,
            current_epoch: LeaderEpoch::UNKNOWN,
            last_fetched_epoch: LeaderEpoch::UNKNOWN,
        }
    }

    #[test]
    fn a_poll_is_woken_at_once_if_its_read_would_fail() {
        TestShard::run(async |shard| {
            let good = from_start(shard.create("t", &[]).await.partition);
            let is_woken = |item| {
                let (reply, woken) = ReplyTo::outside();
                let poll = Arc::new(LongPoll::new(1, reply));
                let polls = &shard.parts.polls;
                polls.await_data(vec![item], Arc::downgrade(&poll));
                woken.is_ready()
            };
            let (offset, epoch) = (Offset(1), LeaderEpoch(9));
            assert!(!is_woken(good));
            assert!(is_woken(ReadItem { offset, ..good }));
            assert!(is_woken(ReadItem {
                current_epoch: epoch,
                ..good
            }));
            assert!(is_woken(ReadItem {
                last_fetched_epoch: epoch,
                ..good
            }));
        });
    }

    #[test]
    fn a_poll_is_woken_by_its_last_missing_byte_or_by_the_end_of_the_role() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let [(_small, has_enough), (_large, is_dismissed)] =
                [1_000, 100_000].map(|missing_bytes| {
                    let (reply, woken) = ReplyTo::outside();
                    let poll = Arc::new(LongPoll::new(missing_bytes, reply));
                    let item = from_start(partition.partition);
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
