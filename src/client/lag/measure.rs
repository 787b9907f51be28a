//! Measures the lag of several groups with one round of questions to the partitions' leaders.

use std::collections::{BTreeMap, BTreeSet};

use super::{Backlog, Bounds, Lag, Oldest, Position, now};
use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::groups::{GroupMember, ListedGroup};
use crate::metadata::TopicPartition;
use crate::offsets::OffsetAt;
use crate::share::{self, ShareOffsets};
use corelog_base::model::Offset;

/// The most partitions of all groups in one measurement. The lag of further groups is unknown.
const ROWS_MAX: usize = 500_000;

/// The questions of a measurement. Each answer leaves out what could not be found.
pub trait Leaders {
    /// 0 for a topic that does not exist.
    fn partition_counts(&mut self, topics: &BTreeSet<&str>) -> BTreeMap<String, i32>;

    fn offsets_at(
        &mut self,
        partitions: &BTreeSet<&TopicPartition>,
        at: OffsetAt,
    ) -> BTreeMap<TopicPartition, Offset>;

    /// `positions` has the most important first.
    fn oldest(&mut self, positions: &[Position]) -> BTreeMap<Position, Oldest>;
}

/// How far a group has got in each partition that it has an offset in, or has assigned to a member.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    offsets: BTreeMap<TopicPartition, Option<Offset>>,
    subscribed: BTreeSet<String>,
    /// The members reveal neither assignments nor subscriptions, as in a classic group's rebalance.
    may_lack_topics: bool,
    share: Option<ShareOffsets>,
}

impl Progress {
    pub fn of_consumers(
        committed: BTreeMap<TopicPartition, Offset>,
        members: &[GroupMember],
    ) -> Self {
        let assigned = members.iter().flat_map(|member| &member.assigned);
        let mut offsets: BTreeMap<_, _> = assigned.map(|name| (name.clone(), None)).collect();
        offsets.extend(committed.into_iter().map(|(name, at)| (name, Some(at))));
        let is_silent =
            |member: &GroupMember| member.assigned.is_empty() && member.subscribed.is_empty();
        Self {
            offsets,
            subscribed: (members.iter().flat_map(|member| member.subscribed.clone())).collect(),
            may_lack_topics: !members.is_empty() && members.iter().all(is_silent),
            share: None,
        }
    }

    pub fn of_share_group(offsets: ShareOffsets, members: &[GroupMember]) -> Self {
        let starts = Self::of_consumers(offsets.starts(), members);
        Self {
            share: Some(offsets),
            ..starts
        }
    }

    /// Asks the group's coordinator. Also returns the number of members.
    pub fn read(cluster: &mut Cluster, listed: &ListedGroup) -> Result<(Self, usize), ClientError> {
        let (id, mut members) = (&listed.group, Vec::new());
        let may_have_members = listed.state != "Empty";
        let progress = if share::is_share_type(&listed.group_type) {
            if may_have_members && let Some(group) = share::describe(cluster, id)? {
                members = group.members;
            }
            Self::of_share_group(share::offsets(cluster, id)?, &members)
        } else {
            if may_have_members {
                members = cluster.group(id)?.members;
            }
            Self::of_consumers(cluster.committed(id)?, &members)
        };
        Ok((progress, members.len()))
    }

    pub fn partition_count(&self) -> usize {
        self.offsets.len()
    }

    pub fn share_offsets(&self) -> Option<&ShareOffsets> {
        self.share.as_ref()
    }

    fn topics(&self) -> BTreeSet<&str> {
        let known = self.offsets.keys().map(|name| &*name.topic);
        known
            .chain(self.subscribed.iter().map(String::as_str))
            .collect()
    }

    fn rows(&self, partition_counts: &BTreeMap<String, i32>) -> Lags {
        let mut offsets = self.offsets.clone();
        for topic in self.topics() {
            for index in 0..partition_counts.get(topic).copied().unwrap_or(0) {
                offsets
                    .entry(TopicPartition::new(topic, index))
                    .or_default();
            }
        }
        let rows = offsets.into_iter().map(|(name, offset)| {
            let count = partition_counts.get(&name.topic);
            let row = Row {
                offset,
                is_deleted: count.is_some_and(|count| name.partition >= *count),
                ..Row::default()
            };
            (name, row)
        });
        Lags {
            rows: rows.collect(),
            may_lack_topics: self.may_lack_topics,
        }
    }

