//! Answers the producers and wakes the long polls that wait on a partition, when the partition makes progress or fails.

use std::cell::Cell;
use std::rc::Rc;

use crate::context::ShardContext;
use crate::data_waiter::DataWaiter;
use crate::hosted::partition::{HostedPartition, HostedProgress};
use crate::hosted::stored_batch::StoredBatch;
use crate::hosted::token::AppendToken;
use crate::partition_error::PartitionError;
use corelog_io::planted::Planted;
use corelog_partition::leader::Acks;
use corelog_partition::replica;

/// The read path's part in a commit.
pub trait DeliversRecords {
    /// Gives the new records to the watches among `waiters`. Leaves only the long polls to wake.
    fn deliver(&self, partition: &HostedPartition, waiters: &mut Vec<DataWaiter>);
}

pub struct Replies {
    context: Rc<ShardContext>,
    deliveries: Rc<dyn DeliversRecords>,
    /// Empty. Keeps the memory of the previous `advance`.
    spare: Cell<HostedProgress>,
}

impl Replies {
    pub fn new(context: &Rc<ShardContext>, deliveries: Rc<dyn DeliversRecords>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            deliveries,
            spare: Cell::default(),
        })
    }

    /// Advances the durable end and the high watermark, and answers the requests that waited for them. Returns whether `flush.messages`
    /// requires an fdatasync before more can be acknowledged.
    pub fn advance(&self, partition: &HostedPartition) -> bool {
        let mut progress = self.spare.take();
        replica::advance(&mut partition.replica_mut(), &mut progress);
        partition.changes().notify();
        let mut countdown = None;
        if !progress.waiters.is_empty() {
            // Deliver first, so that a fetch that follows an ack finds the acknowledged records.
            self.deliveries.deliver(partition, &mut progress.waiters);
            countdown = progress.acks.first().and_then(AppendToken::countdown);
        }
        for token in progress.acks.drain(..) {
            self.acknowledge(partition, token);
        }
        for waiter in progress.waiters.drain(..) {
            if !(countdown.as_ref()).is_some_and(|countdown| waiter.is_held_by(countdown)) {
                self.wake(&waiter);
            }
        }
        partition.streams().notify();
        let needs_sync = progress.needs_sync;
        self.spare.set(progress);
        needs_sync
    }

    /// Acknowledges a batch to its producer. If the broker's lease has expired since the append, or
    /// an only replica has begun to move, an acks=1 batch instead waits for the whole ISR.
    pub fn acknowledge(&self, partition: &HostedPartition, token: AppendToken) {
        if partition.may_be_replaced_uncleanly(&self.context) {
            return self.refuse(token, PartitionError::NotLeader);
        }
        if token.acks() == Acks::All
            || partition.has_lease(&self.context) && partition.replication().allows_leader_acks()
            || Planted::LoneAckWithoutLease.is_here()
        {
            return token.answer(&self.context);
        }
        let (ack_at, token) = (token.ack_at(), token.with_acks(Acks::All));
        let mut replica = partition.replica_mut();
        if let Some(token) = replica.wait_for_ack(Acks::All, ack_at, token) {
            token.answer(&self.context);
        }
    }

    /// Serves the `waiters` that a higher high watermark has returned outside `advance`.
    pub fn on_visible(&self, partition: &HostedPartition, mut waiters: Vec<DataWaiter>) {
        self.deliveries.deliver(partition, &mut waiters);
        waiters.iter().for_each(|waiter| self.wake(waiter));
    }

    /// Wakes a long poll, so that it reads its partitions again.
    pub fn wake(&self, waiter: &DataWaiter) {
        if let Some(reply) = waiter.take_reply() {
            self.context.router().answer(reply, ());
        }
    }

    pub fn refuse(&self, token: AppendToken, why: PartitionError) {
        token.refuse(why, &self.context);
    }

    /// Rejects the partition's queued batches that are not appended yet, because they wait for validation or until the log can accept them.
    /// Retries of stored batches are not rejected.
    pub fn refuse_parked(&self, partition: &HostedPartition, why: &PartitionError) {
        if partition.parked().drop_replicated() {
            let is_full = matches!(why, PartitionError::NoRoom(_) | PartitionError::DiskFull(_));
            partition
                .health()
                .on_replication_failure(is_full, self.context.clock().monotonic());
            partition.streams().notify();
            self.context.reviews().enqueue(partition.id());
        }
        for (records, token) in partition.parked().take_all() {
            self.refuse_unless_stored(partition, &records, token, why.clone());
        }
    }

    /// Like `refuse`, but the retry of a stored batch gets the answer of its original.
    pub(crate) fn refuse_unless_stored(
        &self,
        partition: &HostedPartition,
        records: &[u8],
        token: AppendToken,
        why: PartitionError,
    ) {
        if let Some(token) = self.answer_if_stored(partition, records, token, &why) {
            self.refuse(token, why);
        }
    }

    /// Answers the retry of a stored batch, although a new batch would be refused with `why`. Returns the token if `why` applies.
    pub(crate) fn answer_if_stored(
        &self,
        partition: &HostedPartition,
        records: &[u8],
        token: AppendToken,
        why: &PartitionError,
    ) -> Option<AppendToken> {
        if token.is_of_broker() || token.is_copy() {
            return Some(token);
        }
        let Some(stored) = StoredBatch::find(partition, records, &self.context) else {
            return Some(token);
        };
        if stored.ack_at > partition.replica().high_watermark() {
            match why {
                // This leader may never commit the original. The producer retries at the next leader, which recognizes the batch too.
                PartitionError::NotLeader | PartitionError::Stopping => return Some(token),
                PartitionError::NotEnoughReplicas { .. } => {
                    self.refuse(token, PartitionError::NotEnoughReplicasAfterAppend);
                    return None;
                }
                _ => {}
            }
        }
        let now = self.context.clock().monotonic();
        let token = token
            .with_acks(Acks::All)
            .appended(stored.answer, stored.ack_at, now);
        let ready = partition
            .replica_mut()
            .wait_for_ack(Acks::All, stored.ack_at, token);
        if let Some(token) = ready {
            self.acknowledge(partition, token);
        }
        None
    }

    /// Drops the queued batches and the pending acks whose client connections have closed.
    pub fn drop_abandoned(&self, partition: &HostedPartition) {
        let mut tokens = partition.parked().take_abandoned();
        if let Ok(mut leader) = partition.leader_mut() {
            for acks in [Acks::Leader, Acks::All] {
                tokens.extend(leader.take_acks(acks, AppendToken::is_abandoned));
            }
        }
        for token in tokens {
            self.refuse(token, PartitionError::TimedOut);
        }
    }

    /// Fails the pending acks in `waiting` with `why`, and wakes its waiting fetches (long polls).
    pub fn dismiss(
        &self,
        partition: &HostedPartition,
        waiting: HostedProgress,
        why: &PartitionError,
    ) {
        for token in waiting.acks {
            self.refuse(token, why.clone());
        }
        waiting.waiters.iter().for_each(|it| self.wake(it));
        partition.changes().notify();
    }

    /// Fails all pending acks and wakes all long polls, because nothing more will be committed. The partition keeps its role and stays readable.
    pub fn give_up(&self, partition: &HostedPartition, why: &PartitionError) {
        let waiting = partition.replica_mut().give_up();
        self.dismiss(partition, waiting, why);
        self.refuse_parked(partition, why);
    }
}
