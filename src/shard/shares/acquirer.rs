//! Reads a share partition's next records, and locks those that one fetch gets.

use std::rc::Rc;

use super::read_buffer::ReadBuffer;
use super::share_partition::SharePartition;
use crate::command::{ReadBounds, ReadReply, ReadRequest};
use crate::context::ShardContext;
use crate::partition_error::PartitionError;
use crate::read::reader::Reader;
use crate::read_item::ReadItem;
use crate::share_command::{Delivery, FetchBudget, Holder, ShareError};
use corelog_base::config::share_settings::ShareRules;
use corelog_base::model::Offset;
use corelog_base::model::share_state::SHARE_WINDOW_OFFSETS_MAX;
use corelog_partition::share_window::{Demand, Lock, ShareWindow};

/// A log read is sized for the number of records that the fetch wants, within these bounds.
pub const READ_BYTES_MIN: usize = 32 * 1024;
const READ_BYTES_MAX: usize = 1024 * 1024;
const READ_PIECES_MAX: usize = 1024;

/// The most log reads for one partition of one fetch. After that, the fetch returns the records that it has acquired so far.
const READ_COUNT_MAX: usize = 8;

/// Acquires the records of one partition for one ShareFetch request.
pub struct Acquirer<'a> {
    context: &'a ShardContext,
    reader: &'a Rc<Reader>,
    share: &'a SharePartition,
    rules: ShareRules,
    /// One session's fair share of the record locks. It lets all sessions work at once, and leaves the in-flight window room to advance.
    fair_count: usize,
    count_before: usize,
    /// The end of the last batch that this fetch has acquired. Lower offsets would be out of order in the response.
    floor: Offset,
    delivery: Delivery,
}

/// Why the acquirer has stopped taking batches from the buffer.
enum Stop {
    Done,
    NeedsRead(Offset),
}

impl<'a> Acquirer<'a> {
    pub fn new(
        context: &'a ShardContext,
        reader: &'a Rc<Reader>,
        share: &'a SharePartition,
        rules: ShareRules,
        budget: FetchBudget,
    ) -> Self {
        let session_count = share.session_count().max(1);
        Self {
            context,
            reader,
            share,
            rules,
            fair_count: (rules.lock_count_max / (session_count + session_count / 2)).max(1),
            count_before: budget.demand.count,
            floor: Offset::ZERO,
            delivery: Delivery {
                pieces: Vec::new(),
                acquired: Vec::new(),
                budget,
            },
        }
    }

    /// Reads and locks records, possibly none. The lock duration starts only after the read, which may take long.
    pub async fn run(mut self, holder: &Holder) -> Result<Delivery, ShareError> {
        let _lock = self.share.fetches().take().await;
        let result = self.read_and_acquire(holder).await;
        (self.share).with_window(|window| window.on_fetched(&self.delivery.acquired));
        match result {
            Err(ShareError::Partition(
                PartitionError::OffsetNotAvailable | PartitionError::OffsetOutOfRange { .. },
            ))
            | Ok(()) => Ok(self.delivery),
            Err(_) if !self.delivery.acquired.is_empty() => Ok(self.delivery),
            Err(why) => Err(why),
        }
    }

    async fn read_and_acquire(&mut self, holder: &Holder) -> Result<(), ShareError> {
        // Make sure that this broker still leads: a newer leader may have accepted acknowledgements that this state lacks.
        self.share.partition().check_knows_end(self.context).await?;
        for read_count in 0.. {
            self.share.check_usable()?;
            if self.share.is_paused() {
                break;
            }
            let lock = Lock {
                holder: holder.id,
                until: self.context.clock().monotonic() + self.rules.lock_duration,
            };
            let share = self.share;
            let stop = share.with_window(|window| {
                self.take_buffered(window, &mut share.buffer().borrow_mut(), lock)
            });
            match stop {
                Some(Stop::NeedsRead(offset))
                    if read_count < READ_COUNT_MAX && self.read(offset).await? => {}
                _ => break,
            }
        }
        Ok(())
    }

    fn own_count(&self) -> usize {
        self.delivery.budget.demand.count - self.count_before
    }

