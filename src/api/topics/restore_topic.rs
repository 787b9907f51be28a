//! Handles the CreateTopics request that `corelog topic restore` sends to recreate a topic from tiered storage. The request's only topic
//! has the tagged field `RESTORED_MANIFESTS`, which names each partition's manifest (its list of segments in the remote store).

use std::sync::Arc;

use kafka_protocol::ResponseError;

use crate::admin_context::AdminContext;
use crate::error_code;
use crate::gate::{Operation, Resource};
use corelog_base::model::{PartitionIndex, TopicPartition};
use corelog_controller::{ControllerCommand, NewTopic, NewTopicLayout, RestoredTopic};
use corelog_io::executor::spawn_local;
use corelog_metadata::{ClusterId, RemotePointer, Topic};
use corelog_tiering::restore::RestoreRequest;
use corelog_tiering::{Location, Store};

/// The most manifests that are read from the remote store concurrently.
const READS_MAX: usize = 32;

/// A restored manifest's leader epochs must be below this, so that later leader elections cannot overflow the epoch.
const LEADER_EPOCH_MAX: i32 = i32::MAX / 2;

type Refusal = (ResponseError, String);

/// Creates `topic` from segments that are already in tiered storage. `field` is the value of the `RESTORED_MANIFESTS` tag, which names each
/// partition's manifest (list of remote segments). The client must already be authorized to create `topic`.
pub(super) async fn restore(
    context: &impl AdminContext,
    topic: NewTopic,
    field: &[u8],
    validate_only: bool,
) -> Result<Arc<Topic>, Refusal> {
    // Also require Alter on the cluster: the request chooses a topic id, and so gains access to remote records that no ACL of this cluster covers.
    let authorized = context.authorize(Operation::Alter, Resource::Cluster);
    authorized.map_err(|error| {
        (
            error,
            "a restore needs the operation Alter on the cluster".to_owned(),
        )
    })?;
    let NewTopicLayout::Counts {
        partition_count, ..
    } = topic.layout
    else {
        return Err(invalid("a restored topic cannot have a replica assignment"));
    };
    let request = RestoreRequest::decode(field, partition_count)
        .map_err(|_| invalid("the list of restored manifests is malformed"))?;
    let is_tiered = |(name, value): &(String, Option<String>)| {
        name == "remote.storage.enable" && value.as_deref() == Some("true")
    };
    let store = context
        .store()
        .filter(|_| topic.settings.iter().any(is_tiered));
    let store = store.ok_or_else(|| {
        invalid(
            "a restore needs remote.log.storage.system.enable=true and remote.storage.enable=true",
        )
    })?;
    let topic = Box::new(RestoredTopic {
        topic,
        id: request.topic,
        pointers: read_pointers(&store, context.image().cluster_id(), &request).await?,
    });
    let command = |reply| ControllerCommand::RestoreTopic {
        topic,
        validate_only,
        reply,
    };
    let result = context.controller().ask(command).await;
    let result = result.map_err(|gone| (error_code::CONTROLLER_GONE, gone.to_string()))?;
    result.map_err(|error| (error_code::of_create_topic(&error), error.to_string()))
}

/// Reads the manifests (lists of remote segments) that `request` names, and returns for each partition the reference to store in the cluster
/// metadata. Success also proves that `corelog topic restore` wrote the manifests to the same remote store that this broker uses.
async fn read_pointers(
    store: &Store,
    cluster: ClusterId,
    request: &RestoreRequest,
) -> Result<Vec<(PartitionIndex, RemotePointer)>, Refusal> {
    let mut pointers = Vec::with_capacity(request.manifests.len());
    for manifests in request.manifests.chunks(READS_MAX) {
        let reads = manifests.iter().map(|&(index, id)| {
            let partition = TopicPartition {
                topic: request.topic,
                partition: index,
            };
            let (store, location) = (store.clone(), Location { cluster, partition });
            (
                index,
                spawn_local(async move { store.read_manifest(location, id).await }),
            )
        });
        for (index, read) in reads.collect::<Vec<_>>() {
            let manifest = read
                .await
                .map_err(|error| (ResponseError::KafkaStorageError, error.to_string()))?;
            let pointer = manifest.pointer();
            if !(0..LEADER_EPOCH_MAX).contains(&pointer.manifest.epoch.max(pointer.last_epoch).0) {
                return Err(invalid("a restored manifest has an invalid leader epoch"));
            }
            pointers.push((index, pointer));
        }
    }
    Ok(pointers)
}

fn invalid(reason: &str) -> Refusal {
    (ResponseError::InvalidRequest, reason.to_owned())
}
