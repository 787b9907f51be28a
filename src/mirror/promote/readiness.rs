//! Checks that the source's ends stand still and are copied, with no open transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use corelog_base::model::mirror::MirrorState;
use corelog_base::model::{Offset, counted};
use corelog_client::metadata::TopicPartition;
use corelog_client::time::now;

use super::steps;
use crate::copy::{Comparison, compare};
use crate::inventory::{Inventory, MirrorTopics, selected};
use crate::pattern::Pattern;
use crate::state::{Key, Problem, Store, TopicReport};
use crate::wire::partitions::{self, Mark, Offsets};
use crate::wire::{Failure, Layout, Link};

/// A report of this age shows that a mirror is still watching the source for truncations.
const WATCHED_AGE_MS_MAX: i64 = 2_000;

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Both clusters at one moment.
pub(super) struct Survey {
    pub(super) inventory: Inventory,
    pub(super) copying: MirrorTopics,
    pub(super) source_ends: Offsets,
    /// What an operator must resolve.
    pub(super) stops: Vec<String>,
    /// What may resolve itself.
    pub(super) delays: Vec<String>,
    /// Selected topics of the source that the mirror's own pattern leaves out.
    pub(super) unmirrored: Vec<String>,
    source: Layout,
    /// The partitions whose last batches need no comparison, which could read a megabyte each.
    watched: BTreeSet<TopicPartition>,
    copies: BTreeMap<TopicPartition, Range<Offset>>,
}

impl Survey {
    pub(super) fn take(
        source: &mut Link,
        target: &mut Link,
        store: &mut Store,
        pattern: &Pattern,
    ) -> Result<Self, Failure> {
        let at_source = |failure: Failure| failure.about("source");
        store.refresh(target)?;
        let inventory = Inventory::read(target, pattern)?;
        let layout = source.layout().map_err(at_source)?;
        let mut copying = inventory.mirrors.clone();
        copying.retain(|_, topic| topic.config.state == MirrorState::Copying);
        let copies = partitions::all(steps::probe(target, &inventory.layout, &copying))?;
        let routes = layout.routes(copying.keys());
        let source_ends =
            partitions::all(partitions::offsets(source, &routes, Mark::HighWatermark))
                .map_err(at_source)?;
        let stable = partitions::all(partitions::offsets(source, &routes, Mark::LastStable))
            .map_err(at_source)?;
        let mut survey = Self {
            inventory,
            copying,
            source_ends,
            stops: Vec::new(),
            delays: Vec::new(),
            unmirrored: Vec::new(),
            source: layout,
            watched: BTreeSet::new(),
            copies,
        };
        survey.check_partitions(store, &stable);
        survey.check_new_topics(store, pattern);
        survey.check_coordinators();
        Ok(survey)
    }

    fn check_partitions(&mut self, store: &Store, stable: &Offsets) {
        for (name, topic) in &self.copying {
            if let Err(problem) = topic.original(name, &self.source) {
                let list = if problem.is_stop() {
                    &mut self.stops
                } else {
                    &mut self.delays
                };
                list.push(format!("{name}: {}", problem.message));
                continue;
            }
            let report: TopicReport = store.get(&Key::Report(topic.id)).unwrap_or_default();
            for (index, (name, _)) in self.source.routes([name]).into_iter().enumerate() {
                let (end, problem) = (self.source_ends[&name], report.problem_of(index));
                let is_watched = report.partitions.get(index).is_some_and(|reported| {
                    let is_recent = reported.caught_up_ms > Some(now().0 - WATCHED_AGE_MS_MAX);
                    is_recent && reported.is_compared && reported.copied_end == Some(end.0)
                });
                if is_watched && problem.is_none() && report.is_current() {
                    self.watched.insert(name.clone());
                }
                let cause = match problem {
                    _ if !report.is_current() => {
                        ", and no `corelog mirror run` is copying it".to_owned()
                    }
                    Some(problem) => format!(": {}", problem.message),
                    None => String::new(),
                };
                match (self.copies.get(&name).map(|copy| copy.end), problem) {
                    (_, Some(problem)) if problem.is_divergence() => self.stops.push(format!("{name}: {}", problem.message)),
                    (None, _) => self.delays.push(format!("{name} is not on the target yet{cause}")),
                    (Some(copied), _) if copied > end => self.stops.push(format!("{name}: the source was truncated: it ends at offset {end}, and the copy at {copied}")),
                    (Some(copied), _) if copied < end => self.delays.push(format!("{name} lags by {}{cause}", counted(end.since(copied), "offset"))),
                    _ if stable[&name] < end => self.delays.push(format!("{name} has an open transaction from offset {}", stable[&name])),
                    _ => {}
                }
            }
        }
    }

