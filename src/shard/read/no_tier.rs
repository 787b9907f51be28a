//! Recognizes a fetch offset that neither the local log nor the remote store has.

use crate::context::ShardContext;
use crate::hosted::partition::HostedReplica;
use crate::hosted::remote_log::remote_log;
use crate::read_item::ReadItem;

/// Whether the fetch offset is below the local log start offset and the remote store lacks it too. That lasts until a replica that has the
/// offset becomes leader, or the log start offset has passed it.
pub fn is_in_no_tier(replica: &HostedReplica, item: &ReadItem, context: &ShardContext) -> bool {
    item.offset < replica.log().local_start()
        && remote_log(&context.newest_image(), item.partition)
            .is_none_or(|pointer| !(pointer.start..pointer.end).contains(&item.offset))
}
