//! Compares the topics of both clusters, and gives each source broker's worker its partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use corelog_base::model::mirror::MirrorState;
use corelog_client::metadata::TopicPartition;

use super::board::{Board, TopicEntry};
use super::protection::Protection;
use super::{Shared, creation};
use crate::configs::{self, Subject, Subjects, Synced};
use crate::copy::{Setup, Task, TopicTask, WorkerHandle};
use crate::deletions::{self, Deletions};
use crate::error::{MirrorError, listing};
use crate::inventory::{Inventory, MirrorTopic, selected};
use crate::lock;
use crate::state::{IdentityCheck, Key, Problem, ProblemKind, Store, TopicHistory, TopicReport};
use crate::wire::partitions::{self, Mark};
use crate::wire::{Address, Failure, Layout, Link};

/// The pause between two passes. A worker that needs new leaders can shorten it to the minimum.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(200);

/// The pause between two comparisons of all configs. It grows with the number of topics.
const CONFIG_PAUSE: Duration = Duration::from_secs(2);
const CONFIG_PAUSE_PER_TOPIC: Duration = Duration::from_millis(5);

/// The pause between passes grows by this much for each partition.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(200);

enum PassError {
    Retry(Problem),
    Fatal(MirrorError),
}

fn at_source(failure: Failure) -> PassError {
    PassError::Retry(Problem::at_source(&failure))
}

fn at_target(failure: Failure) -> PassError {
    PassError::Retry(Problem::at_target(&failure))
}

pub(super) struct Planner {
    shared: Arc<Shared>,
    source: Link,
    target: Link,
    /// The state topic, with the reports of the previous process and the ACLs that were added.
    store: Store,
    board: Board,
    protection: Protection,
    configs: Synced,
    configs_due: Instant,
    /// An application may delete a promoted topic, which must not come back as a mirror.
    promoted: BTreeSet<String>,
    workers: BTreeMap<Address, WorkerHandle>,
}

impl Planner {
    pub(super) fn new(shared: Arc<Shared>, source: Link, target: Link, store: Store) -> Self {
        Self {
            shared,
            source,
            target,
            store,
            board: Board::default(),
            protection: Protection::default(),
            configs: Synced::default(),
            configs_due: Instant::now(),
            promoted: BTreeSet::new(),
            workers: BTreeMap::new(),
        }
    }

    pub(super) fn run(mut self) {
        while !self.shared.is_stopped() {
            match self.pass() {
                Ok(()) => {}
                Err(PassError::Fatal(error)) => return self.shared.fail(error),
                Err(PassError::Retry(problem)) => self.board.warnings = vec![problem.message],
            }
            self.board.source_addresses = self.source.endpoint().addresses;
            *lock(&self.shared.board) = Some(Arc::new(self.board.clone()));
            thread::sleep(PAUSE_MIN);
            let pause = PAUSE + PAUSE_PER_PARTITION * self.board.partition_count() as u32;
            let began = Instant::now();
            thread::park_timeout(pause);
            if began.elapsed() < pause {
                self.source.change_contact();
                self.target.change_contact();
            }
        }
    }

    fn pass(&mut self) -> Result<(), PassError> {
        let mut inventory = self.inventory()?;
        self.update_entries(&inventory);
        let source = self.source.layout().map_err(|failure| {
            // The workers get no new leaders now, so their own problems may name the wrong cause.
            for entry in self.board.topics.values_mut() {
                entry
                    .problem
                    .get_or_insert_with(|| Problem::at_source(&failure));
            }
            at_source(failure)
        })?;
        check_id(&source, &self.shared.source_cluster)?;
        self.protect(&source, &inventory.layout);
        if self.create_topics(&source, &inventory)? {
            inventory = self.inventory()?;
            self.update_entries(&inventory);
        }
        for (name, entry) in &mut self.board.topics {
            let original = entry.topic.original(name, &source);
            match &original {
                Ok(original) => entry.has_id = entry.topic.has_id_of(original),
                Err(problem) => {
                    entry.history.is_suspect |=
                        !entry.has_id && problem.kind == ProblemKind::SourceDeleted
                }
            }
            let unread = inventory.unread.get(name).map(Problem::at_target);
            entry.problem = original
                .err()
                .or(unread)
                .or_else(|| self.protection.problems.get(name).cloned());
        }
        let mut warnings = self.protection.warnings();
        let confirmed = self
            .sync_configs(&source, &inventory.layout)
            .unwrap_or_else(|failure| {
                warnings.push(format!("cannot compare the configs: {failure}"));
                BTreeSet::new()
            });
        self.note_config_problems();
        let growing = self
            .board
            .topics
            .iter()
            .filter(|(name, entry)| entry.has_id || confirmed.contains(*name));
        let counts =
            growing.filter_map(|(name, entry)| Some((name, new_count(name, entry, &source)?)));
        warnings
            .extend(creation::grow(&mut self.target, &Vec::from_iter(counts)).map_err(at_target)?);
        self.assign(&source, &inventory.layout)?;
        self.watch_idle_sources(&source);
        warnings.extend(self.selection_warning(&source));
        warnings.extend(self.configs.warnings.iter().cloned());
        warnings.extend(self.workers.values().filter_map(WorkerHandle::warning));
        self.board.warnings = warnings;
        Ok(())
    }

