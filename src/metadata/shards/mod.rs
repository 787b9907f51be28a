//! Says which shard of each broker owns each of its replicas.
//!
//! The image has a table for each broker. The image derives the tables while it applies records, so every node knows
//! the shards of its peers, and only a snapshot stores them. All nodes must derive the same tables: **a change to the rules in this folder
//! needs a new cluster level**. Old metadata has no tables until its replay reaches level 9.
//!
//! | Event | Effect on the broker's table |
//! |---|---|
//! | The broker registers, which it does at each start | All its replicas are placed anew |
//! | The broker gets a new replica | The replica is placed, and no other one moves |
//! | A reassignment removes a replica | Its entry stays, so a partition has one shard for as long as the broker runs |
//! | The cluster reaches level 9 | The replicas stay where `placement::owner_of` has put them |
//!
//! Placing has two steps. `preference` picks one shard number for all replicas of a partition, because a leader shard then needs only one
//! connection to each follower. `evening` departs from that number where a broker's shards would be uneven.

mod evening;
mod preference;
mod report;
mod table;
mod tables;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;

use crate::image::MetadataImage;
use crate::registration::Registration;
use corelog_base::model::{NodeId, ShardId, TopicPartition, placement};

pub use report::ShardReport;
use table::ShardTable;
pub use table::ShardsRecord;
pub(super) use tables::ShardTables;

/// Finds the shards of one broker's replicas in constant time, without a lock.
#[derive(Clone, Debug)]
pub struct ShardOwners {
    shard_count: u16,
    table: Option<Arc<ShardTable>>,
}

impl ShardOwners {
    /// The owners on `node`, which runs `shard_count` shards.
    pub fn of(image: &MetadataImage, node: NodeId, shard_count: u16) -> Self {
        let table = image.shard_tables().get(node);
        let table = table.filter(|table| table.shard_count() == shard_count);
        let table = table.cloned();
        Self { shard_count, table }
    }

    /// The owners on a broker that the image does not list yet.
    pub fn computed(shard_count: u16) -> Self {
        let table = None;
        Self { shard_count, table }
    }

    pub fn shard_count(&self) -> u16 {
        self.shard_count
    }

    /// Also names a shard for a partition without a replica on the broker. That shard refuses its requests.
    #[inline]
    pub fn owner_of(&self, id: TopicPartition) -> ShardId {
        owner_in(self.table.as_deref(), id, self.shard_count)
    }
}

/// The shard of `broker` that owns its replica of the partition.
pub fn owner_on(image: &MetadataImage, broker: &Registration, id: TopicPartition) -> ShardId {
    let table = image.shard_tables().get(broker.node);
    owner_in(table.map(Arc::as_ref), id, broker.shard_count.max(1))
}

#[inline]
fn owner_in(table: Option<&ShardTable>, id: TopicPartition, shard_count: u16) -> ShardId {
    let listed = table.and_then(|table| table.get(id));
    listed.unwrap_or_else(|| placement::owner_of(id, shard_count))
}
