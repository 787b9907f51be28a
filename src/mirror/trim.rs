//! `corelog mirror trim`: the operator's agreement to the deletions that `deletions.rs` holds back.
//!
//! It covers the source's log starts and configs of this moment, and no later ones.

use serde::Serialize;

use corelog_base::model::mirror::MirrorState;

use crate::configs::{self, Subject, Subjects};
use crate::deletions::Deletions;
use crate::error::MirrorError;
use crate::inventory::{Inventory, MirrorTopics};
use crate::pattern::Pattern;
use crate::source;
use crate::state::{Key, Store, TopicReport};
use crate::wire::partitions::{self, Mark};
use crate::wire::{Endpoint, Failure, Link, retry};

#[derive(Debug, Serialize)]
pub struct TrimmedPartition {
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
}

#[derive(Debug, Default, Serialize)]
pub struct Trimmed {
    /// The partitions whose log start has moved.
    pub partitions: Vec<TrimmedPartition>,
    /// Why a topic was left as it is.
    pub refused: Vec<String>,
    pub warnings: Vec<String>,
}

/// Gives the mirror topics that are still copying their sources' log starts and configs.
pub fn trim(
    source: &Endpoint,
    target: &Endpoint,
    topics: &Pattern,
) -> Result<Trimmed, MirrorError> {
    let mut target = Link::new(target);
    let inventory = Inventory::read(&mut target, topics)?;
    let warnings = inventory.warnings();
    let mut mirrors = inventory.mirrors;
    mirrors.retain(|_, topic| topic.config.state == MirrorState::Copying);
    if mirrors.is_empty() {
        return Err(MirrorError::NoTopics("unpromoted mirror topic"));
    }
    let store = Store::load(&mut target)?;
    let (mut source, _) = source::connect(source, &store, &mirrors)?;
    let mut trimmed = retry(target.timeout(), || {
        attempt(&mut source, &mut target, &store, &mirrors)
    })?;
    trimmed.warnings.extend(warnings);
    Ok(trimmed)
}

fn attempt(
    source: &mut Link,
    target: &mut Link,
    store: &Store,
    mirrors: &MirrorTopics,
) -> Result<Trimmed, Failure> {
    let (mut trimmed, mut subjects) = (Trimmed::default(), Subjects::new());
    let originals = source.layout()?;
    for (name, topic) in mirrors {
        let report: TopicReport = store.get(&Key::Report(topic.id)).unwrap_or_default();
        let mut diverged = report
            .partitions
            .iter()
            .filter(|partition| partition.has_diverged());
        let divergence = diverged.find_map(|partition| partition.problem.clone());
        if let Some(problem) = topic.original(name, &originals).err().or(divergence) {
            trimmed.refused.push(format!("{name}: {}", problem.message));
            continue;
        }
        let subject = Subject {
            topic: topic.clone(),
            history: report.history,
            has_diverged: false,
            needs_check: true,
            replication_factor: None,
        };
        subjects.insert(name.clone(), subject);
    }
    // The log starts are read first, so that the check of the topics also holds for them.
    let routes = originals.routes(subjects.keys());
    let mut starts = partitions::all(partitions::offsets(source, &routes, Mark::LogStart))?;
    let synced = configs::sync(source, target, &mut subjects, Deletions::Agreed)?;
    if let Some((name, failure)) = synced.unchecked.into_iter().chain(synced.unread).next() {
        return Err(failure.about(name));
    }
    let recreated = synced.recreated.iter();
    let reasons = recreated.map(|(name, problem)| format!("{name}: {}", problem.message));
    trimmed.refused.extend(reasons);
    trimmed.warnings = synced.warnings;
    let layout = target.layout()?;
    // The probe fails once a topic is promoted.
    let copies = partitions::all(partitions::probe(
        target,
        &layout.routes(&synced.confirmed),
        |name| mirrors[name].config.to_string(),
    ))?;
    starts.retain(|name, start| {
        copies.get(name).is_some_and(|copy| {
            *start = copy.end.min(*start);
            *start > copy.start
        })
    });
    let routes = Vec::from_iter(starts.keys().map(|name| layout.route(name)));
    partitions::all(partitions::delete_records(target, &routes, &starts))?;
    let rows = starts.into_iter().map(|(name, start)| TrimmedPartition {
        topic: name.topic,
        partition: name.partition,
        start_offset: start.0,
    });
    trimmed.partitions = rows.collect();
    Ok(trimmed)
}