    fn backlog(&self, name: &TopicPartition, row: &Row, log: Bounds) -> Option<Backlog> {
        match &self.share {
            None => Some(Backlog::of_consumers(row.offset, log)),
            Some(share) if row.offset.is_none() => {
                Backlog::without_share_start(share.has_topic(&name.topic), log)
            }
            Some(share) => Some(Backlog::starting_at(row.offset?, share.lag_in(name)?, log)),
        }
    }
}

/// A group's lag in each of its partitions.
#[derive(Clone, Debug, Default)]
pub struct Lags {
    pub(crate) rows: BTreeMap<TopicPartition, Row>,
    may_lack_topics: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Row {
    /// The committed offset, or a share group's start offset.
    pub offset: Option<Offset>,
    pub end: Option<Offset>,
    pub lag: Lag,
    /// Kafka keeps the offsets of a deleted topic for a while. They add nothing to a total.
    pub is_deleted: bool,
    backlog: Option<Backlog>,
}

impl Lags {
    fn existing(&self) -> impl Iterator<Item = (&TopicPartition, &Row)> {
        self.rows.iter().filter(|(_, row)| !row.is_deleted)
    }

    pub fn total(&self) -> Lag {
        Lag::total(self.by_topic().into_values())
    }

    /// All are unknown if a topic may be missing, because callers add them up.
    pub fn by_topic(&self) -> BTreeMap<&str, Lag> {
        let start = if self.may_lack_topics {
            Lag::default()
        } else {
            Lag::ZERO
        };
        let mut topics = BTreeMap::new();
        for (name, row) in self.existing() {
            let sum = topics.entry(&*name.topic).or_insert(start);
            *sum = sum.plus(row.lag);
        }
        topics
    }

