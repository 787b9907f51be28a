//! Checks that the source still ends where the promotion or an earlier `back` left it.

use std::time::Duration;

use kafka_protocol::messages::ApiKey;

use corelog_base::model::{Offset, counted};

use super::limits::Limits;
use super::partition::Returning;
use crate::durability::{MIN_IN_SYNC, min_in_sync};
use crate::inventory::MirrorTopics;
use crate::state::{Key, Promotion, ReturnProgress, Store};
use crate::wire::partitions::{self, Mark, Offsets};
use crate::wire::topics::{self, Creation};
use crate::wire::{Failure, INVALID_PARTITIONS, Layout, Link, retry};

/// From this version of Produce on (Kafka 3.7), `min.insync.replicas` is capped at the replicas.
const CAPPED_VERSION: i16 = 10;

#[derive(Default)]
pub(super) struct Plan {
    /// Sorted by name.
    pub(super) partitions: Vec<Returning>,
    pub(super) obstacles: Vec<String>,
    /// The topics whose configs the source does not reveal.
    pub(super) unread: Vec<String>,
}

pub(super) fn plan(
    source: &mut Link,
    target: &mut Link,
    store: &Store,
    mirrors: &MirrorTopics,
) -> Result<Plan, Failure> {
    let (original, layout) = (source.layout()?, target.layout()?);
    let list = |link: &mut Link, layout: &Layout, mark| {
        partitions::all(partitions::offsets(
            link,
            &layout.routes(mirrors.keys()),
            mark,
        ))
    };
    let source_ends = list(source, &original, Mark::HighWatermark)?;
    let (starts, ends) = (
        list(target, &layout, Mark::LogStart)?,
        list(target, &layout, Mark::LastStable)?,
    );
    let (mut described, unread) = topics::describe(source, &Vec::from_iter(mirrors.keys()), None)?;
    let produce_version = source.newest_version(ApiKey::Produce)?;
    let mut plan = Plan {
        unread: unread.into_keys().collect(),
        ..Plan::default()
    };
    for (name, topic) in mirrors {
        if let Err(problem) = topic.original(name, &original) {
            plan.obstacles.push(format!("{name}: {}", problem.message));
            continue;
        }
        let Some(promotion) = store.get::<Promotion>(&Key::Promotion(topic.id)) else {
            plan.obstacles
                .push(format!("{name}: no ends were recorded at its promotion"));
            continue;
        };
        let configs = described.remove(name).unwrap_or_default();
        let limits = Limits::new(&configs, produce_version);
        for (name, _) in layout.routes([name]) {
            // A partition that was added after the promotion is returned from its start.
            let copied_end = promotion
                .copied_ends
                .get(name.partition as usize)
                .copied()
                .unwrap_or(0);
            let progress =
                store
                    .get(&Key::Return(topic.id, name.partition))
                    .unwrap_or(ReturnProgress {
                        target_from: copied_end,
                        target_to: copied_end,
                        source_from: copied_end,
                        source_to: copied_end,
                        ..ReturnProgress::default()
                    });
            let source_end = source_ends.get(&name).map_or(0, |end| end.0);
            if ![progress.source_from, progress.source_to].contains(&source_end) {
                let expected = progress.source_to;
                plan.obstacles.push(format!("{name} ends at offset {source_end} on the source, not at the recorded {expected}, so the logs have diverged"));
            }
            if let Some(replicas) = original.topics[&name.topic]
                .replicas
                .get(name.partition as usize)
                && let Some(minimum) = min_in_sync(&configs)
                && (source_end != progress.source_to || progress.target_to < ends[&name].0)
                && replicas.in_sync_count < minimum
                && (replicas.in_sync_count < replicas.count || produce_version < CAPPED_VERSION)
            {
                plan.obstacles.push(format!(
                    "{name} has {} in sync on the source, and {MIN_IN_SYNC} is {minimum}",
                    counted(replicas.in_sync_count, "replica")
                ));
            }
            plan.partitions.push(Returning {
                topic_id: topic.id,
                copied_end: Offset(copied_end),
                log: starts[&name]..ends[&name],
                limits: limits.clone(),
                commits: [].into(),
                is_pending: source_end != progress.source_to,
                planned_end: progress.source_to,
                stored: store.entry(&Key::Return(topic.id, name.partition)),
                progress,
                name,
            });
        }
    }
    if plan.obstacles.is_empty() {
        plan.obstacles = foreign_batches(source, &original, &plan.partitions)?;
    }
    // The source may have forgotten an earlier command's producer, and old versions of Kafka then
    // refuse every sequence but the first.
    for Returning { progress, .. } in plan
        .partitions
        .iter_mut()
        .filter(|partition| !partition.is_pending)
    {
        (progress.producer, progress.producer_from) = (None, Some(progress.source_to));
    }
    Ok(plan)
}

/// Another producer may have written as many records as a batch that never arrived.
fn foreign_batches(
    source: &mut Link,
    layout: &Layout,
    returning: &[Returning],
) -> Result<Vec<String>, Failure> {
    let unconfirmed = || {
        returning.iter().filter(|partition| {
            !partition.is_pending && partition.progress.source_from < partition.progress.source_to
        })
    };
    let lasts: Offsets = unconfirmed()
        .map(|partition| {
            (
                partition.name.clone(),
                Offset(partition.progress.source_to - 1),
            )
        })
        .collect();
    let routes: Vec<_> = lasts.keys().map(|name| layout.route(name)).collect();
    let batches = partitions::all(partitions::batches_at(source, &routes, &lasts))?;
    let foreign = unconfirmed().filter(|partition| {
        batches[&partition.name]
            .zip(partition.progress.producer)
            .is_some_and(|(header, (id, _))| header.producer_id.0 != id)
    });
    Ok(foreign
        .map(|partition| {
            format!(
                "another producer has written to {} on the source",
                partition.name
            )
        })
        .collect())
}

/// The partition counts of the topics that have grown since their promotion.
pub(super) fn new_counts<'a>(
    source: &Layout,
    mirrors: &'a MirrorTopics,
) -> Vec<(&'a String, usize)> {
    let counts = mirrors
        .iter()
        .map(|(name, topic)| (name, topic.partition_count));
    counts
        .filter(|(name, count)| {
            source
                .topics
                .get(*name)
                .is_some_and(|topic| topic.leaders.len() < *count)
        })
        .collect()
}

/// Adds those partitions to the source, and waits for them.
pub(super) fn grow_source(
    source: &mut Link,
    mirrors: &MirrorTopics,
    limit: Duration,
) -> Result<(), Failure> {
    let counts = new_counts(&source.layout()?, mirrors);
    retry(limit, || {
        let mut refusals = topics::grow(source, &counts, Creation::Create)?;
        // An earlier attempt has succeeded.
        refusals.retain(|_, failure| !failure.is(INVALID_PARTITIONS));
        topics::none_refused(refusals)
    })?;
    retry(limit, || {
        let layout = source.layout()?;
        if !new_counts(&layout, mirrors).is_empty() {
            return Err(Failure::retriable(
                "the source does not list its new partitions yet",
            ));
        }
        let routes = layout.routes(counts.iter().map(|(name, _)| *name));
        partitions::all(partitions::offsets(source, &routes, Mark::HighWatermark)).map(drop)
    })
}