    /// Every topic that the mirror selects needs a mirror topic, which may be about to be created.
    fn check_new_topics(&mut self, store: &Store, pattern: &Pattern) {
        let mut names = selected(&self.source, pattern);
        names.retain(|name| !self.inventory.mirrors.contains_key(*name));
        let runs = store
            .runs()
            .into_iter()
            .filter(|run| run.source_cluster == self.source.cluster_id);
        for (_, run) in runs
            .enumerate()
            .filter(|(index, run)| *index == 0 || run.is_current())
        {
            let covered: Pattern = run.topics.parse().unwrap_or_default();
            for name in names.extract_if(.., |name| covered.matches(name)) {
                let cause = run
                    .unmirrored
                    .get(name)
                    .map_or("mirror it, or leave it out with --topics", |problem| {
                        &problem.message
                    });
                self.delays.push(format!(
                    "the source's topic '{name}' has no mirror topic: {cause}"
                ));
            }
        }
        self.unmirrored = names.into_iter().cloned().collect();
    }

    /// No broker lists the groups of an offline partition, and none reports an error.
    fn check_coordinators(&mut self) {
        let routes = self.source.routes([&OFFSETS_TOPIC.to_owned()]);
        for (name, _) in routes.iter().filter(|(_, leader)| leader.is_none()) {
            self.delays.push(format!(
                "{name} has no leader on the source, so its groups cannot be read"
            ));
        }
    }

    /// The partitions whose source has grown since it had the ends `earlier`.
    pub(super) fn moving(&self, earlier: &Offsets) -> Vec<String> {
        let moved = self
            .source_ends
            .iter()
            .filter(|(name, end)| earlier.get(*name).is_some_and(|before| before != *end));
        moved
            .map(|(name, _)| {
                format!("{name} is still being written on the source, so stop its producers")
            })
            .collect()
    }

    fn identified_topics(&self, source: &Layout) -> BTreeSet<String> {
        let identified = self.copying.iter().filter(|(name, topic)| {
            let original = source.topics.get(*name);
            original.is_some_and(|original| topic.has_id_of(original))
        });
        identified.map(|(name, _)| name.clone()).collect()
    }

    /// Compares the last batches, and follows the log starts. No mirror may be running to do so,
    /// and a source that was truncated can have grown to the same end. Returns the partitions
    /// that keep their log start, because their source has no topic id.
    pub(super) fn finish_logs(
        &self,
        source: &mut Link,
        target: &mut Link,
    ) -> Result<Vec<String>, Failure> {
        let mut starts = partitions::all(partitions::offsets(
            source,
            &self.source.routes(self.copying.keys()),
            Mark::LogStart,
        ))?;
        let shared = starts.iter().filter(|(name, start)| {
            let copy = &self.copies[*name];
            !self.watched.contains(*name) && copy.start.max(**start) < copy.end
        });
        let lasts: Offsets = shared
            .map(|(name, _)| (name.clone(), self.copies[name].end.plus(-1)))
            .collect();
        let last_batches = |link: &mut Link, layout: &Layout| {
            let routes: Vec<_> = lasts.keys().map(|name| layout.route(name)).collect();
            partitions::all(partitions::batches_at(link, &routes, &lasts))
        };
        let originals = last_batches(source, &self.source)?;
        for (name, copy) in last_batches(target, &self.inventory.layout)? {
            let Some((copy, original)) = copy.zip(originals[&name]) else {
                continue;
            };
            if compare(&copy, &original) == Comparison::Different {
                let problem = Problem::truncated(format!(
                    "it has diverged, and has another batch at offset {}",
                    lasts[&name]
                ));
                return Err(Failure::lasting(problem.message).about(name));
            }
        }
        starts.retain(|name, start| {
            self.copies[name].start < *start && *start <= self.copies[name].end
        });
        // The log starts were read by name, so only a later look at the ids shows whose they are.
        let identified = self.identified_topics(&source.layout()?);
        let kept = starts
            .extract_if(.., |name, _| !identified.contains(&name.topic))
            .map(|(name, _)| name.to_string())
            .collect();
        let routes: Vec<_> = starts
            .keys()
            .map(|name| self.inventory.layout.route(name))
            .collect();
        // Records that stay for too long are no reason to refuse a promotion.
        partitions::delete_records(target, &routes, &starts);
        Ok(kept)
    }
}
