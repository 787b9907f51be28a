//! Decides the retention of a restored topic, and finds records that it deletes at once.

use corelog_client::time::now;
use corelog_tiering::TopicDescription;
use corelog_tiering::restore::PartitionRestore;

use crate::cli::print_notice;

pub(super) const RETENTION_MS: &str = "retention.ms";

/// Manifests of 0.5.0 and earlier lack what the topic inherited from its brokers. Any limit could
/// then delete records that the old cluster kept.
pub(super) fn keep_if_unknown(topic: &mut TopicDescription) {
    if topic.configs.get(RETENTION_MS).is_none() {
        print_notice(&format!(
            "the store lacks the old brokers' {RETENTION_MS}, so records do not expire until you \
             run: corelog topic alter {} --set {RETENTION_MS}=MS",
            topic.name
        ));
    }
    topic.inherit_retention(true, None, None);
}

/// The topic's `retention.ms`, if some partition's first segment is older than that.
pub(super) fn exceeded_ms(topic: &TopicDescription, plans: &[PartitionRestore]) -> Option<u64> {
    let policy = topic.configs.get("cleanup.policy");
    policy.filter(|policy| policy.contains("delete"))?;
    let retention_ms = topic.configs.get(RETENTION_MS)?.trim().parse().ok()?;
    let first_segments = plans.iter().filter_map(|plan| plan.segments().first());
    let oldest = first_segments
        .map(|(segment, _)| segment.span.newest.0)
        .min()?;
    (oldest < now().0.saturating_sub_unsigned(retention_ms)).then_some(retention_ms)
}
