//! Chooses the consumer groups to export on `/metrics`, within the limit on the number of Prometheus series, and computes their lag.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::group_activity::GroupActivity;
use super::log_bounds::LogBounds;
use super::timestamps::{Position, Timestamps};
use corelog_base::metrics::{GroupOffset, GroupSample, ShardSample};
use corelog_base::model::{PartitionIndex, TopicId, TopicName, TopicPartition};
use corelog_base::record::crc::crc32c;
use corelog_client::lag::{self, Backlog, Lag};
use corelog_metadata::MetadataImage;

/// A longer group id or member id is shortened in labels.
const GROUP_LABEL_BYTES_MAX: usize = 255;

#[derive(Clone, Debug, Default)]
pub(super) struct GroupSeries {
    pub(super) groups: Vec<Group>,
    pub(super) omitted_count: usize,
}

#[derive(Clone, Debug)]
pub(super) struct Group {
    /// ACLs name the id, which the label may shorten.
    pub(super) id: Arc<str>,
    pub(super) label: String,
    pub(super) member_count: usize,
    /// Labels of the members that hold up a rebalance.
    pub(super) blockers: BTreeSet<String>,
    /// The group's lag in each topic.
    pub(super) lags: Vec<(TopicName, Lag)>,
    pub(super) has_time_lag: bool,
}

/// The groups that fit within the limit on the number of Prometheus series, before their lag is known.
pub(super) struct GroupSelection {
    groups: Vec<Selected>,
    omitted_count: usize,
}

struct Selected {
    id: Arc<str>,
    label: String,
    member_count: usize,
    blockers: BTreeSet<String>,
    topics: BTreeMap<TopicName, TopicProgress>,
    has_time_lag: bool,
}

/// How far a group has got in one topic.
struct TopicProgress {
    id: TopicId,
    partition_count: i32,
    is_shared: bool,
    offsets: BTreeMap<PartitionIndex, GroupOffset>,
}

impl GroupSelection {
    /// Takes the groups with members first, then the most recently active ones, and otherwise goes
    /// by id. A group gets all of its member-count and lag series or none. A group that does not
    /// fit in `series_max` is skipped, so that it cannot hide the smaller groups after it.
    pub(super) fn new(
        image: &MetadataImage,
        samples: &[Arc<ShardSample>],
        activity: &GroupActivity,
        series_max: usize,
    ) -> Self {
        let mut sampled: Vec<_> = samples.iter().flat_map(|sample| &sample.groups).collect();
        sampled.sort_by_cached_key(|group| {
            let last_active = activity.last_active(&group.id);
            (
                group.member_count == 0,
                Reverse(last_active),
                group.id.clone(),
            )
        });
        let mut labels = BTreeSet::new();
        let (mut groups, mut left_count, mut omitted_count) = (Vec::new(), series_max, 0);
        for group in sampled {
            let topics = topics_of(image, group);
            let blockers = group.blocking_members.iter().map(|id| group_label(id));
            let series_count = 1 + topics.len();
            // Also skip a group whose label is already used: two shortened ids can collide, and Prometheus rejects duplicate series.
            let label = (series_count <= left_count)
                .then(|| group_label(&group.id))
                .filter(|label| labels.insert(label.clone()));
            let Some(label) = label else {
                omitted_count += series_count + topics.len();
                continue;
            };
            left_count -= series_count;
            groups.push(Selected {
                id: group.id.clone(),
                label,
                member_count: group.member_count,
                blockers: blockers.collect(),
                topics,
                has_time_lag: false,
            });
        }
        // The series of members that block a rebalance get only what is left of `series_max`, so that they cannot displace another group's lag.
        for group in &mut groups {
            let kept_count = group.blockers.len().min(left_count);
            omitted_count += group.blockers.len() - kept_count;
            left_count -= kept_count;
            group.blockers = std::mem::take(&mut group.blockers)
                .into_iter()
                .take(kept_count)
                .collect();
        }
        // So do the lags in time.
        for group in &mut groups {
            group.has_time_lag = group.topics.len() <= left_count;
            if group.has_time_lag {
                left_count -= group.topics.len();
            } else {
                omitted_count += group.topics.len();
            }
        }
        Self {
            groups,
            omitted_count,
        }
    }

    fn topics(&self) -> impl Iterator<Item = &TopicProgress> {
        self.groups.iter().flat_map(|group| group.topics.values())
    }

