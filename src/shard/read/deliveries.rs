//! Hands newly visible records to the watches of consumers that keep up (`session_watch`). The
//! owner is awake anyway when it commits them, so the consumers' fetches need not wake it again.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Weak;

use crate::context::ShardContext;
use crate::data_waiter::DataWaiter;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replies::DeliversRecords;
use crate::read::position::check_position;
use crate::read::reply::{done, end_offset, nothing, uncounted_with_records};
use crate::read_item::{ReadDone, ReadItem};
use crate::session_watch::Watch;
use corelog_base::model::LogMark;
use corelog_partition::fetch_waiters::WaitsForBytes;
use corelog_storage::reading::read_steps::ReadSteps;

pub struct Deliveries {
    context: Rc<ShardContext>,
    /// The watches that got records during the last two ticks, each at most once.
    expiring: RefCell<Vec<Weak<Watch>>>,
}

impl Deliveries {
    pub fn new(context: &Rc<ShardContext>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            expiring: RefCell::default(),
        })
    }

    /// Opens `watch` at the partition's visible end. If a read there would fail, closes it instead.
    pub fn open(&self, partition: &HostedPartition, item: &ReadItem, watch: Weak<Watch>) {
        let Some(opened) = watch.upgrade() else {
            return;
        };
        let end = partition.replica().visible_end(item.isolation);
        let offset = end.offset;
        let at_end = ReadItem { offset, ..*item };
        if !self.can_read(partition, &at_end) {
            opened.close();
            return;
        }
        let sent_bytes = partition.traffic().sent_bytes().clone();
        opened.open(at_end, end, &done(partition, nothing()), sent_bytes);
        register(partition, watch, item);
    }

    /// Releases the records that a consumer has not fetched for a whole tick.
    pub fn expire(&self) {
        let has_records = |watch: &Weak<Watch>| watch.upgrade().is_some_and(|watch| watch.expire());
        self.expiring.borrow_mut().retain(has_records);
    }

    fn can_read(&self, partition: &HostedPartition, item: &ReadItem) -> bool {
        (partition.leader_epoch().is_ok() || partition.serves(item.client))
            && matches!(check_position(partition, item, &self.context), Ok(None))
    }

    /// Takes the batches from `start`, the item's offset, to the visible end, if all of them are in
    /// memory and fit. Returns that end too.
    fn read_to_end(
        &self,
        partition: &HostedPartition,
        item: &ReadItem,
        start: LogMark,
        steps: &mut ReadSteps,
    ) -> Option<(ReadDone, LogMark)> {
        let replica = partition.replica();
        let (log, end) = (replica.log(), replica.visible_end(item.isolation));
        if steps.is_used_up() || item.offset < log.start() || !self.can_read(partition, item) {
            return None;
        }
        let run = log.between(start, end, item.max_bytes, steps)?;
        debug_assert_eq!(
            end_offset(&run),
            Some(end.offset),
            "marks are batch boundaries"
        );
        let run = self.context.pinned().lend_ahead(run)?;
        Some((uncounted_with_records(partition, item, run), end))
    }

    /// Delivers to `watch`, and registers what continues to wait. Returns the consumer's fetch if
    /// it now has enough bytes.
    fn deliver_to(
        &self,
        partition: &HostedPartition,
        watch: &Weak<Watch>,
        steps: &mut ReadSteps,
    ) -> Option<DataWaiter> {
        let read = |item: &ReadItem, start| self.read_to_end(partition, item, start, steps);
        let delivered = watch.upgrade()?.deliver(read)?;
        if delivered.begins_to_expire {
            self.expiring.borrow_mut().push(watch.clone());
        }
        let is_waiting = delivered.poll.strong_count() > 0;
        let mut poll = DataWaiter::Poll(delivered.poll);
        let has_enough =
            poll.count(delivered.new_bytes) || poll.is_over() || delivered.room_bytes == 0;
        if delivered.is_open {
            (self.context.cache()).on_tail_read(delivered.new_bytes as usize);
            self.context.disk().on_served();
            register(partition, watch.clone(), &delivered.item);
        } else if !has_enough {
            let mut replica = partition.replica_mut();
            replica.wait_for_data(poll.clone(), delivered.room_bytes, delivered.item.isolation);
        }
        (is_waiting && has_enough).then_some(poll)
    }
}

impl DeliversRecords for Deliveries {
    fn deliver(&self, partition: &HostedPartition, waiters: &mut Vec<DataWaiter>) {
        // All reads share one slice of work. Further consumers get a read of their own, which yields.
        let mut steps = ReadSteps::slice();
        waiters.retain_mut(|waiter| {
            let DataWaiter::Watch(watch) = &*waiter else {
                return true;
            };
            let poll = self.deliver_to(partition, watch, &mut steps);
            poll.map(|poll| *waiter = poll).is_some()
        });
    }
}

fn register(partition: &HostedPartition, watch: Weak<Watch>, item: &ReadItem) {
    let (waiter, room_bytes) = (DataWaiter::Watch(watch), item.max_bytes.max(1) as u64);
    (partition.replica_mut()).wait_for_data(waiter, room_bytes, item.isolation);
}

#[cfg(test)]
mod tests;
