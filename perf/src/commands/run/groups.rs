//! The consumer groups of a load step: plans their members and checks which records they received.

use std::collections::BTreeMap;

use corelog_report::model::run::GroupsReport;

use super::Run;
use crate::kafka::client::cluster::BrokerAddress;
use crate::load::consumer::group::{Consumption, GroupSettings, MemberPlan};
use crate::load::thread_group::GroupResult;
use crate::probe::histogram::LatencyHistogram;

impl Run<'_> {
    /// Plans the consumer group members for one step. Each subscription (a set of consumers that reads a topic once) gets a new group in
    /// every step, so that no step resumes from another step's committed offsets.
    pub(super) fn members(
        &self,
        settings: GroupSettings,
        step: usize,
        starts: &[Vec<i64>],
    ) -> Vec<MemberPlan> {
        let mut members = Vec::new();
        let topics = self.topics.iter().zip(starts).zip(self.plan.of_topics());
        for (topic_place, ((topic, starts), part)) in topics.enumerate() {
            for subscription in 0..part.subscriptions {
                let group = format!(
                    "{}-{:08x}-step-{step}-subscription-{subscription}",
                    topic.name, self.id.0
                );
                members.extend((0..part.consumers).map(|number| MemberPlan {
                    group: group.clone(),
                    number,
                    members: part.consumers,
                    topic_place,
                    topic: (**topic).clone(),
                    starts: starts.clone(),
                    bootstrap: BrokerAddress(self.cluster.bootstrap().to_owned()),
                    limits: part.fetch,
                    settings,
                    is_scanned: subscription == 0,
                }));
            }
        }
        members
    }

    /// Compares the offsets that the groups received with the log. None if the log end offsets are unknown.
    pub(super) fn consumption(
        &self,
        groups: &BTreeMap<String, GroupResult>,
        starts: &[Vec<i64>],
    ) -> Option<Consumption> {
        let ends = self.end_offsets().ok()?;
        let mut all = Consumption::default();
        for (name, group) in groups {
            let (starts, ends) = (&starts[group.topic], &ends[group.topic]);
            let ranges: Vec<_> = starts.iter().copied().zip(ends.iter().copied()).collect();
            all.merge(group.received_offsets.consumption(name, &ranges));
        }
        Some(all)
    }
}

/// Returns the report of all groups, and the raw histograms of their rebalance pauses and commit latencies.
pub fn report(
    groups: &BTreeMap<String, GroupResult>,
    consumption: Option<Consumption>,
) -> (GroupsReport, [LatencyHistogram; 2]) {
    let (mut pause, mut commit_latency) = (LatencyHistogram::new(), LatencyHistogram::new());
    for group in groups.values() {
        pause.merge(&group.pause);
        commit_latency.merge(&group.commit_latency);
    }
    let all = || groups.values();
    let partitions = || all().flat_map(|group| group.partitions.iter().copied());
    // Count one rebalance per group generation. The set leaves out the initial generation, which the members joined before the load.
    let rebalances = all().map(|group| group.generations.len() as u64).sum();
    let report = GroupsReport {
        groups: groups.len(),
        members: partitions().count(),
        partitions_per_member_min: partitions().min().unwrap_or(0),
        partitions_per_member_max: partitions().max().unwrap_or(0),
        rebalances,
        rebalance_pause: pause.summary(),
        commits: all().map(|group| group.commits).sum(),
        commit_latency: commit_latency.summary(),
        consumption,
    };
    (report, [pause, commit_latency])
}
