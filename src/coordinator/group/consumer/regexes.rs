//! Decides when a group's subscription regexes are matched against the topic names, and stores the results. The matching itself is a `MatchJob`,
//! which runs on another thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::ConsumerGroup;
use super::entry::{Entry, ResolvedRegex};
use crate::group::answer::GroupError;
use crate::group::call_context::CallContext;
use crate::group::consumer_messages::{Caller, TopicNames};
use crate::group::id::GroupId;
use crate::group::job::Job;
use corelog_base::model::TopicName;
use corelog_io::clock::Monotonic;

/// The size limit for the topic names of one subscription or one regex, so that they fit in a record. A longer topic list gets INVALID_REQUEST.
/// A regex that matches more gets INVALID_REGULAR_EXPRESSION.
pub const SUBSCRIPTION_BYTES_MAX: usize = 768 * 1024;

/// The maximum number of distinct regexes in one group. A further regex gets INVALID_REGULAR_EXPRESSION.
const REGEXES_PER_GROUP_MAX: usize = 1_000;

/// The size limit for the topic names that all regexes of one group match together. The regex that exceeds it gets INVALID_REGULAR_EXPRESSION.
const MATCHED_BYTES_PER_GROUP_MAX: usize = 4 * 1024 * 1024;

/// The minimum pause before the same regex is matched against the topics again.
const MATCH_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The pause before a regex is matched again is also at least this many times as long as its last matching took.
const MATCH_PAUSE_FACTOR: u32 = 4;

/// How long a new target assignment is delayed while a new regex has not been matched against the topics yet. Without the delay, a member that
/// changes its regex would lose its partitions.
const FIRST_MATCH_WAIT: Duration = Duration::from_secs(1);

/// The encoded size of the topic names in a record.
pub fn subscription_bytes(names: &[TopicName]) -> usize {
    names.iter().map(|name| name.as_str().len() + 2).sum()
}

/// A job that finds the topics that match `regex` and that `caller` is authorized to describe.
#[derive(Debug)]
pub struct MatchJob {
    pub group: GroupId,
    pub regex: Arc<str>,
    pub caller: Caller,
    names_version: u64,
    started: Monotonic,
}

#[derive(Debug, Default)]
pub struct RegexSchedule {
    /// Whether a `MatchJob` is running. A group has at most one at a time.
    is_matching: bool,
    unresolved_since: Option<Monotonic>,
    last_matches: BTreeMap<Arc<str>, LastMatch>,
}

#[derive(Debug)]
struct LastMatch {
    names_version: u64,
    earliest_repeat: Monotonic,
    latest_repeat: Monotonic,
    error: Option<GroupError>,
}

impl RegexSchedule {
    pub fn invalidate(&mut self) {
        self.last_matches.clear();
    }
}

impl<T> ConsumerGroup<T> {
    pub(super) fn check_regex(&self, regex: &str) -> Result<(), GroupError> {
        if !self.roster.uses_regex(regex) && self.roster.regex_count() >= REGEXES_PER_GROUP_MAX {
            return Err(GroupError::InvalidRegex(
                "exceeds the limit of 1000 for one group",
            ));
        }
        let last = self.regex_schedule.last_matches.get(regex);
        last.and_then(|last| last.error).map_or(Ok(()), Err)
    }

    /// Starts a `MatchJob` if `regex` is due to be matched against the topic names. `caller` identifies a subscribing member, for the ACL checks.
    pub(super) fn match_regex_if_due(
        &mut self,
        context: &mut CallContext<'_, T>,
        regex: Arc<str>,
        caller: &Caller,
    ) {
        let (now, names_version) = (context.now, context.cluster().names_version());
        let schedule = &mut self.regex_schedule;
        let is_due = schedule.last_matches.get(&regex).is_none_or(|last| {
            now >= last.latest_repeat
                || (now >= last.earliest_repeat && names_version != last.names_version)
        });
        if is_due && !schedule.is_matching {
            schedule.is_matching = true;
            context.effects.jobs.push(Job::Match(MatchJob {
                group: self.id.clone(),
                regex,
                caller: caller.clone(),
                names_version,
                started: now,
            }));
        }
    }

    /// Whether to delay the target assignment because a regex has not been matched yet. `FIRST_MATCH_WAIT` counts from the first call that finds
    /// such a regex, so a stream of new regexes cannot prolong the delay.
    pub(super) fn awaits_first_match(&mut self, now: Monotonic) -> bool {
        // Do not delay a group's first assignment, as its only member has no partitions to lose. As in Kafka, that member immediately gets the
        // topics that it subscribes to by name.
        let starts_with_names = self.member_count() == 1
            && (self.roster.members()).any(|(id, profile)| {
                !profile.topics.is_empty() && self.roster.target(id).is_none()
            });
        let since = &mut self.regex_schedule.unresolved_since;
        if starts_with_names || !self.roster.has_unresolved_regex() {
            *since = None;
            return false;
        }
        now < *since.get_or_insert(now) + FIRST_MATCH_WAIT
    }

    pub fn on_matched(
        &mut self,
        context: &mut CallContext<'_, T>,
        job: MatchJob,
        matched: Result<TopicNames, GroupError>,
    ) {
        self.regex_schedule.is_matching = false;
        let is_abandoned =
            matches!(matched, Err(error) if !matches!(error, GroupError::InvalidRegex(_)));
        if is_abandoned || !self.roster.uses_regex(&job.regex) {
            return;
        }
        let matched = matched.and_then(|topics| {
            if subscription_bytes(&topics) > SUBSCRIPTION_BYTES_MAX {
                return Err(GroupError::InvalidRegex(
                    "matches more than 768 KiB of topic names",
                ));
            }
            let others = self.roster.resolved_except(&job.regex);
            let other_bytes: usize = others.map(|other| subscription_bytes(&other.topics)).sum();
            if other_bytes + subscription_bytes(&topics) > MATCHED_BYTES_PER_GROUP_MAX {
                return Err(GroupError::InvalidRegex(
                    "matches more than 4 MiB of topic names together with the group's other regexes",
                ));
            }
            Ok(topics)
        });
        let rules = context.cluster().rules(&self.id);
        let pause = MATCH_PAUSE_MIN.max(MATCH_PAUSE_FACTOR * context.now.since(job.started));
        let last = LastMatch {
            names_version: job.names_version,
            earliest_repeat: context.now + pause,
            latest_repeat: context.now + pause.max(rules.regex_refresh_interval),
            error: matched.as_ref().err().copied(),
        };
        self.regex_schedule
            .last_matches
            .insert(job.regex.clone(), last);
        let Ok(topics) = matched else {
            return;
        };
        if self
            .roster
            .resolved(&job.regex)
            .is_none_or(|old| old.topics != topics)
        {
            let resolved = ResolvedRegex {
                topics,
                version: context.cluster().topics().version() as i64,
                time: context.wall,
            };
            self.set(Entry::Regex(job.regex, Some(resolved)));
            self.bump_epoch();
            self.changes.split_if_large();
            self.renew_target_if_due(context, &rules);
        }
    }

    pub(super) fn forget_regex_if_unused(&mut self, regex: Option<Arc<str>>) {
        let Some(regex) = regex.filter(|regex| !self.roster.uses_regex(regex)) else {
            return;
        };
        self.regex_schedule.last_matches.remove(&regex);
        if self.roster.resolved(&regex).is_some() {
            self.set(Entry::Regex(regex, None));
        }
    }
}
