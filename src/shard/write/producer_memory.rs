//! Limits the producer state and the aborted-transaction indexes of all partitions of a shard together.
//!
//! ```text
//! idempotent producers      the shard forgets idle ones, least recent first, in whichever partition; if that is not
//!                           enough, a partition with more than an equal share of the limit refuses new producers
//! transactional producers   the shard forgets those whose last transaction ended `transaction.max.timeout.ms` ago; if that is not
//!                           enough, a partition with more than an equal share of the limit refuses producers that it does not know
//! aborted transactions      a partition with more than an equal share of the limit refuses new transactions
//! ```
//!
//! Each limit is the shard's share, or more while other shards leave theirs unused (`Usage::limit_bytes`).
//!
//! A transactional producer is not forgotten earlier, because its epochs fence the batches and markers that may still be in flight.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::memory_share::{PRODUCER_BYTES, TRANSACTIONAL_PRODUCER_BYTES};
use crate::shared_budgets::Usage;
use corelog_base::config::BrokerConfig;
use corelog_base::model::{ProducerId, TimestampMs};
use corelog_io::clock::Monotonic;
use corelog_storage::producers::expiry::Expiry;
use corelog_storage::producers::producer_state::{ProducerState, RetryWindow};

/// The partitions' producer state is recounted once it has grown by the smallest of the three memory limits divided by this number.
const GROWTH_PART: usize = 8;

/// While transactions are refused, the partitions' memory is recounted this often, because retention and compaction shrink their indexes.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(1);

/// Above this multiple of the limit, which takes a catch-up through old logs, timestamps alone decide
/// which idempotent producers are idle.
const OVERRUN_FACTOR: usize = 2;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub struct ProducerMemory {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    producer_count_max: usize,
    transactional_count_max: usize,
    aborted_bytes_max: usize,
    idempotent_usage: Usage,
    transactional_usage: Usage,
    aborted_usage: Usage,
    grown_bytes: Cell<usize>,
    /// When the partitions' memory was last recounted. `None` until the first count, which covers what recovery has loaded.
    counted_at: Cell<Option<Monotonic>>,
    /// One partition's equal share of the limit for aborted-transaction indexes. It is set only while the shard is over that limit.
    aborted_share_bytes: Cell<Option<usize>>,
    /// One partition's equal share of the limit for transactional producers. It is set only while the shard is over that limit.
    transactional_share_count: Cell<Option<usize>>,
    /// The same for idempotent producers.
    idempotent_share_count: Cell<Option<usize>>,
    warned_at: Cell<Option<Monotonic>>,
}

/// The memory of one partition's producer state and aborted-transaction index.
pub fn memory_bytes(state: &ProducerState) -> usize {
    let transactions = state.transactions();
    state.len() * PRODUCER_BYTES
        + transactions.producer_count() * TRANSACTIONAL_PRODUCER_BYTES
        + transactions.aborted().memory_bytes()
}

/// The expiry rule for forgetting a transactional producer to free memory: `transaction.max.timeout.ms` after its last marker. `now_ns`, the
/// monotonic clock, is not needed, because a marker's timestamp comes from a broker and not from a client.
pub fn fencing_expiry(config: &BrokerConfig, now: TimestampMs) -> Expiry {
    Expiry {
        now,
        now_ns: 0,
        after_ms: config.transactions.timeout_ms_max.unsigned_abs().into(),
    }
}

impl ProducerMemory {
    pub fn new(context: &Rc<ShardContext>, table: &Rc<PartitionTable>) -> Self {
        let limits = context.cache_loans();
        Self {
            context: context.clone(),
            table: table.clone(),
            producer_count_max: limits.producer_count,
            transactional_count_max: limits.transactional_count,
            aborted_bytes_max: limits.aborted_bytes,
            idempotent_usage: context.budgets().idempotent_producers.usage(),
            transactional_usage: context.budgets().transactional_producers.usage(),
            aborted_usage: context.budgets().aborted_indexes.usage(),
            grown_bytes: Cell::new(0),
            counted_at: Cell::new(None),
            aborted_share_bytes: Cell::new(None),
            transactional_share_count: Cell::new(None),
            idempotent_share_count: Cell::new(None),
            warned_at: Cell::new(None),
        }
    }

