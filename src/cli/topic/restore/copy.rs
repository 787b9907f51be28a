//! Copies and verifies the objects of a topic, and reports the progress on stderr.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use indicatif::DecimalBytes;

use corelog_tiering::restore::{PartitionRestore, RestoreRequest, Stores, TopicFolder};
use corelog_tiering::{StoreError, TopicDescription};

use super::workers::map_all;
use crate::cli::print_notice;
use corelog_client::time::now;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Copies and verifies all segments, and then writes each partition's manifest. The manifests come last, so a partition with a manifest is complete.
pub(super) fn copy_topic(
    stores: &Stores,
    plans: &[PartitionRestore],
    target: TopicFolder,
    topic: &TopicDescription,
) -> Result<RestoreRequest, StoreError> {
    let target_of = |plan: &PartitionRestore| target.location(plan.source.partition.partition);
    let copies = plans
        .iter()
        .flat_map(|plan| plan.segments().iter().map(move |segment| (plan, *segment)));
    let copies: Vec<_> = copies.collect();
    let total = DecimalBytes(copies.iter().map(|(_, (_, size_bytes))| size_bytes).sum());
    let progress = Mutex::new((0, Instant::now()));
    let copied = map_all(&copies, async |&(plan, segment)| {
        if let Some(damage) = stores.copy_segment(plan, target_of(plan), segment).await? {
            let (index, span) = (plan.source.partition.partition, segment.0.span);
            print_notice(&format!(
                "partition {index}: reads of the offsets {} to {} may fail: {damage}",
                span.start,
                span.end.plus(-1)
            ));
        }
        let (copied_bytes, reported_at) =
            &mut *progress.lock().unwrap_or_else(PoisonError::into_inner);
        *copied_bytes += segment.1;
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            *reported_at = Instant::now();
            print_notice(&format!(
                "copied and verified {} of {total}",
                DecimalBytes(*copied_bytes)
            ));
        }
        Ok(())
    });
    if copied.as_ref().is_err_and(StoreError::is_lost) {
        print_notice(
            "the source has a missing or damaged object; --allow-missing restores what is left",
        );
    }
    copied?;
    let manifests = map_all(plans, async |plan| {
        let id = stores
            .write_manifest(plan, target_of(plan), topic, now())
            .await?;
        Ok((plan.source.partition.partition, id))
    })?;
    Ok(RestoreRequest {
        topic: target.topic,
        manifests,
    })
}
