//! Decides when a consumer group's target assignment is computed, and stores the result.

use std::time::Duration;

use super::ConsumerGroup;
use super::assign_job::{AssignJob, Assigned};
use super::entry::{Entry, GroupEpoch, TargetEpoch};
use crate::group::call_context::CallContext;
use crate::group::job::{Job, JobId};
use crate::group::rules::ConsumerRules;
use corelog_io::clock::Monotonic;

/// After any metadata change, a group checks whether its subscribed topics have changed. A group that is too large to run that check on the shard
/// (see `AssignJob::is_small`) checks at most once in this interval.
const LARGE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct TargetSchedule {
    assigned_at: Option<Monotonic>,
    /// Many members are joining or leaving: the group epoch was bumped more than once between the last two target assignments.
    had_churn: bool,
    /// The `Topics::version` for which the target assignment is known to be up to date.
    checked_version: Option<u64>,
    next_check: Monotonic,
    job: Option<JobId>,
    /// The result of `job` must be discarded: the group has changed without an epoch bump since the job started.
    is_job_stale: bool,
}

impl TargetSchedule {
    /// The earliest time at which the next target assignment may be computed (`group.consumer.assignment.interval.ms`).
    pub fn due(&self, rules: &ConsumerRules) -> Monotonic {
        let assigned_at = self.assigned_at;
        assigned_at.map_or(Monotonic::ZERO, |at| at + rules.timing.assignment_interval)
    }

    pub fn has_churn(&self, now: Monotonic, within: Duration) -> bool {
        self.had_churn && self.assigned_at.is_some_and(|at| now < at + within)
    }

    pub fn invalidate(&mut self) {
        self.checked_version = None;
        self.is_job_stale = true;
    }

    /// Called when the group becomes empty, so that its next member gets an assignment without waiting for the assignment interval.
    pub fn reset(&mut self) {
        self.invalidate();
        self.assigned_at = None;
    }
}

impl<T> ConsumerGroup<T> {
    /// Computes a new target assignment if one is due. For a small group this happens during the call. A large group starts a job, whose
    /// result arrives in `on_assigned`.
    pub(super) fn renew_target_if_due(
        &mut self,
        context: &mut CallContext<'_, T>,
        rules: &ConsumerRules,
    ) {
        if self.awaits_first_match(context.now) {
            return;
        }
        let schedule = &self.target_schedule;
        if self.member_count() == 0
            || schedule.job.is_some()
            || context.now < schedule.due(rules)
            || self.wants_downgrade(context)
        {
            return;
        }
        let topics = context.cluster().topics();
        let is_checked =
            schedule.checked_version == Some(topics.version()) || context.now < schedule.next_check;
        if is_checked && !self.roster.is_target_behind() {
            return;
        }
        let assignor = self.roster.assignor(&rules.assignors);
        let job = AssignJob::new(
            context.next_job_id(),
            &self.id,
            &self.roster,
            assignor,
            topics,
        );
        if job.is_small() {
            return self.store_target(context, job.run());
        }
        self.target_schedule.job = Some(job.id());
        self.target_schedule.is_job_stale = false;
        self.target_schedule.next_check = context.now + LARGE_CHECK_INTERVAL;
        context.effects.jobs.push(Job::Assign(job));
    }

    pub fn on_assigned(&mut self, context: &mut CallContext<'_, T>, result: Assigned) {
        let schedule = &mut self.target_schedule;
        if schedule.job.take_if(|job| *job == result.id).is_some() && !schedule.is_job_stale {
            self.store_target(context, result);
        }
    }

    fn store_target(&mut self, context: &mut CallContext<'_, T>, result: Assigned) {
        self.target_schedule.checked_version = Some(result.topics_version);
        let Some(targets) = result.changed_targets else {
            return;
        };
        let (mut epoch, mut group_epoch) = (result.epoch, self.roster.epoch());
        if epoch == self.roster.assignment_epoch() {
            // The job ran only because the metadata of the subscribed topics changed, so the group epoch has yet to be bumped. If something else
            // bumped it while the job ran, the result is stale and is dropped.
            if epoch != group_epoch {
                return;
            }
            epoch = epoch.next();
            group_epoch = epoch;
        }
        if group_epoch != self.roster.epoch() || result.topics_hash != self.roster.topics_hash() {
            self.set(Entry::GroupEpoch(Some(GroupEpoch {
                epoch: group_epoch,
                topics_hash: result.topics_hash,
            })));
        }
        // Write the members' targets first and the assignment epoch last. If only some records reach the log, the old epoch forces a recomputation.
        for target in targets {
            if self.roster.contains(&target.member) {
                self.changes.split_if_large();
                self.changes
                    .push(target.record, self.roster.apply(target.entry));
            }
        }
        self.target_schedule.had_churn = epoch != self.roster.assignment_epoch().next();
        self.target_schedule.assigned_at = Some(context.now);
        let time = context.wall;
        self.set(Entry::TargetEpoch(Some(TargetEpoch { epoch, time })));
        context.effects.generation_count += 1;
    }
}
