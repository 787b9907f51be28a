//! `corelog mirror promote`: opens mirror topics to producers.
//!
//! Owns: the order of the steps: check, copy the groups, fence, record the ends, abort open
//! transactions, copy the groups again, and open.
//! Must never know: whether a mirror process exists, except through its reports.
//! Runs on: the calling thread.
//! After a crash: before the fence, the mirror continues. After it, a repeated command finishes.

mod readiness;
mod steps;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde::Serialize;

use corelog_base::model::mirror::MirrorState;
use corelog_client::metadata::TopicPartition;

use crate::acls::{self, AclCopy, Stage};
use crate::configs::{Subject, Subjects};
use crate::deletions::Deletions;
use crate::error::{MirrorError, listing};
use crate::groups::{self, Destination, GroupCopy, Occasion};
use crate::inventory::{Inventory, MirrorTopic, MirrorTopics};
use crate::pattern::Pattern;
pub use crate::state::AbortedTransaction;
use crate::state::{Key, Promotion, Store, TopicReport};
use crate::wire::partitions::{self, Mark, Offsets};
use crate::wire::{Endpoint, Failure, Link, retry, topics};
use crate::{configs, source};
use readiness::Survey;

/// How long the source's ends must stand still.
const QUIET_TIME: Duration = Duration::from_millis(1_500);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The least time for which a step after the fence is retried. It outlasts a leader election.
const STEP_TIME_MIN: Duration = Duration::from_secs(30);

const UNMIRRORED: &str = "these topics of the source have no copy";

pub struct Options {
    pub target: Endpoint,
    /// `None` forces the promotion.
    pub source: Option<Endpoint>,
    pub topics: Pattern,
    /// `None` selects the same groups as `mirror run` did.
    pub groups: Option<Pattern>,
}

#[derive(Debug, Serialize)]
pub struct PromotedTopic {
    pub topic: String,
    pub partition_count: usize,
    pub was_promoted: bool,
    /// By partition index.
    pub copied_ends: Vec<i64>,
    /// The offsets that the source is known to have after the copied ends.
    pub uncopied_offsets: i64,
}

#[derive(Debug, Default, Serialize)]
pub struct Promoted {
    pub topics: Vec<PromotedTopic>,
    pub group_count: usize,
    pub aborted_transactions: Vec<AbortedTransaction>,
    pub warnings: Vec<String>,
}

struct Promoter<'a> {
    options: &'a Options,
    groups: Pattern,
    target: Link,
    store: Store,
    result: Promoted,
}

fn in_state(mirrors: &MirrorTopics, is_wanted: impl Fn(MirrorState) -> bool) -> MirrorTopics {
    let wanted = mirrors
        .iter()
        .filter(|(_, topic)| is_wanted(topic.config.state));
    wanted
        .map(|(name, topic)| (name.clone(), topic.clone()))
        .collect()
}

/// Nothing copies a commit once its topic is open, so only `--force` may go on without the groups.
fn unsettled(cause: impl Display) -> Failure {
    Failure::lasting(format!(
        "{cause}. --force opens the topics without the source's latest commits"
    ))
}

/// Returns once every leader accepts producers.
pub fn promote(options: &Options) -> Result<Promoted, MirrorError> {
    let mut target = Link::new(&options.target);
    let inventory = Inventory::read(&mut target, &options.topics)?;
    let result = Promoted {
        warnings: inventory.warnings(),
        ..Promoted::default()
    };
    let mut mirrors = inventory.mirrors;
    if mirrors.is_empty() {
        return Err(MirrorError::NoTopics("mirror topic"));
    }
    let store = Store::load(&mut target)?;
    let closed = in_state(&mirrors, |state| state != MirrorState::Promoted);
    let groups = options
        .groups
        .clone()
        .unwrap_or_else(|| source::recorded_groups(&store, &closed));
    let mut promoter = Promoter {
        options,
        groups,
        target,
        store,
        result,
    };
    let mut source = None;
    if let Some(given) = options.source.as_ref().filter(|_| !closed.is_empty()) {
        let is_copying = closed
            .values()
            .any(|topic| topic.config.state == MirrorState::Copying);
        match source::connect(given, &promoter.store, &closed) {
            Ok((link, _)) if is_copying => mirrors = promoter.prepare(source.insert(link))?,
            Ok((link, _)) => source = Some(link),
            Err(error) if is_copying => return Err(MirrorError::NotReady(vec![error.to_string()])),
            Err(error) => return Err(MirrorError::Incomplete(unsettled(error))),
        }
    }
    promoter.warn_of_gaps(&mirrors);
    promoter
        .open(source.as_mut(), mirrors)
        .map_err(MirrorError::Incomplete)?;
    Ok(promoter.result)
}

