//! Passes the results of background jobs (target assignments and regex matching) to their groups.

use super::Coordinator;
use crate::group::answer::GroupError;
use crate::group::consumer::{Assigned, MatchJob};
use crate::group::consumer_messages::TopicNames;
use crate::group::id::GroupId;
use crate::group::write::Effects;
use corelog_base::model::TimestampMs;
use corelog_io::clock::Monotonic;

impl<T> Coordinator<T> {
    /// Whether a member of the group subscribes with this regex. If so, the regex is known to be valid.
    pub fn uses_regex(&self, group: &GroupId, regex: &str) -> bool {
        self.groups
            .get(group)
            .is_some_and(|group| group.uses_regex(regex))
    }

    pub fn on_assigned(
        &mut self,
        result: Assigned,
        now: Monotonic,
        wall: TimestampMs,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        self.on_group(
            &result.group().clone(),
            now,
            wall,
            &mut effects,
            |group, context| {
                group.on_consumer(context, |consumer, context| {
                    consumer.on_assigned(context, result)
                });
            },
        );
        effects
    }

    /// Reports the result of a `MatchJob`. On `InvalidRegex`, members that subscribe with the regex get that error in their heartbeat responses.
    /// Any other error means that the job was abandoned.
    pub fn on_matched(
        &mut self,
        job: MatchJob,
        matched: Result<TopicNames, GroupError>,
        now: Monotonic,
        wall: TimestampMs,
    ) -> Effects<T> {
        let mut effects = Effects::default();
        self.on_group(
            &job.group.clone(),
            now,
            wall,
            &mut effects,
            |group, context| {
                group.on_consumer(context, |consumer, context| {
                    consumer.on_matched(context, job, matched)
                });
            },
        );
        effects
    }
}
