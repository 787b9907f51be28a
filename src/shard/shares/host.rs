//! The share partitions of a shard: loads each at its first fetch, executes the commands, and runs their timer.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::acquirer::Acquirer;
use super::dead_letters::resume::Resumer;
use super::dead_letters::writer::DeadLetterWriter;
use super::leadership::Leadership;
use super::persister::Persister;
use super::share_partition::{SharePartition, not_held};
use crate::call::ReplyTo;
use crate::context::ShardContext;
use crate::hosted::table::PartitionTable;
use crate::long_poll::LongPoll;
use crate::partition_error::PartitionError;
use crate::read::lookups::Lookups;
use crate::read::polls::Polls;
use crate::read::position::check_position;
use crate::read::reader::Reader;
use crate::read_item::ReadItem;
use crate::reply_group::{Complete, ReplyGroup};
use crate::share_command::{
    AcknowledgeItem, FetchBudget, FetchItem, FetchMode, FetchReply, Fetched, Holder, ShareCommand,
    ShareError, ShareFetch,
};
use crate::transaction_calls::calls::TransactionCalls;
use corelog_base::config::share_settings::ShareRules;
use corelog_base::metrics::Gauge;
use corelog_base::model::TopicPartition;
use corelog_coordinator::group::GroupId;
use corelog_io::executor;
use corelog_io::work_meter::spawn_metered;

/// The timer's period. It bounds how late a record lock expires, or is released after a disconnect.
const TICK: Duration = Duration::from_millis(100);

/// At the limit, the fetch of a further share partition fails until one is unloaded.
const PARTITIONS_PER_SHARD_MAX: usize = 20_000;

/// The limit on the in-flight offsets that all share partitions of a shard track, at 32 bytes each. Above it, each uses `CROWDED_LOCK_COUNT_MAX`
/// in place of `share.partition.max.record.locks`.
const SLOTS_PER_SHARD_MAX: usize = 512 * 1024;
const CROWDED_LOCK_COUNT_MAX: usize = 16;

/// The limit on the batches that a shard has read but not yet delivered. Above it, a fetch drops its leftover batches, which are read again later.
const BUFFERED_BYTES_PER_SHARD_MAX: usize = 16 * 1024 * 1024;

/// After a share partition's state has failed to load, fetches get that error for this long before the load is retried.
const RELOAD_PAUSE: Duration = Duration::from_millis(200);

pub struct ShareHost {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    reader: Rc<Reader>,
    polls: Rc<Polls>,
    lookups: Rc<Lookups>,
    calls: TransactionCalls,
    dead_letters: Rc<DeadLetterWriter>,
    resumer: Rc<Resumer>,
    shares: RefCell<BTreeMap<(TopicPartition, GroupId), Rc<SharePartition>>>,
    is_ticking: Cell<bool>,
    /// The in-flight offsets of all share partitions: the count at the last tick, plus what fetches have added since.
    slot_count: Cell<usize>,
    buffered_bytes: Cell<usize>,
}