impl Promoter<'_> {
    fn warn(&mut self, what: &str, items: &[String]) {
        self.result.warnings.extend(listing(what, items));
    }

    /// Names what the mirror has reported as missing, and equal ends do not show.
    fn warn_of_gaps(&mut self, mirrors: &MirrorTopics) {
        let (mut lost, mut stopped) = (Vec::new(), Vec::new());
        for (name, topic) in mirrors {
            let mut report: TopicReport =
                self.store.get(&Key::Report(topic.id)).unwrap_or_default();
            self.store
                .add_losses(topic.id, topic.partition_count, &mut report);
            for (index, partition) in report.partitions.iter().enumerate() {
                lost.extend(
                    partition
                        .lost
                        .map(|(from, to)| format!("{name}-{index} from {from} to {}", to - 1)),
                );
                if let Some(problem) = report.problem_of(index)
                    && problem.is_stop()
                    && topic.config.state != MirrorState::Promoted
                {
                    stopped.push(format!("{name}-{index}: {}", problem.cause()));
                }
            }
        }
        self.warn(
            "the source deleted these offsets before they were copied",
            &lost,
        );
        if self.options.source.is_none() {
            self.warn("these partitions had stopped", &stopped);
            let reported = self
                .store
                .runs()
                .into_iter()
                .flat_map(|run| run.unmirrored.into_keys());
            let names: BTreeSet<_> = reported
                .filter(|name| self.options.topics.matches(name) && !mirrors.contains_key(name))
                .collect();
            self.warn(UNMIRRORED, &Vec::from_iter(names));
        }
    }

    /// Waits until everything is copied, and returns the topics for which that holds.
    fn prepare(&mut self, source: &mut Link) -> Result<MirrorTopics, MirrorError> {
        let not_ready = |failure: Failure| MirrorError::NotReady(vec![failure.to_string()]);
        let (began, timeout) = (Instant::now(), self.target.timeout());
        let (mut ends, mut still_since, mut is_finished) = (Offsets::new(), began, false);
        let mut moving = Vec::new();
        loop {
            let asked = Instant::now();
            let survey = retry(timeout, || {
                Survey::take(
                    source,
                    &mut self.target,
                    &mut self.store,
                    &self.options.topics,
                )
            })
            .map_err(not_ready)?;
            if !survey.stops.is_empty() {
                return Err(MirrorError::NotReady(survey.stops));
            }
            if survey.source_ends != ends {
                moving = survey.moving(&ends);
                (ends, still_since, is_finished) =
                    (survey.source_ends.clone(), Instant::now(), false);
            } else if asked >= still_since + QUIET_TIME {
                moving.clear();
                if is_finished && survey.delays.is_empty() {
                    self.warn(UNMIRRORED, &survey.unmirrored);
                    return Ok(survey.inventory.mirrors);
                }
            }
            let obstacles = [&moving[..], &survey.delays].concat();
            if !obstacles.is_empty() && began.elapsed() >= timeout {
                return Err(MirrorError::NotReady(obstacles));
            }
            if survey.delays.is_empty() && !is_finished {
                match self.finish_copy(source, &survey) {
                    Ok(()) => is_finished = true,
                    Err(failure) if failure.is_retriable && began.elapsed() < timeout => {}
                    Err(failure) => return Err(not_ready(failure)),
                }
            }
            let is_ready = is_finished && survey.delays.is_empty();
            sleep(if is_ready {
                QUIET_TIME.saturating_sub(still_since.elapsed())
            } else {
                POLL_INTERVAL
            });
        }
    }

    /// Copies everything but records, while a failure can still prevent the promotion.
    fn finish_copy(&mut self, source: &mut Link, survey: &Survey) -> Result<(), Failure> {
        let subjects = survey.copying.iter().map(|(name, topic)| {
            let report: TopicReport = self.store.get(&Key::Report(topic.id)).unwrap_or_default();
            let subject = Subject {
                topic: topic.clone(),
                history: report.history,
                has_diverged: false,
                needs_check: false,
                replication_factor: None,
            };
            (name.clone(), subject)
        });
        let mut subjects = Subjects::from_iter(subjects);
        let mut synced = configs::sync(source, &mut self.target, &mut subjects, Deletions::Held)?;
        if let Some((name, problem)) = synced.recreated.pop_first() {
            return Err(Failure::lasting(problem.message).about(name));
        }
        topics::none_refused(synced.unchecked)?;
        let kept = survey.finish_logs(source, &mut self.target)?;
        self.result.warnings = [survey.inventory.warnings(), synced.warnings].concat();
        self.warn(
            "these partitions keep records that the source has deleted, because a topic \
             without an id may be recreated",
            &kept,
        );
        self.warn(
            "the source's configs of these topics could not be read",
            &Vec::from_iter(synced.unread.into_keys()),
        );
        self.copy_acls_and_groups(source, &survey.copying, &survey.source_ends, Stage::Copying)
            .map(drop)
    }

    /// Follows the newest mirror of these topics in skipping the ACLs.
    fn acls(&mut self, source: &mut Link, topics: &MirrorTopics) -> AclCopy {
        let runs = self.store.runs();
        let is_skipped = |(name, topic): (&String, &MirrorTopic)| {
            let run = runs.iter().find(|run| {
                run.source_cluster == topic.config.source_cluster
                    && run
                        .topics
                        .parse()
                        .is_ok_and(|pattern: Pattern| pattern.matches(name))
            });
            run.is_some_and(|run| run.skips_acls)
        };
        if topics.iter().all(is_skipped) {
            return AclCopy::Needless;
        }
        match AclCopy::read(source, &mut self.target, &mut self.store) {
            // A promotion shows nothing that the copy has not shown.
            AclCopy::Unenforced(_) => AclCopy::Needless,
            copy => copy,
        }
    }

    fn copy_acls_and_groups(
        &mut self,
        source: &mut Link,
        topics: &MirrorTopics,
        ends: &Offsets,
        stage: Stage,
    ) -> Result<groups::Outcome, Failure> {
        self.store.refresh(&mut self.target)?;
        let (acls, layout) = (self.acls(source, topics), self.target.layout()?);
        let names = Vec::from_iter(topics.keys());
        topics::none_refused(acls.protect_topics(
            &mut self.target,
            &self.store,
            &layout,
            &names,
            stage,
        ))?;
        let copy = GroupCopy {
            acls: (&acls, stage),
            occasion: Occasion::Promotion,
            groups: &self.groups,
            topics,
            store: &self.store,
            locate: &|_, name, commit| Some(Destination::within(commit, *ends.get(name)?)),
        };
        copy.run(source, &mut self.target)?.complete()
    }

    fn open(
        &mut self,
        source: Option<&mut Link>,
        mut mirrors: MirrorTopics,
    ) -> Result<(), Failure> {
        let limit = self.target.timeout().max(STEP_TIME_MIN);
        let mut closed = in_state(&mirrors, |state| state != MirrorState::Promoted);
        let mut source_ends = Offsets::new();
        let mut ends = retry(limit, || {
            steps::advance(&mut self.target, &mut closed, MirrorState::Fenced)
        })?;
        let fenced = in_state(&closed, |state| state == MirrorState::Fenced);
        ends.retain(|name, _| fenced.contains_key(&name.topic));
        if !fenced.is_empty() {
            retry(limit, || {
                steps::close_logs(&mut self.target, &mut self.store, &fenced, &ends)
            })?;
            if let Some(source) = source {
                source_ends =
                    retry(limit, || self.settle(source, &fenced, &ends)).map_err(unsettled)?;
            } else if let Err(failure) =
                groups::limit(&mut self.target, &self.groups, &fenced, &ends)
            {
                self.result.warnings.push(format!(
                    "the groups' offsets could not be checked after the fence: {failure}"
                ));
            }
            let limit = if self.options.source.is_some() {
                limit
            } else {
                Duration::ZERO
            };
            if let Err(failure) = retry(limit, || {
                groups::release_all(&mut self.target, &mut self.store, &fenced)
            }) {
                self.result.warnings.push(format!(
                    "some copied commits will not expire until their groups commit again: {failure}"
                ));
            }
        }
        mirrors.extend(closed.clone());
        retry(limit, || {
            steps::advance(&mut self.target, &mut mirrors, MirrorState::Promoted)
        })?;
        if self.store.refresh(&mut self.target).is_ok() {
            let warning = acls::lock_warning(&self.store, &closed);
            self.result.warnings.extend(warning);
        }
        for (name, topic) in mirrors {
            let recorded = self.store.get::<Promotion>(&Key::Promotion(topic.id));
            let (copied_ends, aborted) = recorded
                .map(|promotion| (promotion.copied_ends, promotion.aborted))
                .unwrap_or_default();
            let report: TopicReport = self.store.get(&Key::Report(topic.id)).unwrap_or_default();
            let uncopied = copied_ends
                .iter()
                .enumerate()
                .filter_map(|(index, copied)| {
                    let found = source_ends
                        .get(&TopicPartition::new(&name, index as i32))
                        .map(|end| end.0);
                    Some(
                        (found.or_else(|| report.partitions.get(index)?.source_end)? - copied)
                            .max(0),
                    )
                });
            self.result.aborted_transactions.extend(aborted);
            self.result.topics.push(PromotedTopic {
                uncopied_offsets: uncopied.sum(),
                was_promoted: !closed.contains_key(&name),
                partition_count: topic.partition_count,
                copied_ends,
                topic: name,
            });
        }
        Ok(())
    }

    /// Copies the groups once more, now that no mirror does. Returns the source's ends.
    fn settle(
        &mut self,
        source: &mut Link,
        fenced: &MirrorTopics,
        ends: &Offsets,
    ) -> Result<Offsets, Failure> {
        let (layout, mut intact) = (source.layout()?, fenced.clone());
        intact.retain(|name, topic| topic.original(name, &layout).is_ok());
        let outcome = self.copy_acls_and_groups(source, &intact, ends, Stage::Promotion)?;
        self.result.group_count = outcome.group_count;
        let notes = [
            (
                outcome.kept,
                "have committed on the target, and continue there and not at the source's offsets",
            ),
            (
                outcome.active,
                "still have members on the source, whose later commits will not be copied",
            ),
            (
                outcome.deferred,
                "have members on the target, and keep their own offsets",
            ),
        ];
        for (ids, note) in notes {
            self.warn(&format!("these groups {note}"), &ids);
        }
        Ok(partitions::known(partitions::offsets(
            source,
            &layout.routes(intact.keys()),
            Mark::HighWatermark,
        )))
    }
}