    /// The partitions whose bounds the lag needs.
    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        let distinct: BTreeMap<_, _> = self.topics().map(|topic| (topic.id, topic)).collect();
        distinct.into_values().flat_map(TopicProgress::partitions)
    }

    /// The positions whose timestamps the lag needs, those of live groups first.
    pub(super) fn positions(&self, logs: &LogBounds) -> impl Iterator<Item = Position> {
        let timed = self.groups.iter().filter(|group| group.has_time_lag);
        let topics = timed.flat_map(|group| group.topics.values());
        let backlogs = topics.flat_map(move |topic| topic.backlogs(logs));
        backlogs.filter_map(|(id, backlog)| Some((id, backlog?.first?)))
    }

    pub(super) fn into_series(self, logs: &LogBounds, timestamps: &Timestamps) -> GroupSeries {
        let (oldest, now) = (timestamps.known(), lag::now());
        let lag_in = |topic: TopicProgress| {
            Lag::total(topic.backlogs(logs).map(|(id, backlog)| {
                let oldest_at = |first| oldest.get(&(id, first)).copied().flatten();
                backlog.map_or_else(Lag::default, |backlog| backlog.lag(now, oldest_at))
            }))
        };
        let with_lags = |group: Selected| Group {
            id: group.id,
            label: group.label,
            member_count: group.member_count,
            blockers: group.blockers,
            has_time_lag: group.has_time_lag,
            lags: (group.topics.into_iter())
                .map(|(name, topic)| (name, lag_in(topic)))
                .collect(),
        };
        GroupSeries {
            groups: self.groups.into_iter().map(with_lags).collect(),
            omitted_count: self.omitted_count,
        }
    }
}

impl TopicProgress {
    fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        (0..self.partition_count).map(|index| TopicPartition {
            topic: self.id,
            partition: PartitionIndex(index),
        })
    }

    fn backlogs(
        &self,
        logs: &LogBounds,
    ) -> impl Iterator<Item = (TopicPartition, Option<Backlog>)> {
        self.partitions().map(|id| (id, self.backlog(id, logs)))
    }

    fn backlog(&self, id: TopicPartition, logs: &LogBounds) -> Option<Backlog> {
        let (log, stored) = (*logs.get(&id)?, self.offsets.get(&id.partition));
        if !self.is_shared {
            return Some(Backlog::of_consumers(stored.map(|at| at.offset), log));
        }
        let Some(start) = stored else {
            return Backlog::without_share_start(!self.offsets.is_empty(), log);
        };
        let record_count = log.end.since(start.offset) - start.finished_count;
        Some(Backlog::starting_at(start.offset, record_count, log))
    }
}

/// The existing topics that a group subscribes to or has an offset in. A negative offset means "no
/// offset" to a consumer.
fn topics_of(image: &MetadataImage, group: &GroupSample) -> BTreeMap<TopicName, TopicProgress> {
    let valid = || group.offsets.iter().filter(|(_, at)| at.offset.0 >= 0);
    let committed: BTreeSet<_> = valid().map(|(id, _)| id.topic).collect();
    let committed = committed.into_iter().filter_map(|id| image.topic_by_id(id));
    let subscribed = (group.subscribed.iter()).filter_map(|name| image.topic(name.as_str()));
    let mut topics = BTreeMap::new();
    for topic in committed.chain(subscribed) {
        let progress = TopicProgress {
            id: topic.id,
            partition_count: topic.partition_count(),
            is_shared: group.is_share_group,
            offsets: BTreeMap::new(),
        };
        topics.insert(topic.id, (topic.name.clone(), progress));
    }
    for (id, offset) in valid() {
        if let Some((_, topic)) = topics.get_mut(&id.topic) {
            topic.offsets.insert(id.partition, *offset);
        }
    }
    topics.into_values().collect()
}

/// The label value for a group or member id. A long id is truncated and gets a checksum suffix, which makes it longer than
/// `GROUP_LABEL_BYTES_MAX`, so it never equals an unshortened id. The Prometheus encoder does the escaping.
fn group_label(id: &str) -> String {
    if id.len() <= GROUP_LABEL_BYTES_MAX {
        return id.to_owned();
    }
    let end = (0..=GROUP_LABEL_BYTES_MAX).rfind(|&end| id.is_char_boundary(end));
    let head = &id[..end.unwrap_or(0)];
    format!("{head}~{:08x}", crc32c(id.as_bytes()))
}
