//! Applies a topic's config to a replica and its log.

use crate::context::ShardContext;
use crate::hosted::partition::HostedReplica;
use corelog_base::config::TopicConfig;
use corelog_base::model::internal_topic::TRANSACTION_STATE_TOPIC;
use corelog_base::model::mirror::{MIRROR_CONFIG, MirrorState};
use corelog_base::model::{LogMark, TopicName};
use corelog_metadata::Topic;
use corelog_partition::replica::Replica;
use corelog_storage::index::offset_index::OFFSET_INDEX_ENTRY_BYTES;
use corelog_storage::log::{Log, LogSettings};
use corelog_storage::loss_marks::LossMark;
use corelog_storage::producers::producer_state::ProducerState;
use corelog_storage::segment::active_segment::RollRules;
use corelog_writer::PartitionSetup;

pub(super) fn new_replica(
    log: Log,
    producers: ProducerState,
    high_watermark: LogMark,
    loss_marks: Vec<LossMark>,
    setup: &PartitionSetup,
    context: &ShardContext,
) -> HostedReplica {
    let flush_count = flush_message_count(context, &setup.topic, &setup.config);
    let mut replica = Replica::new(log, producers, high_watermark, flush_count);
    replica.set_loss_marks(loss_marks);
    replica
}

/// The topic's effective `flush.messages`. If transactions are synced, each step of a transaction is synced before the next one begins, so
/// that a power loss leaves no step without the earlier ones. The steps in `__transaction_state` are not transactional batches, so that
/// topic must sync every record.
pub(super) fn flush_message_count(
    context: &ShardContext,
    topic: &TopicName,
    config: &TopicConfig,
) -> u64 {
    if topic.as_str() == TRANSACTION_STATE_TOPIC && context.config().syncs_transactions() {
        1
    } else {
        config.flush_message_count
    }
}

pub(super) fn log_settings(config: &TopicConfig) -> LogSettings {
    LogSettings {
        roll: RollRules {
            segment_bytes: config.segment_bytes,
            segment_ms: config.roll_ms(),
            jitter_ms: config.segment_jitter_ms,
            index_entries_max: config.segment_index_bytes as usize / OFFSET_INDEX_ENTRY_BYTES,
        },
        index_interval_bytes: config.index_interval_bytes,
    }
}

/// Whether a mirror still copies into the topic, and so can supply lost records again.
pub(super) fn is_copying_mirror(topic: &Topic) -> bool {
    let mirror = topic.overrides.get(MIRROR_CONFIG);
    mirror.and_then(MirrorState::of_config) == Some(MirrorState::Copying)
}