    fn inventory(&mut self) -> Result<Inventory, PassError> {
        let mut inventory =
            Inventory::read(&mut self.target, &self.shared.options.topics).map_err(at_target)?;
        check_id(&inventory.layout, &self.shared.target_cluster)?;
        inventory
            .mirrors
            .retain(|_, topic| topic.config.source_cluster == self.shared.source_cluster);
        Ok(inventory)
    }

    fn update_entries(&mut self, inventory: &Inventory) {
        self.board.topics.retain(|name, entry| {
            inventory.unread.contains_key(name)
                || inventory
                    .mirrors
                    .get(name)
                    .is_some_and(|topic| topic.id == entry.topic.id)
        });
        for (name, topic) in &inventory.mirrors {
            let entry = self.board.topics.entry(name.clone()).or_insert_with(|| {
                self.configs_due = Instant::now();
                restore(&self.store, topic)
            });
            entry.topic = topic.clone();
            entry.partitions.resize_with(
                topic.partition_count.max(entry.partitions.len()),
                Arc::default,
            );
            if topic.config.state != MirrorState::Copying {
                self.promoted.insert(name.clone());
            }
        }
    }

    /// A copy whose original is gone keeps its ACLs, and a promoted topic is the target's own.
    fn protect(&mut self, source: &Layout, target: &Layout) {
        let copy = self
            .shared
            .acls(&mut self.source, &mut self.target, &mut self.store);
        // A promotion may have begun, and removed the lock, since the inventory was read.
        let is_fenced = |id| self.store.entry(&Key::Promotion(id)).is_some();
        let mut names = selected(source, &self.shared.options.topics);
        names.retain(|name| {
            !self.promoted.contains(*name)
                && self.board.topics.get(*name).map_or_else(
                    || !target.topics.contains_key(*name),
                    |entry| {
                        entry.topic.original(name, source).is_ok() && !is_fenced(entry.topic.id)
                    },
                )
        });
        self.protection
            .renew(&copy, &mut self.target, &self.store, target, &names);
    }

    /// Returns whether a topic was created.
    fn create_topics(&mut self, source: &Layout, inventory: &Inventory) -> Result<bool, PassError> {
        let options = &self.shared.options;
        let mut names = selected(source, &options.topics);
        names.retain(|name| {
            !self.board.topics.contains_key(*name) && !self.promoted.contains(*name)
        });
        let (taken, mut missing): (Vec<_>, Vec<_>) = names
            .into_iter()
            .partition(|name| inventory.layout.topics.contains_key(*name));
        let mut unprotected = self.protection.problems.clone();
        unprotected.retain(|name, _| missing.binary_search(&name).is_ok());
        missing.retain(|name| !unprotected.contains_key(*name));
        self.board.unmirrored = creation::create(
            &mut self.source,
            &mut self.target,
            source,
            &missing,
            options.replication_factor,
        )
        .map_err(PassError::Retry)?;
        let has_created = self.board.unmirrored.len() < missing.len();
        self.board.unmirrored.extend(unprotected);
        for name in taken {
            let message = "a topic of this name already exists on the target, and is not a mirror \
                           of this source; delete it there, or leave it out with --topics";
            let unread = inventory.unread.get(name).map(Problem::at_target);
            self.board.unmirrored.insert(
                name.clone(),
                unread.unwrap_or_else(|| Problem::new(ProblemKind::NameTaken, message)),
            );
        }
        Ok(has_created)
    }

