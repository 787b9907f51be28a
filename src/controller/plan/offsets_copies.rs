//! The topic of committed offsets gets more copies as the cluster gets more brokers.

use super::placement::Placement;
use super::planner::Basis;
use crate::metadata::MetadataRecord;
use crate::model::internal_topic::OFFSETS_TOPIC;

/// One more copy for each partition that lacks some and has all others in sync: so none falls below `min.insync.replicas` by growing.
pub fn add_offsets_copies(Basis { image, config, .. }: &Basis) -> Vec<MetadataRecord> {
    let serving_count = image.nodes().brokers().filter(|it| !it.is_fenced).count();
    let wanted_count = serving_count.min(config.replication.offsets_factor(serving_count) as usize);
    let partitions = image
        .topic(OFFSETS_TOPIC)
        .into_iter()
        .flat_map(|it| it.partitions_from(0));
    let short = partitions.filter(|(_, it)| {
        it.replicas.len() < wanted_count && it.leader.is_some() && it.isr.len() == it.replicas.len()
    });
    let mut placement = None;
    let grown = short.filter_map(|(id, before)| {
        let node = placement
            .get_or_insert_with(|| Placement::of(image))
            .add_follower(&before.replicas)?;
        Some(MetadataRecord::setting(
            id,
            &before.changed(|it| it.replicas.push(node)),
        ))
    });
    grown.flatten().collect()
}