    pub(crate) fn of_member(&self, member: &GroupMember) -> Lag {
        let rows = member
            .assigned
            .iter()
            .filter_map(|name| self.rows.get(name));
        let existing = rows.filter(|row| !row.is_deleted);
        existing.map(|row| row.lag).fold(Lag::ZERO, Lag::plus)
    }
}

/// Returns the lags of each of `groups`. Earlier groups come first at the limits.
pub fn measure(leaders: &mut impl Leaders, groups: &[Progress]) -> Vec<Lags> {
    let counts = leaders.partition_counts(&groups.iter().flat_map(Progress::topics).collect());
    let (mut all, mut row_count) = (Vec::new(), 0);
    for group in groups {
        let rows = (row_count < ROWS_MAX).then(|| group.rows(&counts));
        row_count += rows.as_ref().map_or(0, |lags| lags.rows.len());
        all.push(rows.unwrap_or_default());
    }
    let names = all.iter().flat_map(Lags::existing).map(|(name, _)| name);
    let names = names.collect();
    let starts = leaders.offsets_at(&names, OffsetAt::Earliest);
    let ends = leaders.offsets_at(&names, OffsetAt::Latest);

    let (mut positions, mut seen) = (Vec::new(), BTreeSet::new());
    for (group, lags) in groups.iter().zip(&mut all) {
        for (name, row) in &mut lags.rows {
            row.end = ends.get(name).copied();
            let log = starts.get(name).copied().zip(row.end);
            row.backlog =
                log.and_then(|(start, end)| group.backlog(name, row, Bounds { start, end }));
            if let Some(first) = row.backlog.and_then(|backlog| backlog.first)
                && seen.insert((name.clone(), first))
            {
                positions.push((name.clone(), first));
            }
        }
    }
    let (oldest, now) = (leaders.oldest(&positions), now());
    for (name, row) in all.iter_mut().flat_map(|lags| &mut lags.rows) {
        if let Some(backlog) = row.backlog {
            row.lag = backlog.lag(now, |first| oldest.get(&(name.clone(), first)).copied());
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::TimestampMs;

    /// The topic `t` has three partitions with the offsets 10 to 100. A record's age in minutes is
    /// the distance from its offset to 100.
    #[derive(Default)]
    struct OneTopic {
        offline: Option<i32>,
        unreadable: Option<i32>,
    }

    impl Leaders for OneTopic {
        fn partition_counts(&mut self, topics: &BTreeSet<&str>) -> BTreeMap<String, i32> {
            let count = |topic: &&str| (topic.to_string(), if *topic == "t" { 3 } else { 0 });
            topics.iter().map(count).collect()
        }

        fn offsets_at(
            &mut self,
            partitions: &BTreeSet<&TopicPartition>,
            at: OffsetAt,
        ) -> BTreeMap<TopicPartition, Offset> {
            let offset = Offset(if at == OffsetAt::Latest { 100 } else { 10 });
            let led = (partitions.iter()).filter(|name| Some(name.partition) != self.offline);
            led.map(|&name| (name.clone(), offset)).collect()
        }

        fn oldest(&mut self, positions: &[Position]) -> BTreeMap<Position, Oldest> {
            let read = (positions.iter()).filter(|at| Some(at.0.partition) != self.unreadable);
            let time = |offset: Offset| TimestampMs(now().0 - (100 - offset.0) * 60_000);
            read.map(|at| (at.clone(), Oldest::WrittenAt(time(at.1))))
                .collect()
        }
    }

    fn member(assigned: &[i32], subscribed: &[&str]) -> GroupMember {
        GroupMember {
            member_id: "m".into(),
            instance_id: None,
            client_id: "c".into(),
            host: "h".into(),
            assigned: Vec::from_iter(assigned.iter().map(|&at| TopicPartition::new("t", at))),
            subscribed: Vec::from_iter(subscribed.iter().map(|&topic| topic.to_owned())),
        }
    }

    /// The lag in records and in minutes.
    fn total(
        mut leaders: OneTopic,
        committed: &[(&str, i32, i64)],
        assigned: &[i32],
    ) -> (Option<i64>, Option<i64>) {
        let members = Vec::from_iter(assigned.iter().map(|&index| member(&[index], &[])));
        let committed = (committed.iter())
            .map(|&(topic, index, offset)| (TopicPartition::new(topic, index), Offset(offset)));
        let progress = Progress::of_consumers(committed.collect(), &members);
        let lag = measure(&mut leaders, &[progress])[0].total();
        (lag.records, lag.seconds.map(|age| age as i64 / 60))
    }

    #[test]
    fn a_partition_without_a_commit_counts_from_the_start_of_its_log() {
        let all = OneTopic::default;
        assert_eq!(total(all(), &[], &[0, 1, 2]), (Some(270), Some(90)));
        assert_eq!(total(all(), &[("t", 0, 100)], &[]), (Some(180), Some(90)));
    }

    #[test]
    fn a_rebalancing_group_counts_its_subscriptions_or_has_an_unknown_total() {
        let records = |committed, member| {
            let progress = Progress::of_consumers(committed, &[member]);
            measure(&mut OneTopic::default(), &[progress])[0]
                .total()
                .records
        };
        assert_eq!(records(BTreeMap::new(), member(&[], &["t"])), Some(270));
        let at_end = (0..3).map(|index| (TopicPartition::new("t", index), Offset(100)));
        assert_eq!(records(at_end.collect(), member(&[], &[])), None);
    }

    #[test]
    fn deleted_records_count_but_a_deleted_topic_and_an_offset_after_the_end_do_not() {
        let committed = [("t", 0, 4), ("t", 1, 100), ("t", 2, 500), ("gone", 0, 1)];
        let lag = total(OneTopic::default(), &committed, &[]);
        assert_eq!(lag, (Some(96), Some(90)));
    }

    #[test]
    fn a_total_is_unknown_if_one_part_is_or_if_there_is_none() {
        let committed = [("t", 0, 99), ("t", 1, 98), ("t", 2, 100)];
        let with = |offline, unreadable| {
            let leaders = OneTopic {
                offline,
                unreadable,
            };
            total(leaders, &committed, &[])
        };
        assert_eq!(with(Some(2), None), (None, None));
        assert_eq!(with(None, Some(0)), (Some(3), None));
        assert_eq!(with(None, Some(2)), (Some(3), Some(2)));
        assert_eq!(total(OneTopic::default(), &[], &[]), (None, None));
    }
}