    pub fn on_grown(&self, bytes: usize) {
        self.grown_bytes.update(|before| before + bytes);
    }

    /// Applies the memory limits if the producer state has grown enough. Call this before appends, with no replica borrowed.
    pub fn enforce(&self) {
        let smaller_bytes = (self.producer_count_max * PRODUCER_BYTES)
            .min(self.transactional_count_max * TRANSACTIONAL_PRODUCER_BYTES)
            .min(self.aborted_bytes_max);
        if self.grown_bytes.get() > smaller_bytes / GROWTH_PART || self.counted_at.get().is_none() {
            self.recount();
        }
    }

    /// Counts again if the shard has borrowed memory, which a shard without appends would otherwise keep. Call this periodically.
    pub fn return_loans(&self) {
        if self.idempotent_usage.bytes() > self.producer_count_max * PRODUCER_BYTES
            || self.transactional_usage.bytes()
                > self.transactional_count_max * TRANSACTIONAL_PRODUCER_BYTES
            || self.aborted_usage.bytes() > self.aborted_bytes_max
        {
            self.recount();
        }
    }

    pub fn takes_transaction(&self, partition: &HostedPartition, producer: ProducerId) -> bool {
        let is_over = || {
            let share_bytes = self.aborted_share_bytes.get();
            share_bytes.is_some_and(|share_bytes| aborted_bytes(partition) > share_bytes)
        };
        !self.stays_over(is_over) && self.takes_producer(partition, producer)
    }

    /// Whether the partition has memory for this transactional producer. Always true for a producer that it knows, such as one with an open
    /// transaction.
    pub fn takes_producer(&self, partition: &HostedPartition, producer: ProducerId) -> bool {
        !self.stays_over(|| {
            self.transactional_share_count
                .get()
                .is_some_and(|share_count| {
                    let replica = partition.replica();
                    let state = replica.producers().transactions();
                    state.producer_count() > share_count && state.producer(producer).is_none()
                })
        })
    }

    /// Forgets idle producers if necessary. Returns whether the partition has memory for another
    /// idempotent producer. No replica may be borrowed.
    pub fn make_room_for_idempotent(&self, partition: &HostedPartition) -> bool {
        let is_over = || {
            let share_count = self.idempotent_share_count.get();
            share_count.is_some_and(|count| partition.replica().producers().len() > count)
        };
        let has_room =
            !self.stays_over(is_over) && partition.producers_mut().make_room(self.retry_window());
        if !has_room && self.may_warn() {
            tracing::warn!(
                topic = %partition.topic(),
                partition = %partition.id().partition,
                producers = partition.replica().producers().len(),
                "the memory for idempotent producers is full: new ones wait until others have been idle for 10 minutes; reuse producers, or give the broker more memory"
            );
        }
        has_room
    }

    fn retry_window(&self) -> RetryWindow {
        let now_ns = self.context.clock().monotonic().as_ns();
        RetryWindow::at(self.context.judging_time(), now_ns)
    }

    fn stays_over(&self, is_over: impl Fn() -> bool) -> bool {
        if is_over() && self.has_passed(&self.counted_at, RECOUNT_INTERVAL) {
            self.recount();
        }
        is_over()
    }

    fn recount(&self) {
        self.grown_bytes.set(0);
        self.counted_at.set(Some(self.context.clock().monotonic()));
        let partitions = self.table.all();
        self.limit_aborted(&partitions);
        self.limit_transactional(&partitions);
        self.limit_idempotent(&partitions);
    }