    fn take_buffered(
        &mut self,
        window: &mut ShareWindow,
        buffer: &mut ReadBuffer,
        lock: Lock,
    ) -> Stop {
        let (rules, visible_end) = (
            self.rules,
            self.share
                .partition()
                .replica()
                .visible_end(self.rules.isolation)
                .offset,
        );
        while !self.delivery.budget.is_used_up()
            && self.own_count() < self.fair_count
            && let Some(offset) = window
                .next_offset(rules.lock_count_max)
                .filter(|next| (self.floor..visible_end).contains(next))
        {
            let Some(span) = buffer.seek(offset, rules.isolation) else {
                return Stop::NeedsRead(offset);
            };
            let offsets = offset..span.offsets.end;
            let Some(batch) = &span.batch else {
                window.skip(offsets, rules.lock_count_max);
                continue;
            };
            let (own_count, offset_count) = (self.own_count(), offsets.end.since(offset) as usize);
            let Delivery {
                pieces,
                acquired,
                budget,
            } = &mut self.delivery;
            let count = budget.demand.count;
            if count > 0 && batch.len() > budget.left_bytes
                || own_count > 0 && own_count + offset_count > self.fair_count
            {
                break;
            }
            // A batch is kept whole, unless the client has set a strict limit or the batch would leave other sessions without work.
            let is_strict = budget.demand.count_max <= budget.wanted_count;
            let is_divided = offset_count > 2 * self.fair_count && self.share.session_count() > 1;
            let count_max = if is_divided {
                budget.demand.count_max.min(count + self.fair_count)
            } else {
                budget.demand.count_max
            };
            let slot_count_max = if is_strict || is_divided {
                rules.lock_count_max
            } else {
                SHARE_WINDOW_OFFSETS_MAX
            };
            let mut demand = Demand { count, count_max };
            let is_range_full = acquired.last().is_some_and(|last| {
                last.offsets.end.since(last.offsets.start) as usize >= budget.range_count
            });
            let mut separate = Vec::new();
            window.acquire(
                offsets.clone(),
                lock,
                (slot_count_max, rules.delivery_count_max),
                &mut demand,
                if is_range_full {
                    &mut separate
                } else {
                    acquired
                },
            );
            acquired.append(&mut separate);
            budget.demand.count = demand.count;
            if demand.count_max < count_max {
                budget.demand.count_max = demand.count_max;
            }
            if demand.count == count {
                break;
            }
            budget.left_bytes = budget.left_bytes.saturating_sub(batch.len());
            pieces.extend(batch.clone().into_pieces());
            self.floor = offsets.end;
        }
        Stop::Done
    }

    /// Returns whether the read has found a batch.
    async fn read(&self, offset: Offset) -> Result<bool, ShareError> {
        let budget = self.delivery.budget;
        let count =
            (budget.wanted_count - budget.demand.count).min(self.fair_count - self.own_count());
        let estimate_bytes = self.share.buffer().borrow().bytes_for(count);
        let max_bytes =
            (estimate_bytes.min(budget.left_bytes) + READ_BYTES_MIN).min(READ_BYTES_MAX);
        // If this read does not continue the previous one, free what was prefetched from the remote store for that position. Otherwise each
        // redelivery would leave a download behind, and these would use up the shard's download budget.
        let read_end = self.share.buffer().borrow().read_end();
        if let Some(left) = read_end.filter(|end| *end != offset) {
            let item = self.share.read_item(left, &self.rules, max_bytes);
            self.reader.abandon(&self.share.partition(), &item);
        }
        let item = self.share.read_item(offset, &self.rules, max_bytes);
        let done = read_item(self.context, self.reader, item).await?;
        let has_batches = done.records_bytes > 0;
        self.share
            .buffer()
            .borrow_mut()
            .fill(offset, self.rules.isolation, done);
        Ok(has_batches)
    }
}

pub async fn read_item(context: &ShardContext, reader: &Rc<Reader>, item: ReadItem) -> ReadReply {
    let request = ReadRequest {
        items: vec![item],
        bounds: ReadBounds::Whole {
            max_bytes: item.max_bytes,
        },
        min_bytes: 0,
        max_pieces: READ_PIECES_MAX,
        sent_at: context.clock().monotonic(),
    };
    let (reply, call) = context.router().open_call();
    reader.read(request, reply);
    call.await.remove(0)
}