    fn selection_warning(&self, source: &Layout) -> Option<String> {
        let pattern = &self.shared.options.topics;
        let mut names = selected(source, pattern);
        if names.is_empty() {
            return Some(format!(
                "no topic of the source matches '{}' as a regular expression",
                pattern.as_str()
            ));
        }
        names
            .retain(|name| self.promoted.contains(*name) && !self.board.topics.contains_key(*name));
        listing(
            "promoted and then deleted on the target, so mirrored again only after a restart",
            &Vec::from_iter(names.into_iter().cloned()),
        )
    }

    /// Returns the topics whose sources have just been found to be the same.
    fn sync_configs(
        &mut self,
        source: &Layout,
        target: &Layout,
    ) -> Result<BTreeSet<String>, Failure> {
        let (topics, last) = (&self.board.topics, &self.configs);
        let copying = || topics.iter().filter(|(_, entry)| entry.is_copying());
        let is_urgent = |(name, entry): (&String, &TopicEntry)| {
            let is_new =
                !last.tombstone_retention_ms.contains_key(name) && !last.unread.contains_key(name);
            let is_in_doubt =
                !entry.has_id && entry.history.is_suspect || entry.waiting().next().is_some();
            is_new || is_in_doubt && !last.recreated.contains_key(name)
        };
        if Instant::now() < self.configs_due && !copying().any(is_urgent) {
            return Ok(BTreeSet::new());
        }
        // A check answers only the partitions that have asked before it began.
        let (mut subjects, mut waiting) = (Subjects::new(), Vec::new());
        for (name, entry) in copying() {
            let count_before = waiting.len();
            waiting.extend(entry.waiting().map(|report| (name.clone(), report.clone())));
            let subject = Subject {
                topic: entry.topic.clone(),
                history: TopicHistory {
                    is_suspect: entry.history.is_suspect || !entry.has_id && entry.is_truncated(),
                    ..entry.history
                },
                has_diverged: entry.has_diverged(),
                needs_check: waiting.len() > count_before
                    || new_count(name, entry, source).is_some(),
                replication_factor: self.shared.options.replication_factor,
            };
            subjects.insert(name.clone(), subject);
        }
        let mut synced = configs::sync(
            &mut self.source,
            &mut self.target,
            &mut subjects,
            Deletions::Held,
        )?;
        let without_id = copying()
            .filter(|(name, entry)| !entry.has_id && !synced.recreated.contains_key(*name));
        let without_id = Vec::from_iter(without_id.map(|(name, _)| name));
        synced.warnings.extend(listing(
            "these topics keep records that their source has deleted, because it has no topic ids; \
             `corelog mirror trim` deletes them",
            &deletions::untrimmed(
                (&mut self.source, source),
                (&mut self.target, target),
                &without_id,
            ),
        ));
        self.configs_due =
            Instant::now() + CONFIG_PAUSE + CONFIG_PAUSE_PER_TOPIC * subjects.len() as u32;
        for (name, subject) in subjects {
            self.board
                .topics
                .entry(name)
                .and_modify(|entry| entry.history = subject.history);
        }
        for (name, report) in waiting {
            let check = &mut lock(&report).identity_check;
            if *check == IdentityCheck::Asked && synced.confirmed.contains(&name) {
                *check = IdentityCheck::Passed;
            }
        }
        for (name, failure) in &synced.unchecked {
            if let Some(stop) = self.configs.recreated.remove_entry(name) {
                synced.recreated.extend([stop]);
            } else if self.configs.unchecked.contains_key(name) {
                // One failure is normal, for example while a new topic gets its leaders.
                synced.warnings.push(format!(
                    "topic '{name}': cannot compare the logs: {failure}"
                ));
            }
        }
        self.configs = synced;
        Ok(std::mem::take(&mut self.configs.confirmed))
    }

    fn note_config_problems(&mut self) {
        for (name, entry) in self
            .board
            .topics
            .iter_mut()
            .filter(|(_, entry)| entry.is_copying())
        {
            let unread = self.configs.unread.get(name);
            let unread =
                unread.map(|failure| Problem::at_source(&failure.clone().about("DescribeConfigs")));
            entry.problem = self.configs.recreated.get(name).cloned().or(unread);
        }
    }

