//! The queues through which other threads send commands to the shards.

use corelog_io::mesh::ForeignSender;
use corelog_shard::command::Message;

/// The command queues of all shards, in shard order. Clones send to the same shards.
#[derive(Clone)]
pub struct ShardQueues(Vec<ForeignSender<Message>>);

impl ShardQueues {
    pub fn new(queues: Vec<ForeignSender<Message>>) -> Self {
        Self(queues)
    }

    pub fn iter(&self) -> impl Iterator<Item = &ForeignSender<Message>> {
        self.0.iter()
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }
}
