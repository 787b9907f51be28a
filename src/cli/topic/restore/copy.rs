//! Copies the objects of a topic, and reports the progress on stderr.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use indicatif::DecimalBytes;

use corelog_tiering::restore::{PartitionRestore, RestoreRequest, Stores, TopicFolder};
use corelog_tiering::{StoreError, TopicDescription};

use super::workers::map_all;
use crate::cli::tell;
use crate::client::time::now;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The manifests are written last, so a copy with a manifest has all objects.
pub(super) fn copy_topic(
    stores: &Stores,
    plans: &[PartitionRestore],
    target: TopicFolder,
    topic: &TopicDescription,
) -> Result<RestoreRequest, StoreError> {
    let target_of = |plan: &PartitionRestore| target.location(plan.source.partition.partition);
    let uncopied = map_all(plans, async |plan| {
        plan.uncopied(stores.target(), target_of(plan)).await
    })?;
    let copies = plans
        .iter()
        .zip(uncopied)
        .flat_map(|(plan, objects)| objects.into_iter().map(move |object| (plan, object)));
    let copies: Vec<_> = copies.collect();
    let total = DecimalBytes(copies.iter().map(|(_, (_, size_bytes))| size_bytes).sum());
    let progress = Mutex::new((0, Instant::now()));
    map_all(&copies, async |&(plan, object)| {
        stores.copy(plan.source, target_of(plan), object).await?;
        let (copied_bytes, reported_at) =
            &mut *progress.lock().unwrap_or_else(PoisonError::into_inner);
        *copied_bytes += object.1;
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            *reported_at = Instant::now();
            tell(&format!(
                "copied {} of {total}",
                DecimalBytes(*copied_bytes)
            ));
        }
        Ok(())
    })?;
    let manifests = map_all(plans, async |plan| {
        let id = plan
            .write_manifest(stores.target(), target_of(plan), topic, now())
            .await?;
        Ok((plan.source.partition.partition, id))
    })?;
    Ok(RestoreRequest {
        topic: target.topic,
        manifests,
    })
}