    fn assign(&mut self, source: &Layout, target: &Layout) -> Result<(), PassError> {
        let mut assignments: BTreeMap<Address, Vec<Task>> = BTreeMap::new();
        for (name, entry) in self
            .board
            .topics
            .iter()
            .filter(|(_, entry)| entry.is_copying())
        {
            let Some(&tombstone_retention_ms) = self.configs.tombstone_retention_ms.get(name)
            else {
                continue;
            };
            let original = &source.topics[name];
            let topic = Arc::new(TopicTask {
                source_id: original.id,
                has_id: entry.has_id,
                target_id: entry.topic.id,
                config: entry.topic.config.to_string(),
                tombstone_retention_ms,
            });
            for (index, (report, target)) in entry
                .partitions
                .iter()
                .zip(&target.topics[name].leaders)
                .enumerate()
            {
                let leader = original.leaders.get(index);
                let Some((source, broker)) =
                    leader.and_then(|leader| Some((leader.clone(), leader.address.clone()?)))
                else {
                    let reason = if leader.is_some() {
                        "the partition has no leader"
                    } else {
                        "there is no such partition"
                    };
                    lock(report).set_problem(Some(Problem::at_source(&Failure::retriable(reason))));
                    continue;
                };
                let name = TopicPartition::new(name, index as i32);
                assignments.entry(broker).or_default().push(Task {
                    name,
                    topic: topic.clone(),
                    source,
                    target: target.clone(),
                    report: report.clone(),
                });
            }
        }
        let setup = Setup {
            source: self.source.endpoint(),
            target: self.target.endpoint(),
            pace: self.shared.pace.clone(),
        };
        setup.pace.set_worker_count(assignments.len());
        let mut previous = std::mem::take(&mut self.workers);
        for (broker, tasks) in assignments {
            let worker = previous
                .remove(&broker)
                .map_or_else(|| WorkerHandle::spawn(broker.clone(), &setup), Ok);
            let worker = worker.map_err(|error| PassError::Fatal(MirrorError::Thread(error)))?;
            worker.assign(tasks);
            self.workers.insert(broker, worker);
        }
        Ok(())
    }

    /// Reads the source's ends that no fetch reveals: for the lag of stopped partitions, and for
    /// late writes to promoted topics.
    fn watch_idle_sources(&mut self, source: &Layout) {
        let mut routes = Vec::new();
        for (name, entry) in self
            .board
            .topics
            .iter()
            .filter(|(_, entry)| entry.problem.is_none())
        {
            for (index, report) in (0..).zip(&entry.partitions) {
                let report = lock(report);
                if !entry.is_copying() || report.problem.is_some() && report.source_end.is_some() {
                    routes.push(source.route(&TopicPartition::new(name, index)));
                }
            }
        }
        for (name, end) in partitions::known(partitions::offsets(
            &mut self.source,
            &routes,
            Mark::HighWatermark,
        )) {
            lock(&self.board.topics[&name.topic].partitions[name.partition as usize]).source_end =
                Some(end.0);
        }
    }
}

/// The source's partition count, if the copy must grow to it.
fn new_count(name: &str, entry: &TopicEntry, source: &Layout) -> Option<usize> {
    let count = source.topics.get(name)?.leaders.len();
    (entry.is_copying() && count > entry.topic.partition_count).then_some(count)
}

fn check_id(layout: &Layout, expected: &str) -> Result<(), PassError> {
    if layout.cluster_id == expected {
        return Ok(());
    }
    Err(PassError::Fatal(MirrorError::ClusterReplaced {
        expected: expected.to_owned(),
        found: layout.cluster_id.clone(),
    }))
}

fn restore(store: &Store, topic: &MirrorTopic) -> TopicEntry {
    let mut stored: TopicReport = store.get(&Key::Report(topic.id)).unwrap_or_default();
    store.add_losses(topic.id, topic.partition_count, &mut stored);
    let partitions = stored.partitions.into_iter().map(|mut partition| {
        partition.set_problem(None);
        partition.is_compared = false;
        Arc::new(Mutex::new(partition))
    });
    TopicEntry {
        topic: topic.clone(),
        problem: None,
        has_id: false,
        history: stored.history,
        partitions: partitions.collect(),
    }
}
