//! Answers the reads of a consumer that keeps up from the watches on its partitions
//! (`corelog_shard::session_watch`), so that its fetches wake no other shard.
//!
//! A fetch session keeps its own watches. For a consumer without a session, such as librdkafka, its
//! connection keeps those of the latest fetch.

use std::sync::{Arc, Weak};

use rustc_hash::FxHashMap;

use super::fetch_session::FULL_CHECK_INTERVAL;
use crate::context::ApiContext;
use crate::owners::ByOwner;
use corelog_base::metrics::Counter;
use corelog_base::model::TopicPartition;
use corelog_io::clock::Monotonic;
use corelog_shard::command::{Command, ReadReply};
use corelog_shard::long_poll::LongPoll;
use corelog_shard::read_item::ReadItem;
use corelog_shard::session_watch::{NewsSize, SessionChanges, Watch, news_size, take_news};

/// The watches of a fetch, by the index of their partition in `Selection::asked`.
pub trait Watches {
    fn watch_of(&mut self, index: usize) -> &mut Option<Arc<Watch>>;

    fn new_watch(&self, index: usize) -> Arc<Watch>;
}

/// The watches of a connection whose fetches use no session.
#[derive(Default)]
pub struct ConnectionWatches {
    changes: SessionChanges,
    /// The partitions of the latest fetch.
    watches: Vec<(TopicPartition, Option<Arc<Watch>>)>,
    full_check_at: Monotonic,
}

impl ConnectionWatches {
    /// Starts a fetch: keeps the watches of its partitions, and cancels the others. Once per
    /// `FULL_CHECK_INTERVAL` it cancels all, so that the owners see the consumer.
    pub fn select(&mut self, items: &[ReadItem], now: Monotonic) {
        self.changes.take(Weak::new());
        if now >= self.full_check_at {
            self.full_check_at = now + FULL_CHECK_INTERVAL;
            self.watches.clear();
        }
        let partitions = items.iter().map(|item| item.partition);
        let watched = self.watches.iter().map(|(partition, _)| *partition);
        if !watched.eq(partitions.clone()) {
            let mut earlier: FxHashMap<_, _> = self.watches.drain(..).collect();
            let kept =
                partitions.map(|partition| (partition, earlier.remove(&partition).flatten()));
            self.watches = kept.collect();
        }
    }

    /// Lets later records count towards `poll`.
    pub fn wait_in(&self, poll: Weak<LongPoll>) {
        self.changes.take(poll);
    }
}

impl Watches for ConnectionWatches {
    fn watch_of(&mut self, index: usize) -> &mut Option<Arc<Watch>> {
        &mut self.watches[index].1
    }

    fn new_watch(&self, index: usize) -> Arc<Watch> {
        self.changes.watch(index)
    }
}

/// Fills in the `answers` that the watches have, with records of at most `room` in all, and returns
/// the size of those records. Like a shard, it returns records only if there are `min_bytes`. The
/// other items get new watches, and the caller must read them from their owners next.
pub fn answer(
    context: &ApiContext,
    watches: &mut dyn Watches,
    items: &[ReadItem],
    min_bytes: u64,
    mut room: NewsSize,
    answers: &mut [Option<ReadReply>],
) -> NewsSize {
    if min_bytes > 1 && available_bytes(watches, items) < min_bytes {
        room = NewsSize::default();
    }
    let (shard, mut by_owner) = (&context.shard, ByOwner::default());
    let (mut taken, mut hit_count) = (NewsSize::default(), 0);
    for (index, (item, answer)) in items.iter().zip(answers).enumerate() {
        let left = NewsSize {
            bytes: room.bytes - taken.bytes,
            piece_count: room.piece_count.saturating_sub(taken.piece_count),
        };
        let watch = watches.watch_of(index).as_ref();
        if let Some(done) = watch.and_then(|watch| take_news(watch, item, left)) {
            taken.bytes += done.records_bytes;
            taken.piece_count += done.records.len();
            hit_count += u64::from(done.records_bytes > 0);
            *answer = Some(Ok(done));
        } else {
            let watch = watches.new_watch(index);
            let sent = (*item, Arc::downgrade(&watch));
            by_owner.push(shard.router(), item.partition, index, sent);
            *watches.watch_of(index) = Some(watch);
        }
    }
    by_owner.tell(|owner, sent| shard.tell(owner, Command::WatchChanges(sent)));
    let metrics = shard.metrics();
    metrics.count(Counter::TailReadBytes, taken.bytes as u64);
    metrics.count(Counter::CacheTailHits, hit_count);
    taken
}

/// Whether the item's watch will count all of its records towards the long poll. If not, cancels
/// the watch: the poll must register with the owner, and new bytes would count twice.
pub fn keep_for_poll(watches: &mut dyn Watches, index: usize, item: &ReadItem) -> bool {
    let watch = watches.watch_of(index);
    watch.take_if(|watch| news_size(watch, item) != Some(NewsSize::default()));
    watch.is_some()
}

fn available_bytes(watches: &mut dyn Watches, items: &[ReadItem]) -> u64 {
    let sizes = items.iter().enumerate().filter_map(|(index, item)| {
        let watch = watches.watch_of(index).as_ref()?;
        Some(news_size(watch, item)?.bytes as u64)
    });
    sizes.sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{LeaderEpoch, Offset, PartitionIndex, TopicId};

    #[test]
    fn an_idle_consumer_without_a_session_is_read_from_the_owners_at_each_full_check() {
        let items = [ReadItem {
            partition: TopicPartition {
                topic: TopicId(Default::default()),
                partition: PartitionIndex(0),
            },
            offset: Offset::ZERO,
            max_bytes: 1,
            current_epoch: LeaderEpoch::UNKNOWN,
            last_fetched_epoch: LeaderEpoch::UNKNOWN,
            client: Default::default(),
            isolation: Default::default(),
        }];
        let mut watches = ConnectionWatches::default();
        let has_watch = [0, 1, 2, 3].map(|halves| {
            watches.select(&items, Monotonic::ZERO + FULL_CHECK_INTERVAL * halves / 2);
            let watch = watches.new_watch(0);
            watches.watch_of(0).replace(watch).is_some()
        });
        assert_eq!(has_watch, [false, true, false, true]);
    }
}
