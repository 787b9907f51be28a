//! The queues through which other threads send commands to the shards.

use corelog_io::mesh::ForeignSender;
use corelog_shard::command::Message;

/// The lanes from outside into all shards, in their order. A clone leads to the same shards.
#[derive(Clone)]
pub struct ShardLanes(Vec<ForeignSender<Message>>);

impl ShardLanes {
    pub fn new(lanes: Vec<ForeignSender<Message>>) -> Self {
        Self(lanes)
    }

    pub fn iter(&self) -> impl Iterator<Item = &ForeignSender<Message>> {
        self.0.iter()
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }
}
