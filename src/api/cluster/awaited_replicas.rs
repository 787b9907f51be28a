//! Corelog's tagged field in Metadata responses. A leader that may lack committed records keeps its partition read-only until a second replica
//! reports its log end offset. The field lists the replicas that could do so. See [`AWAITED_REPLICAS`].

use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

use corelog_base::model::PartitionIndex;
use corelog_base::protocol::own_tags::AWAITED_REPLICAS;
use corelog_metadata::MetadataImage;

pub(super) fn add_if_asked(
    request: &MetadataRequest,
    image: &MetadataImage,
    topics: &mut [MetadataResponseTopic],
) {
    if !request
        .unknown_tagged_fields
        .contains_key(&AWAITED_REPLICAS)
    {
        return;
    }
    for answer in topics {
        let Some(topic) = answer.name.as_ref().and_then(|name| image.topic(name)) else {
            continue;
        };
        for partition in &mut answer.partitions {
            let state = topic.partition(PartitionIndex(partition.partition_index));
            if let Some(state) = state.filter(|state| state.has_unverified_leader()) {
                let awaited = state.awaited_replicas().into_iter();
                let value: Vec<u8> = awaited.flat_map(|node| node.0.to_be_bytes()).collect();
                let tags = &mut partition.unknown_tagged_fields;
                tags.insert(AWAITED_REPLICAS, value.into());
            }
        }
    }
}
