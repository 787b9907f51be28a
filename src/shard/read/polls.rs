//! Registers long polls (delayed fetches) with the partitions that this shard owns, and also watches, which notify a fetch session of a change.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Weak;

use crate::command::WatchItem;
use crate::context::ShardContext;
use crate::data_waiter::DataWaiter;
use crate::hosted::replies::Replies;
use crate::hosted::table::PartitionTable;
use crate::long_poll::LongPoll;
use crate::partition_error::PartitionError;
use crate::read::count::counted_bytes;
use crate::read::deliveries::Deliveries;
use crate::read::position::check_position;
use crate::read::remote_cursors::{RemoteCursors, Supply};
use crate::read_item::{ReadItem, fills};
use crate::session_watch::Watch;
use corelog_io::executor;
use corelog_io::work_meter::spawn_metered;
use corelog_partition::fetch_waiters::WaitsForBytes;

/// While it registers a long poll, the shard may yield to other tasks after this many partitions.
const READ_ITEMS_PER_SLICE: usize = 1024;

pub struct Polls {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    replies: Rc<Replies>,
    cursors: Rc<RemoteCursors>,
    deliveries: Rc<Deliveries>,
    has_had_watches: Cell<bool>,
}

impl Polls {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        replies: &Rc<Replies>,
        cursors: &Rc<RemoteCursors>,
        deliveries: &Rc<Deliveries>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            replies: replies.clone(),
            cursors: cursors.clone(),
            deliveries: deliveries.clone(),
            has_had_watches: Cell::new(false),
        })
    }

    /// Registers `poll`. It wakes when all shards together have counted enough bytes, a partition
    /// fills its `max_bytes`, or a partition's read would fail, diverge or be redirected.
    pub fn await_data(self: &Rc<Self>, items: Vec<ReadItem>, poll: Weak<LongPoll>) {
        let mut waiter = DataWaiter::Poll(poll);
        if items.len() <= READ_ITEMS_PER_SLICE {
            self.count_and_wait(&items, &mut waiter);
            return;
        }
        let polls = self.clone();
        spawn_metered(async move {
            for items in items.chunks(READ_ITEMS_PER_SLICE) {
                polls.count_and_wait(items, &mut waiter);
                executor::yield_if_needed().await;
            }
        })
        .detach();
    }

    /// Registers a fetch session's watch until the partition changes. Returns false if the partition has changed since the session saw it idle.
    pub fn watch(&self, watched: WatchItem) -> bool {
        let item = &watched.item;
        let Some(partition) = self.table.get(item.partition) else {
            return false;
        };
        let is_valid = matches!(check_position(&partition, item, &self.context), Ok(None));
        let marks = (
            partition.replica().high_watermark(),
            partition.replica().log().start(),
        );
        if !is_valid || marks != (item.offset, watched.log_start) {
            return false;
        }
        self.watch_changes(item, watched.watch);
        true
    }

    /// Opens a consumer's watch. If a read at the partition's end would fail, closes it at once.
    pub fn watch_changes(&self, item: &ReadItem, watch: Weak<Watch>) {
        self.has_had_watches.set(true);
        match self.table.get(item.partition) {
            Some(partition) => self.deliveries.open(&partition, item, watch),
            None => DataWaiter::Watch(watch).note_change(),
        }
    }

    pub fn tick(&self) {
        self.report_lost_contact();
        self.deliveries.expire();
    }

    /// Fires the fetch sessions' watches on leaders that have lost contact with the cluster, so that their consumers look for a new leader. The
    /// broker's lease expires without an event, so this runs on every tick. It looks at partitions only while the shard has no lease.
    fn report_lost_contact(&self) {
        let context = &self.context;
        if !self.has_had_watches.get() || context.holds_lease() {
            return;
        }
        for partition in self.table.all() {
            if partition.leader_epoch().is_ok() && partition.check_in_contact(context).is_err() {
                partition.report_to_sessions();
            }
        }
    }

    fn count_and_wait(&self, items: &[ReadItem], waiter: &mut DataWaiter) {
        for item in items {
            if waiter.is_over() {
                return;
            }
            let Some(partition) = self.table.get(item.partition) else {
                self.replies.wake(waiter);
                return;
            };
            let position = check_position(&partition, item, &self.context);
            let replica = partition.replica();
            let mut room_bytes = item.max_bytes.max(1) as u64;
            let bytes = match position {
                Ok(None) => match self.cursors.supply(&partition, item) {
                    Supply::Local(offset) => {
                        counted_bytes(replica.ahead(offset, item.isolation), item.max_bytes)
                    }
                    Supply::Ready(unread) => unread.bytes,
                    // The download ends the poll when it finishes. Without room, `wait_for_data` below
                    // ends it only if the replica stops being leader or follower.
                    Supply::Downloading => {
                        self.cursors.wait(&replica, item, waiter.clone());
                        room_bytes = 0;
                        0
                    }
                    Supply::Failed => return self.replies.wake(waiter),
                },
                Err(PartitionError::OffsetNotAvailable) => 0,
                Ok(Some(_)) | Err(_) => return self.replies.wake(waiter),
            };
            if fills(bytes, item.max_bytes) || bytes > 0 && waiter.count(bytes) {
                self.replies.wake(waiter);
                return;
            }
            let room_bytes = room_bytes.saturating_sub(bytes);
            drop(replica);
            let mut replica = partition.replica_mut();
            replica.wait_for_data(waiter.clone(), room_bytes, item.isolation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::ReplyTo;
    use crate::session_watch::SessionChanges;
    use crate::test_shard::TestShard;
    use corelog_base::model::{LeaderEpoch, Offset, TopicPartition};
    use std::sync::Arc;

    fn from_start(partition: TopicPartition) -> ReadItem {
        ReadItem {
            partition,
            offset: Offset(0),
            max_bytes: 1 << 20,
            current_epoch: LeaderEpoch::UNKNOWN,
            last_fetched_epoch: LeaderEpoch::UNKNOWN,
            client: Default::default(),
            isolation: Default::default(),
        }
    }

    #[test]
    fn a_poll_is_woken_at_once_if_its_read_would_fail() {
        TestShard::run(async |shard| {
            let good = from_start(shard.create("t", &[]).await.id());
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
    fn a_watch_is_refused_if_the_partition_has_changed_and_else_reports_one_change() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let changes = SessionChanges::default();
            let watch_at = |key, offset, log_start| {
                let watch = changes.watch(key);
                let item = ReadItem {
                    offset: Offset(offset),
                    ..from_start(partition.id())
                };
                let is_accepted = shard.parts.polls.watch(WatchItem {
                    item,
                    log_start: Offset(log_start),
                    watch: Arc::downgrade(&watch),
                });
                is_accepted.then_some(watch)
            };
            let _kept = watch_at(1, 0, 0).unwrap();
            drop(watch_at(2, 0, 0).unwrap());
            shard.produce(&partition, 10).await.unwrap();
            shard.produce(&partition, 10).await.unwrap();
            assert_eq!(changes.take(Weak::new()), [1]);
            assert!(watch_at(3, 1, 0).is_none() && watch_at(3, 2, 1).is_none());

            let _kept = watch_at(4, 2, 0).unwrap();
            let (reply, woken) = ReplyTo::outside();
            let poll = Arc::new(LongPoll::new(1_000, reply));
            assert!(changes.take(Arc::downgrade(&poll)).is_empty());
            shard.elect(&partition, Some(TestShard::NODE)).await;
            assert!(woken.is_ready());
            assert_eq!(changes.take(Weak::new()), [4]);
        });
    }

    #[test]
    fn a_watch_before_a_read_reports_the_next_change_or_at_once_that_the_read_fails() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            let (changes, good) = (SessionChanges::default(), from_start(partition.id()));
            let fenced = ReadItem {
                current_epoch: LeaderEpoch(9),
                ..good
            };
            let _kept = [(1, good), (2, fenced)].map(|(key, item)| {
                let watch = changes.watch(key);
                shard
                    .parts
                    .polls
                    .watch_changes(&item, Arc::downgrade(&watch));
                watch
            });
            assert_eq!(changes.take(Weak::new()), [2]);
            shard.produce(&partition, 10).await.unwrap();
            assert_eq!(changes.take(Weak::new()), [1]);
        });
    }

    #[test]
    fn a_poll_is_woken_by_a_partition_that_fills_its_max_bytes_before_or_during_the_wait() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 500).await.unwrap();
            let polls = [100, 1_000, 10_000].map(|max_bytes| {
                let (reply, woken) = ReplyTo::outside();
                let poll = Arc::new(LongPoll::new(1 << 21, reply));
                let item = ReadItem {
                    max_bytes,
                    ..from_start(partition.id())
                };
                (shard.parts.polls).await_data(vec![item], Arc::downgrade(&poll));
                (poll, woken)
            });
            let are_woken = || polls.each_ref().map(|(_, woken)| woken.is_ready());
            assert_eq!(are_woken(), [true, false, false]);
            shard.produce(&partition, 500).await.unwrap();
            assert_eq!(are_woken(), [true, true, false]);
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
                    let item = from_start(partition.id());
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
