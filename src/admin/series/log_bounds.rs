//! Finds the offsets that lag is measured against: from the shards for partitions led here, and with
//! ListOffsets for the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use rustc_hash::FxHashMap;
use tokio::time::Instant;

use super::leaders::Leaders;
use corelog_base::metrics::ShardSample;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_client::lag::Bounds;
use corelog_client::offsets::OffsetAt;
use corelog_metadata::MetadataImage;

pub(super) type LogBounds = FxHashMap<TopicPartition, Bounds>;

pub(super) fn local(samples: &[Arc<ShardSample>]) -> LogBounds {
    let replicas = samples.iter().flat_map(|sample| &sample.replicas);
    let led = replicas.filter_map(|replica| {
        let (start, end) = (replica.leader?.log_start, replica.leader?.high_watermark?);
        Some((replica.partition, Bounds { start, end }))
    });
    led.collect()
}

/// Returns the bounds that the leaders report before the deadline. It never connects to `me`.
pub(super) async fn remote(
    leaders: &mut Leaders,
    image: &MetadataImage,
    me: NodeId,
    wanted: Vec<TopicPartition>,
    deadline: Instant,
) -> LogBounds {
    let is_remote = |id: &_| (image.partition(*id)).is_some_and(|state| state.leader != Some(me));
    let items = wanted.into_iter().filter(is_remote).map(|id| (id, id));
    let items = items.collect();
    let answers = leaders.ask(image, items, deadline, |cluster, leader, items| {
        let names: Vec<_> = items.iter().map(|(name, _)| name).collect();
        let mut list = |at| (cluster.offsets_on(leader, &names, at)).map(BTreeMap::from_iter);
        let (starts, ends) = (list(OffsetAt::Earliest)?, list(OffsetAt::Latest)?);
        let found = items.iter().filter_map(|(name, id)| {
            let (start, end) = (*starts.get(name)?, *ends.get(name)?);
            Some((*id, Bounds { start, end }))
        });
        Ok(found.collect::<Vec<_>>())
    });
    answers.await.into_iter().flatten().collect()
}
