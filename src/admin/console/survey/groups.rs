//! Surveys consumer groups and share groups: their members, and their lag in records and in seconds.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use serde::Serialize;

use super::Failure;
use super::brokers::{Peers, without_names};
use super::lag_totals::LagByTopic;
use crate::viewer::Viewer;
use corelog_base::model::NodeId;
use corelog_base::model::internal_topic::OFFSETS_TOPIC;
use corelog_client::cluster::Cluster;
use corelog_client::error::{ClientError, ErrorCode};
use corelog_client::groups::ListedGroup;
use corelog_client::lag::{self, GroupLag, Lag, Progress};
use corelog_client::metadata::{Broker, TopicPartition};
use corelog_client::share::{self, AnyGroup, ShareGroupLag, SharePartitionStats, Totals};

/// The most committed offsets that one survey holds in memory. The lag of further groups is reported as unknown.
const COMMITTED_OFFSETS_MAX: usize = 200_000;

/// A survey fills in `by_topic`, and [`Self::visible_to`] derives the topics and the lag from it.
#[derive(Clone, Debug, Serialize)]
pub struct GroupSummary {
    pub group: String,
    pub state: String,
    #[serde(rename = "type")]
    pub group_type: String,
    pub coordinator: i32,
    pub member_count: Option<usize>,
    /// The topics that the group reads.
    pub topics: Vec<String>,
    #[serde(flatten)]
    pub lag: Lag,
    /// The counts of redelivered and given-up records. Only share groups have them.
    #[serde(flatten)]
    pub totals: Option<Totals>,
    #[serde(skip)]
    by_topic: LagByTopic,
}

pub struct GroupDetail {
    /// The lag of each partition, sorted with the largest first.
    pub lag: GroupLag,
    pub by_topic: LagByTopic,
    pub is_share_group: bool,
    /// Empty unless this is a share group.
    pub share_stats: BTreeMap<TopicPartition, SharePartitionStats>,
}

/// Lists all groups of all brokers with their lag.
pub(super) fn survey_all(mut peers: &Peers) -> Vec<GroupSummary> {
    let offset_count = AtomicUsize::new(0);
    let answers = peers.ask(
        |_| true,
        |cluster, broker| groups_of(peers, cluster, broker, &offset_count),
    );
    let mut groups: Vec<_> = answers.into_values().flatten().collect();
    groups.sort_by_key(|(summary, _)| summary.member_count == Some(0));
    let (mut summaries, progress): (Vec<_>, Vec<_>) = groups.into_iter().unzip();
    let lags = lag::measure(&mut peers, &progress);
    for (summary, (progress, lags)) in summaries.iter_mut().zip(progress.iter().zip(&lags)) {
        summary.by_topic = LagByTopic::of(lags, progress.share_offsets());
    }
    summaries
}

/// The groups that one broker coordinates. After an error the remaining groups are listed without details.
fn groups_of(
    peers: &Peers,
    cluster: &mut Cluster,
    broker: &Broker,
    offset_count: &AtomicUsize,
) -> Result<Vec<(GroupSummary, Progress)>, ClientError> {
    let (mut groups, mut has_failed) = (Vec::new(), false);
    let mut all = cluster.groups_of(broker)?;
    // Abandoned groups must not use up the survey's time before the live ones have their details.
    all.sort_by_key(|listed| listed.state == "Empty");
    for listed in all {
        let mut summary = GroupSummary::of(listed.clone(), broker.node);
        let mut progress = Progress::default();
        if !has_failed
            && !peers.is_out_of_time()
            && offset_count.load(Relaxed) < COMMITTED_OFFSETS_MAX
        {
            match Progress::read(cluster, &listed) {
                Ok((read, member_count)) => {
                    offset_count.fetch_add(read.partition_count(), Relaxed);
                    (progress, summary.member_count) = (read, Some(member_count));
                }
                Err(error) if is_not_found(&error) => continue,
                // The error concerns only this group, so list it without details and continue with the others.
                Err(error @ ClientError::Refused { .. }) if error.is_final() => {}
                Err(error) => {
                    peers.note_silent(broker.node, &without_names(&error));
                    has_failed = true;
                }
            }
        }
        groups.push((summary, progress));
    }
    Ok(groups)
}

impl GroupSummary {
    fn of(listed: ListedGroup, coordinator: NodeId) -> Self {
        Self {
            member_count: (listed.state == "Empty").then_some(0),
            totals: share::is_share_type(&listed.group_type).then(Totals::default),
            group: listed.group,
            state: listed.state,
            group_type: listed.group_type,
            coordinator: coordinator.0,
            topics: Vec::new(),
            lag: Lag::default(),
            by_topic: LagByTopic::default(),
        }
    }

    pub fn visible_to(&self, viewer: &Viewer) -> Self {
        let total = self.by_topic.visible_to(viewer);
        let topics = self
            .by_topic
            .topics()
            .filter(|topic| viewer.sees_topic(topic));
        Self {
            group: self.group.clone(),
            state: self.state.clone(),
            group_type: self.group_type.clone(),
            coordinator: self.coordinator,
            member_count: self.member_count,
            topics: topics.cloned().collect(),
            lag: total.lag,
            totals: self.totals.map(|_| total.share),
            by_topic: LagByTopic::default(),
        }
    }
}

pub(super) fn survey_one(mut peers: &Peers, id: &str) -> Result<GroupDetail, Failure> {
    // Without `__consumer_offsets` no group exists. Do not ask: FindCoordinator would create that topic, and the console must change nothing.
    if id.is_empty() || peers.image().topic(OFFSETS_TOPIC).is_none() {
        return Err(Failure::NotFound);
    }
    let mut cluster = peers.connect_to_any().map_err(Failure::Unanswered)?;
    let failure = |error: ClientError| {
        if is_not_found(&error) {
            Failure::NotFound
        } else {
            Failure::Unanswered(error.to_string())
        }
    };
    let group = share::describe_any(&mut cluster, id).map_err(failure)?;
    let progress = match &group {
        AnyGroup::Consumer(group, _) => {
            Progress::of_consumers(cluster.committed(id).map_err(failure)?, &group.members)
        }
        AnyGroup::Share(group) => {
            let offsets = share::offsets(&mut cluster, id).map_err(failure)?;
            Progress::of_share_group(offsets, &group.members)
        }
    };
    drop(cluster);
    let lags = &lag::measure(&mut peers, std::slice::from_ref(&progress))[0];
    let offsets = progress.share_offsets();
    let (mut lag, share_stats) = match group {
        AnyGroup::Consumer(group, blockers) => {
            (GroupLag::of(group, &blockers, lags), BTreeMap::new())
        }
        AnyGroup::Share(group) => {
            ShareGroupLag::of(group, offsets.expect("it was read above"), lags).split()
        }
    };
    lag.partitions.sort_by_key(|row| Reverse(row.lag.records));
    Ok(GroupDetail {
        lag,
        by_topic: LagByTopic::of(lags, offsets),
        is_share_group: offsets.is_some(),
        share_stats,
    })
}

fn is_not_found(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND)
}
