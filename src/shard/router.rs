//! Routes commands to the core that owns a partition, and routes the replies back, over the mesh (the bounded queues between shards). The
//! router knows partitions only by id.

use std::cell::RefCell;

use crate::call::{Call, CallSlot, CallTable, ReplyTo};
use crate::command::Message;
use crate::countdown::Countdown;
use crate::reply_group::{Complete, ReplySlot};
use corelog_base::model::{ShardId, TopicPartition};
use corelog_io::mesh::Outbox;
use corelog_metadata::shards::ShardOwners;

pub struct Router {
    me: ShardId,
    shard_count: u16,
    /// From the newest image. A partition that has a shard keeps it, so shards with older and newer images agree.
    pub(super) owners: RefCell<ShardOwners>,
    calls: CallTable,
    outbox: Outbox<Message>,
}

impl Router {
    pub fn new(me: ShardId, shard_count: u16, outbox: Outbox<Message>) -> Self {
        Self {
            me,
            shard_count,
            owners: RefCell::new(ShardOwners::computed(shard_count)),
            calls: CallTable::default(),
            outbox,
        }
    }

    pub fn me(&self) -> ShardId {
        self.me
    }

    pub fn shard_count(&self) -> u16 {
        self.shard_count
    }

    pub fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.shard_count).map(ShardId)
    }

    pub fn owner_of(&self, partition: TopicPartition) -> ShardId {
        self.owners.borrow().owner_of(partition)
    }

    /// Creates a reply address, and the future that waits for the reply.
    pub fn open_call<T>(&self) -> (ReplyTo<T>, Call<T>) {
        self.calls.open(self.me)
    }

    /// Queues a message for `target`. The messages of one event-loop iteration leave together, with one wake-up. Check `is_ready` first.
    pub fn send(&self, target: ShardId, message: Message) {
        assert_ne!(target, self.me, "a shard does not send to itself");
        self.outbox.push(target.index(), message);
    }

    /// The number of sent messages that other shards have not received yet.
    pub fn untaken_count(&self) -> usize {
        let others = self.shards().filter(|shard| *shard != self.me);
        others
            .map(|shard| self.outbox.untaken_count(shard.index()))
            .sum()
    }

    /// Whether the queues to all other shards have room, so that a request can be dispatched to any shard.
    pub fn is_ready(&self) -> bool {
        self.shard_with_full_queue().is_none()
    }

    /// Completes when the queues to all other shards have room at the same time. Connections are not read while any queue is full.
    pub async fn ready(&self) {
        while let Some(shard) = self.shard_with_full_queue() {
            self.outbox.ready(shard.index()).await;
        }
    }

    fn shard_with_full_queue(&self) -> Option<ShardId> {
        let mut others = self.shards().filter(|shard| *shard != self.me);
        others.find(|shard| self.outbox.is_full(shard.index()))
    }

    pub fn answer<T>(&self, reply: ReplyTo<T>, value: T) {
        match reply.fill(value) {
            Some((origin, slot)) if origin == self.me => self.wake(slot),
            Some((origin, slot)) => self.outbox.push_answer(origin.index(), Message::Wake(slot)),
            None => {}
        }
    }

    /// Stores the reply to one item of a command. After the last item, sends the command's reply.
    pub(super) fn fill<T>(&self, slot: ReplySlot<T>, value: T) {
        if let Some(Complete { reply, replies }) = slot.fill(value) {
            self.answer(reply, replies);
        }
    }

    /// Wakes the fetches that `countdown` holds. It holds no further ones.
    pub fn release_fetches(&self, countdown: &Countdown) {
        for reply in countdown.take_held() {
            self.answer(reply, ());
        }
    }

    pub fn wake(&self, slot: CallSlot) {
        self.calls.wake(slot);
    }
}
