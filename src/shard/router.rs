//! Routes commands to the core that owns a partition, and routes the replies back. The router knows partitions only by id.

use crate::call::{Call, CallSlot, CallTable, ReplyTo};
use crate::command::Message;
use crate::placement;
use crate::reply_group::{Complete, ReplySlot};
use corelog_base::model::{ShardId, TopicPartition};
use corelog_io::mesh::Outbox;

pub struct Router {
    me: ShardId,
    shard_count: u16,
    calls: CallTable,
    outbox: Outbox<Message>,
}

impl Router {
    pub fn new(me: ShardId, shard_count: u16, outbox: Outbox<Message>) -> Self {
        Self {
            me,
            shard_count,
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
        placement::owner_of(partition, self.shard_count)
    }

    /// A place for an answer, and the call that waits for it.
    pub fn open_call<T>(&self) -> (ReplyTo<T>, Call<T>) {
        self.calls.open(self.me)
    }

    /// Lays new work out for `target`; it leaves at the end of this turn, with one wake-up for all of them. Only where `is_ready`.
    pub fn send(&self, target: ShardId, message: Message) {
        assert_ne!(target, self.me, "a shard does not send to itself");
        self.outbox.push(target.index(), message);
    }

    /// Messages on their way to other cores.
    pub fn untaken_count(&self) -> usize {
        let others = self.shards().filter(|shard| *shard != self.me);
        others
            .map(|shard| self.outbox.untaken_count(shard.index()))
            .sum()
    }

    /// Whether every lane has room, so that a request may be dispatched whoever it is for.
    pub fn is_ready(&self) -> bool {
        self.full_lane().is_none()
    }

    /// Completes when every lane has room at the same time: connections are not read while one is full.
    pub async fn ready(&self) {
        while let Some(shard) = self.full_lane() {
            self.outbox.ready(shard.index()).await;
        }
    }

    fn full_lane(&self) -> Option<ShardId> {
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

    /// Answers one item of a command, and with the last one the command.
    pub(super) fn fill<T>(&self, slot: ReplySlot<T>, value: T) {
        if let Some(Complete { reply, replies }) = slot.fill(value) {
            self.answer(reply, replies);
        }
    }

    pub fn wake(&self, slot: CallSlot) {
        self.calls.wake(slot);
    }
}
