//! Chooses the consumer groups to export on `/metrics`, within the limit on the number of Prometheus series, and computes their lag.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::end_offsets::EndOffsets;
use super::group_activity::GroupActivity;
use corelog_base::metrics::{GroupSample, ShardSample};
use corelog_base::model::{Offset, TopicName, TopicPartition};
use corelog_base::record::crc::crc32c;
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
    /// The group's lag in each topic. A lag is `None` if the end offset of at least one partition is unknown.
    pub(super) lags: Vec<(TopicName, Option<u64>)>,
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
    commits: Commits,
}

type Commits = BTreeMap<TopicName, Vec<(TopicPartition, Offset)>>;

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
            let commits = commits_by_topic(image, group);
            let blockers = group.blocking_members.iter().map(|id| group_label(id));
            let series_count = 1 + commits.len();
            // Also skip a group whose label is already used: two shortened ids can collide, and Prometheus rejects duplicate series.
            let label = (series_count <= left_count)
                .then(|| group_label(&group.id))
                .filter(|label| labels.insert(label.clone()));
            let Some(label) = label else {
                omitted_count += series_count;
                continue;
            };
            left_count -= series_count;
            groups.push(Selected {
                id: group.id.clone(),
                label,
                member_count: group.member_count,
                blockers: blockers.collect(),
                commits,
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
        Self {
            groups,
            omitted_count,
        }
    }

    /// The partitions whose end offsets are needed to compute the lag. A partition may appear more than once.
    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        let commits = self.groups.iter().flat_map(|group| group.commits.values());
        commits.flatten().map(|(partition, _)| *partition)
    }

    pub(super) fn into_series(self, ends: &EndOffsets) -> GroupSeries {
        let with_lags = |group: Selected| Group {
            id: group.id,
            label: group.label,
            member_count: group.member_count,
            blockers: group.blockers,
            lags: (group.commits.into_iter())
                .map(|(topic, commits)| (topic, lag(&commits, ends)))
                .collect(),
        };
        GroupSeries {
            groups: self.groups.into_iter().map(with_lags).collect(),
            omitted_count: self.omitted_count,
        }
    }
}

/// Sorts a group's committed offsets by topic name. Leaves out deleted topics, and negative offsets, which mean "no offset" to a consumer.
fn commits_by_topic(image: &MetadataImage, group: &GroupSample) -> Commits {
    let mut commits = Commits::new();
    for run in group.offsets.chunk_by(|a, b| a.0.topic == b.0.topic) {
        let mut valid = run.iter().filter(|(_, offset)| offset.0 >= 0).peekable();
        if let Some(topic) = image.topic_by_id(run[0].0.topic)
            && valid.peek().is_some()
        {
            commits.entry(topic.name.clone()).or_default().extend(valid);
        }
    }
    commits
}

/// The total lag of `commits`, or `None` if an end offset is unknown. A committed offset beyond the end of its partition counts as no lag.
fn lag(commits: &[(TopicPartition, Offset)], ends: &EndOffsets) -> Option<u64> {
    commits
        .iter()
        .try_fold(0u64, |sum, (partition, committed)| {
            let behind = ends.get(partition)?.0.saturating_sub(committed.0);
            Some(sum.saturating_add(behind.max(0) as u64))
        })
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