    fn limit_transactional(&self, partitions: &[Rc<HostedPartition>]) {
        let share_bytes = self.transactional_count_max * TRANSACTIONAL_PRODUCER_BYTES;
        let limit_count =
            self.transactional_usage.limit_bytes(share_bytes) / TRANSACTIONAL_PRODUCER_BYTES;
        let count_of = |hosted: &Rc<HostedPartition>| {
            hosted.replica().producers().transactions().producer_count()
        };
        let total_count = || partitions.iter().map(count_of).sum::<usize>();
        if total_count() > limit_count {
            let expiry = fencing_expiry(&self.context.config(), self.context.judging_time());
            for partition in partitions {
                partition.producers_mut().transactions_mut().expire(expiry);
            }
        }
        let count = total_count();
        self.transactional_usage
            .set(count * TRANSACTIONAL_PRODUCER_BYTES);
        let share_count = (count > limit_count).then(|| limit_count / partitions.len());
        self.transactional_share_count.set(share_count);
        if share_count.is_some() && self.may_warn() {
            tracing::warn!(
                limit_count,
                "the memory for transactional producers is full: the partitions with the most of them refuse new ones; reuse transactional ids, lower transaction.max.timeout.ms or give the broker more memory"
            );
        }
    }

    fn limit_aborted(&self, partitions: &[Rc<HostedPartition>]) {
        let index_bytes: usize = partitions.iter().map(|hosted| aborted_bytes(hosted)).sum();
        self.aborted_usage.set(index_bytes);
        let limit_bytes = self.aborted_usage.limit_bytes(self.aborted_bytes_max);
        let is_over = index_bytes > limit_bytes;
        self.aborted_share_bytes
            .set(is_over.then(|| limit_bytes / partitions.len()));
        if is_over && self.may_warn() {
            tracing::warn!(
                index_bytes,
                limit_bytes,
                "the memory for aborted transactions is full: the partitions with the most of them refuse new transactions; give the broker more memory, or lower local.retention.ms of a tiered topic; a lower retention.ms also helps, but deletes records"
            );
        }
    }

    fn limit_idempotent(&self, partitions: &[Rc<HostedPartition>]) {
        let count_of = |hosted: &Rc<HostedPartition>| hosted.replica().producers().len();
        let total_count = || partitions.iter().map(count_of).sum::<usize>();
        let share_bytes = self.producer_count_max * PRODUCER_BYTES;
        let limit_count = self.idempotent_usage.limit_bytes(share_bytes) / PRODUCER_BYTES;
        let count_before = total_count();
        if count_before > limit_count {
            let mut window = self.retry_window();
            if count_before > OVERRUN_FACTOR * limit_count {
                window = window.trusting_timestamps();
            }
            forget_idle(partitions, count_before - limit_count / 4 * 3, window);
        }
        let count = total_count();
        self.idempotent_usage.set(count * PRODUCER_BYTES);
        let share_count = (count > limit_count).then(|| limit_count / partitions.len());
        self.idempotent_share_count.set(share_count);
    }

    fn has_passed(&self, since: &Cell<Option<Monotonic>>, interval: Duration) -> bool {
        let now = self.context.clock().monotonic();
        since.get().is_none_or(|at| now.since(at) >= interval)
    }

    fn may_warn(&self) -> bool {
        let is_due = self.has_passed(&self.warned_at, WARNING_INTERVAL);
        if is_due {
            self.warned_at.set(Some(self.context.clock().monotonic()));
        }
        is_due
    }
}

/// Forgets up to `count` idle producers, the least recent first.
fn forget_idle(partitions: &[Rc<HostedPartition>], count: usize, window: RetryWindow) {
    let mut writes = Vec::new();
    for partition in partitions {
        writes.extend(partition.replica().producers().idle_writes(window));
    }
    let Some(last) = count.min(writes.len()).checked_sub(1) else {
        return;
    };
    let (_, &mut newest, _) = writes.select_nth_unstable(last);
    for partition in partitions {
        partition.producers_mut().forget_idle_up_to(newest, window);
    }
}

fn aborted_bytes(partition: &HostedPartition) -> usize {
    let replica = partition.replica();
    replica.producers().transactions().aborted().memory_bytes()
}