impl ShareHost {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        (reader, polls, lookups): (&Rc<Reader>, &Rc<Polls>, &Rc<Lookups>),
        calls: &TransactionCalls,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            reader: reader.clone(),
            polls: polls.clone(),
            lookups: lookups.clone(),
            calls: calls.clone(),
            dead_letters: DeadLetterWriter::new(context, reader, lookups, calls),
            resumer: Resumer::new(context, calls),
            shares: RefCell::default(),
            is_ticking: Cell::new(false),
            slot_count: Cell::new(0),
            buffered_bytes: Cell::new(0),
        })
    }

    pub fn execute(self: &Rc<Self>, command: ShareCommand) {
        let host = self.clone();
        match command {
            ShareCommand::Acknowledge(holder, items, reply) => {
                self.acknowledge(&holder, items, reply)
            }
            ShareCommand::Release(holder, partitions) => {
                let shares = partitions
                    .into_iter()
                    .filter_map(|id| self.get(id, &holder.group));
                shares.for_each(|share| share.release(holder.id));
            }
            ShareCommand::Fetch(fetch, reply) => {
                spawn_metered(async move {
                    let replies = host.fetch(fetch).await;
                    host.context.router().answer(reply, replies);
                })
                .detach();
            }
            ShareCommand::HighWatermarks(partitions, reply) => {
                executor::spawn_local(async move {
                    let offsets = host.calls.high_watermarks(&partitions).await;
                    host.context.router().answer(reply, offsets);
                })
                .detach();
            }
            ShareCommand::Load(group, partition, reply) => {
                if let Ok(share) = self.get_or_load(partition, &group, |_| {}) {
                    share.keep_loaded();
                }
                self.context.router().answer(reply, ());
            }
        }
    }

    /// Has the leaders write the dead letters that are due in the groups that this shard coordinates.
    pub fn resume_dead_letters(&self) {
        self.resumer.start();
    }

    fn get(&self, id: TopicPartition, group: &GroupId) -> Option<Rc<SharePartition>> {
        let share = self.shares.borrow().get(&(id, group.clone()))?.clone();
        share.resume();
        (share.is_led() || share.is_paused()).then_some(share)
    }

    fn acknowledge(
        &self,
        holder: &Holder,
        items: Vec<AcknowledgeItem>,
        reply: ReplyTo<Vec<Result<(), ShareError>>>,
    ) {
        let router = self.context.router();
        let slots = match ReplyGroup::open(items.len(), reply) {
            Ok(slots) => slots,
            Err(Complete { reply, replies }) => return router.answer(reply, replies),
        };
        for (item, slot) in items.into_iter().zip(slots) {
            match (
                self.get(item.partition, &holder.group),
                self.table.led(item.partition),
            ) {
                (Some(share), _) => share.acknowledge(holder.id, &item, slot),
                (None, Ok(_)) => router.fill(slot, Err(not_held(&item).into())),
                (None, Err(why)) => router.fill(slot, Err(why.into())),
            }
        }
    }

    /// Returns the share partition, and whether the session may get its records.
    fn admit(
        self: &Rc<Self>,
        holder: &Arc<Holder>,
        item: FetchItem,
    ) -> Result<(Rc<SharePartition>, bool), ShareError> {
        let mut is_admitted = false;
        let share = self.get_or_load(item.partition, &holder.group, |share| {
            is_admitted = share.admit(holder, item.addition);
        })?;
        Ok((share, is_admitted))
    }

    /// Returns the share partition. Starts loading its state from the coordinator if necessary, after calling `prepare`.
    fn get_or_load(
        self: &Rc<Self>,
        id: TopicPartition,
        group: &GroupId,
        prepare: impl FnOnce(&SharePartition),
    ) -> Result<Rc<SharePartition>, ShareError> {
        if let Some(share) = self.get(id, group) {
            match share.ended() {
                None => {
                    share.check_usable()?;
                    prepare(&share);
                    return Ok(share);
                }
                Some((ShareError::Fenced, _)) => {}
                Some((why, at)) if self.context.clock().monotonic().since(at) < RELOAD_PAUSE => {
                    return Err(why);
                }
                Some(_) => {}
            }
        }
        let partition = self.table.led(id)?;
        let epoch = partition.leader_epoch().map_err(PartitionError::from)?;
        let share = Rc::new(SharePartition::new(
            &self.context,
            group.clone(),
            Leadership::new(&self.table, partition, epoch),
        ));
        share.check_usable()?;
        let key = (id, group.clone());
        let replaced = self.shares.borrow_mut().remove(&key);
        replaced.inspect(|replaced| replaced.tick(self.context.clock().monotonic()));
        if self.shares.borrow().len() >= PARTITIONS_PER_SHARD_MAX {
            return Err(ShareError::TooManyPartitions);
        }
        self.shares.borrow_mut().insert(key, share.clone());
        prepare(&share);
        executor::spawn_local(
            Persister::new(&self.context, &self.calls, &self.lookups, &share).run(),
        )
        .detach();
        executor::spawn_local(self.dead_letters.clone().run(share.clone())).detach();
        if !self.is_ticking.replace(true) {
            executor::spawn_local(self.clone().keep_ticking()).detach();
        }
        Ok(share)
    }

    async fn fetch(self: &Rc<Self>, fetch: ShareFetch) -> Vec<FetchReply> {
        let (mut mode, mut replies, mut idle) = (fetch.mode, Vec::new(), Vec::new());
        for item in fetch.items {
            let reply = match (fetch.holder.upgrade(), &mut mode) {
                (None, _) => Ok(Fetched::Nothing),
                // Load the partition now. Its start offset would skip more records at its next turn.
                (Some(holder), FetchMode::Acquire(budget)) if budget.is_used_up() => {
                    self.admit(&holder, item).map(|_| Fetched::Nothing)
                }
                (Some(holder), mode) => {
                    self.fetch_one(&holder, item, mode, (&fetch.poll, &mut idle))
                        .await
                }
            };
            replies.push(reply);
            executor::yield_if_needed().await;
        }
        if replies
            .iter()
            .all(|reply| matches!(reply, Ok(Fetched::Nothing)))
        {
            self.polls.await_data(idle, fetch.poll);
        }
        replies
    }

    /// Handles one partition of a fetch. If it delivers nothing, adds the read position at which the long poll must wait for records to `idle`.
    async fn fetch_one(
        self: &Rc<Self>,
        holder: &Arc<Holder>,
        item: FetchItem,
        mode: &mut FetchMode,
        (poll, idle): (&Weak<LongPoll>, &mut Vec<ReadItem>),
    ) -> FetchReply {
        let (share, is_admitted) = self.admit(holder, item)?;
        if share.is_paused() {
            share.add_poll(poll);
            return Ok(Fetched::Nothing);
        }
        let mut rules = share.rules();
        if self.slot_count.get() > SLOTS_PER_SHARD_MAX {
            rules.lock_count_max = CROWDED_LOCK_COUNT_MAX;
        }
        share.note_fetch_limit(rules.lock_count_max);
        let next_offset = || {
            share
                .with_window(|window| window.next_offset(rules.lock_count_max))
                .flatten()
                .filter(|_| is_admitted)
        };
        let visible_end = share
            .partition()
            .replica()
            .visible_end(rules.isolation)
            .offset;
        if let Some(offset) = next_offset().filter(|offset| *offset < visible_end) {
            match mode {
                FetchMode::Count => {
                    if let Some(poll) = poll.upgrade()
                        && poll.count_records(visible_end.since(offset) as u64)
                        && let Some(reply) = poll.take_reply()
                    {
                        self.context.router().answer(reply, ());
                    }
                }
                FetchMode::Look => return Ok(Fetched::Available),
                FetchMode::Acquire(budget) => {
                    match self.acquire(&share, holder, rules, budget).await? {
                        Fetched::Nothing => {}
                        records => return Ok(records),
                    }
                }
            }
        }
        let position = next_offset().map(|offset| share.read_item(offset, &rules, usize::MAX / 2));
        if share.is_led()
            && let Some(Err(why)) =
                position.map(|item| check_position(&share.partition(), &item, &self.context))
            && !matches!(why, PartitionError::OffsetNotAvailable)
        {
            return Err(why.into());
        }
        share.add_poll(poll);
        idle.extend(position);
        Ok(Fetched::Nothing)
    }

    async fn acquire(
        &self,
        share: &SharePartition,
        holder: &Holder,
        rules: ShareRules,
        budget: &mut FetchBudget,
    ) -> FetchReply {
        let (bytes_before, epoch) = (share.buffer().borrow().size_bytes(), share.leader_epoch());
        let delivery = Acquirer::new(&self.context, &self.reader, share, rules, *budget)
            .run(holder)
            .await;
        let mut buffer = share.buffer().borrow_mut();
        self.buffered_bytes
            .update(|bytes| bytes.saturating_sub(bytes_before));
        if self.buffered_bytes.get() + buffer.size_bytes() > BUFFERED_BYTES_PER_SHARD_MAX {
            buffer.clear();
        }
        self.buffered_bytes
            .update(|bytes| bytes + buffer.size_bytes());
        let delivery = match delivery {
            Err(ShareError::Fenced) => return Ok(Fetched::Nothing),
            Err(_) if share.is_paused() || share.leader_epoch() != epoch => {
                return Ok(Fetched::Nothing);
            }
            other => other?,
        };
        if delivery.acquired.is_empty() {
            return Ok(Fetched::Nothing);
        }
        self.slot_count
            .update(|count| count + delivery.budget.demand.count - budget.demand.count);
        *budget = delivery.budget;
        Ok(Fetched::Records(Box::new(delivery)))
    }

    async fn keep_ticking(self: Rc<Self>) {
        while !self.shares.borrow().is_empty() {
            executor::sleep_at_most(TICK).await;
            let (mut slot_count, mut locked_count, mut buffered_bytes) = (0, 0, 0);
            let mut archiving_count = 0;
            let shares: Vec<_> = self.shares.borrow().values().cloned().collect();
            for share in shares {
                share.tick(self.context.clock().monotonic());
                share.with_window(|window| {
                    slot_count += window.slot_count();
                    locked_count += window.locked_count();
                    archiving_count += window.archiving_count();
                });
                buffered_bytes += share.buffer().borrow().size_bytes();
                executor::yield_if_needed().await;
            }
            let now = self.context.clock().monotonic();
            let mut shares = self.shares.borrow_mut();
            shares.retain(|_, share| {
                share
                    .ended()
                    .is_none_or(|(_, at)| now.since(at) < RELOAD_PAUSE)
            });
            self.slot_count.set(slot_count);
            self.buffered_bytes.set(buffered_bytes);
            let metrics = self.context.metrics();
            metrics.set_gauge(Gauge::SharePartitions, shares.len() as u64);
            for (gauge, count) in [
                (Gauge::ShareLocks, locked_count),
                (Gauge::ShareRecordsArchiving, archiving_count),
            ] {
                metrics.set_gauge(gauge, if shares.is_empty() { 0 } else { count as u64 });
            }
        }
        self.is_ticking.set(false);
    }
}
