//! Surveys consumer groups and share groups: their members, and their lag in records and in seconds.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::Serialize;

use super::Failure;
use super::brokers::{Peers, without_names};
use super::lag_totals::{LagByTopic, LagTotal};
use crate::viewer::Viewer;
use corelog_base::model::internal_topic::OFFSETS_TOPIC;
use corelog_base::model::{NodeId, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_client::cluster::Cluster;
use corelog_client::error::{ClientError, ErrorCode};
use corelog_client::fetch::is_out_of_range;
use corelog_client::groups::ListedGroup;
use corelog_client::lag::{self, Ends, GroupLag};
use corelog_client::metadata::{Broker, TopicPartition};
use corelog_client::offsets::OffsetAt;
use corelog_client::share::{
    self, AnyGroup, ShareGroupLag, ShareOffsets, SharePartitionStats, Totals,
};

/// The most committed offsets that one survey holds in memory. The lag of further groups is reported as unknown.
const COMMITTED_OFFSETS_MAX: usize = 200_000;

/// Limits on the fetches for measuring lag in seconds, which needs one batch per partition, often from disk. A survey stops at either limit.
const TIMED_BATCHES_MAX: usize = 200;
const TIMED_BYTES_MAX: usize = 16 << 20;

/// A group's committed offset in each partition. For a share group, these are the share-partition start offsets.
type Committed = BTreeMap<TopicPartition, Offset>;

/// A partition and a committed offset in it.
type Position = (TopicPartition, Offset);

/// A survey fills in `by_topic`, and [`Self::visible_to`] derives the topics and the lag from it.
#[derive(Clone, Debug, Serialize)]
pub struct GroupSummary {
    pub group: String,
    pub state: String,
    #[serde(rename = "type")]
    pub group_type: String,
    pub coordinator: i32,
    pub member_count: Option<usize>,
    /// The topics with a committed offset.
    pub topics: Vec<String>,
    /// The total lag in records. `null` if the group has no committed offset, or if the lag of any partition is unknown.
    pub lag: Option<i64>,
    /// The age of the oldest unconsumed batch. `null` unless every lagging partition was measured.
    pub lag_seconds: Option<f64>,
    /// The counts of redelivered and given-up records. Only share groups have them.
    #[serde(flatten)]
    pub totals: Option<Totals>,
    #[serde(skip)]
    by_topic: LagByTopic,
}

pub struct GroupDetail {
    /// The lag of each partition, sorted with the largest first.
    pub lag: GroupLag,
    /// The lag in seconds of each partition in `lag`, in the same order.
    pub lag_seconds: Vec<Option<f64>>,
    pub by_topic: LagByTopic,
    pub is_share_group: bool,
    /// Empty unless this is a share group.
    pub share_stats: BTreeMap<TopicPartition, SharePartitionStats>,
}

/// Lists all groups of all brokers with their lag.
pub(super) fn survey_all(peers: &Peers) -> Vec<GroupSummary> {
    let offset_count = AtomicUsize::new(0);
    let answers = peers.ask(
        |_| true,
        |cluster, broker| groups_of(peers, cluster, broker, &offset_count),
    );
    let mut groups: Vec<_> = answers.into_values().flatten().collect();
    let committed = groups
        .iter()
        .filter_map(|(_, committed)| committed.as_ref());
    let ends = ends(peers, committed.flat_map(BTreeMap::keys).collect());
    // Compute the lag of consumer groups only. A share group, which has `totals`, already has its lag from its coordinator.
    for (summary, committed) in groups
        .iter_mut()
        .filter(|(summary, _)| summary.totals.is_none())
    {
        summary.by_topic = (committed.as_ref()).map_or_else(LagByTopic::default, |committed| {
            consumer_lag(committed, &ends)
        });
    }
    groups.sort_by_cached_key(|(summary, _)| {
        (
            Reverse(summary.by_topic.total(|_| true).records),
            summary.group.clone(),
        )
    });

    let mut timed = BTreeSet::new();
    for committed in groups
        .iter()
        .filter_map(|(_, committed)| committed.as_ref())
    {
        if timed.len() + lagging(committed, &ends).count() <= TIMED_BATCHES_MAX {
            timed.extend(lagging(committed, &ends));
        }
    }
    let ages = ages(peers, timed);
    let complete = |(mut summary, committed): (GroupSummary, Option<Committed>)| {
        add_seconds(
            &mut summary.by_topic,
            &committed.unwrap_or_default(),
            &ends,
            &ages,
        );
        summary
    };
    groups.into_iter().map(complete).collect()
}

/// The groups that one broker coordinates. After an error the remaining groups are listed without details.
fn groups_of(
    peers: &Peers,
    cluster: &mut Cluster,
    broker: &Broker,
    offset_count: &AtomicUsize,
) -> Result<Vec<(GroupSummary, Option<Committed>)>, ClientError> {
    let (mut groups, mut has_failed) = (Vec::new(), false);
    let mut all = cluster.groups_of(broker)?;
    // Abandoned groups must not use up the survey's time before the live ones have their details.
    all.sort_by_key(|listed| listed.state == "Empty");
    for listed in all {
        let (mut summary, mut committed) = (GroupSummary::of(listed, broker.node), None);
        if !has_failed
            && !peers.is_out_of_time()
            && offset_count.load(Relaxed) < COMMITTED_OFFSETS_MAX
        {
            match summary.read_details(cluster) {
                Ok(offsets) => {
                    offset_count.fetch_add(offsets.len(), Relaxed);
                    committed = Some(offsets);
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
        groups.push((summary, committed));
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
            lag: None,
            lag_seconds: None,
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
            lag: total.records,
            lag_seconds: total.seconds,
            totals: self.totals.map(|_| total.share),
            by_topic: LagByTopic::default(),
        }
    }

    fn read_details(&mut self, cluster: &mut Cluster) -> Result<Committed, ClientError> {
        let committed = if self.totals.is_some() {
            if self.member_count.is_none() {
                self.member_count =
                    share::describe(cluster, &self.group)?.map(|group| group.members.len());
            }
            let offsets = share::offsets(cluster, &self.group)?;
            self.by_topic = share_lag(&offsets);
            offsets.starts()
        } else {
            if self.member_count.is_none() {
                self.member_count = Some(cluster.group(&self.group)?.members.len());
            }
            cluster.committed(&self.group)?
        };
        Ok(committed)
    }
}

pub(super) fn survey_one(peers: &Peers, id: &str) -> Result<GroupDetail, Failure> {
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
    match share::describe_any(&mut cluster, id).map_err(failure)? {
        AnyGroup::Consumer(group, blockers) => {
            let committed = cluster.committed(id).map_err(failure)?;
            drop(cluster);
            let partitions = lag::partitions_of(&group, &committed);
            let ends = ends(peers, partitions.iter().collect());
            let known_ends = ends
                .iter()
                .filter_map(|(name, end)| Some((name.clone(), (*end)?)));
            let lag = GroupLag::of(
                group,
                &blockers,
                &partitions,
                &committed,
                &known_ends.collect(),
            );
            let by_topic = consumer_lag(&committed, &ends);
            Ok(with_lag_seconds(peers, lag, by_topic, &committed, &ends))
        }
        AnyGroup::Share(group) => {
            let offsets = share::offsets(&mut cluster, id).map_err(failure)?;
            drop(cluster);
            let ends = ends(peers, group.partitions(&offsets).iter().collect());
            let (lag, share_stats) = ShareGroupLag::of(group, &offsets, &ends).split();
            Ok(GroupDetail {
                is_share_group: true,
                share_stats,
                ..with_lag_seconds(peers, lag, share_lag(&offsets), &offsets.starts(), &ends)
            })
        }
    }
}

fn with_lag_seconds(
    peers: &Peers,
    mut lag: GroupLag,
    mut by_topic: LagByTopic,
    committed: &Committed,
    ends: &Ends,
) -> GroupDetail {
    lag.partitions.sort_by_key(|row| Reverse(row.lag));

    let position = |row: &lag::PartitionLag| {
        Some((
            TopicPartition::new(&row.topic, row.partition),
            Offset(row.committed?),
        ))
    };
    let behind = lag.partitions.iter().filter(|row| row.lag > Some(0));
    let ages = ages(
        peers,
        behind
            .filter_map(position)
            .take(TIMED_BATCHES_MAX)
            .collect(),
    );
    let lag_seconds = lag.partitions.iter().map(|row| match row.lag? {
        0 => Some(0.0),
        _ => ages.get(&position(row)?).copied(),
    });
    add_seconds(&mut by_topic, committed, ends, &ages);
    GroupDetail {
        lag_seconds: lag_seconds.collect(),
        by_topic,
        is_share_group: false,
        share_stats: BTreeMap::new(),
        lag,
    }
}

fn split_by_topic(committed: &Committed) -> BTreeMap<&str, Committed> {
    let mut topics = BTreeMap::<_, Committed>::new();
    for (name, offset) in committed {
        let topic = topics.entry(name.topic.as_str()).or_default();
        topic.insert(name.clone(), *offset);
    }
    topics
}

fn consumer_lag(committed: &Committed, ends: &Ends) -> LagByTopic {
    let topics = split_by_topic(committed).into_iter().map(|(topic, own)| {
        let total = LagTotal {
            records: lag::total(&own, ends),
            ..LagTotal::default()
        };
        (topic.to_owned(), total)
    });
    LagByTopic(topics.collect())
}

fn share_lag(offsets: &ShareOffsets) -> LagByTopic {
    let topics: BTreeSet<_> = offsets
        .starts()
        .into_keys()
        .map(|name| name.topic)
        .collect();
    let topics = topics.into_iter().map(|topic| {
        let own = offsets.of_topic(&topic);
        let total = LagTotal {
            records: own.lag(),
            seconds: None,
            share: own.totals(),
        };
        (topic, total)
    });
    LagByTopic(topics.collect())
}

fn add_seconds(
    by_topic: &mut LagByTopic,
    committed: &Committed,
    ends: &Ends,
    ages: &BTreeMap<Position, f64>,
) {
    for (topic, own) in split_by_topic(committed) {
        if let Some(total) = by_topic.0.get_mut(topic) {
            total.seconds = oldest(&own, ends, ages);
        }
    }
}

fn is_not_found(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND)
}

fn ends(peers: &Peers, partitions: BTreeSet<&TopicPartition>) -> Ends {
    let offsets = peers.offsets(partitions.iter().copied(), OffsetAt::Latest);
    let existing = partitions
        .into_iter()
        .filter(|name| peers.partition(name).is_some());
    existing
        .map(|name| (name.clone(), offsets.get(name).copied()))
        .collect()
}

/// The committed offsets that lag behind their partition's end offset, or whose end offset is unknown.
fn lagging(committed: &Committed, ends: &Ends) -> impl Iterator<Item = Position> {
    let is_behind = |name, offset| {
        ends.get(name)
            .is_some_and(|end| end.is_none_or(|end| end > offset))
    };
    let behind = committed
        .iter()
        .filter(move |(name, offset)| is_behind(*name, **offset));
    behind.map(|(name, offset)| (name.clone(), *offset))
}

/// A group's lag in seconds: the age of its oldest unconsumed batch. `None` without a committed offset, or if the age in any lagging partition
/// is unknown, because the maximum of the others could understate the lag.
fn oldest(committed: &Committed, ends: &Ends, ages: &BTreeMap<Position, f64>) -> Option<f64> {
    if committed.is_empty() {
        return None;
    }
    lagging(committed, ends).try_fold(0.0, |oldest, position| {
        Some(ages.get(&position)?.max(oldest))
    })
}

/// The age in seconds of the batch at each position, by the newest timestamp in that batch.
fn ages(peers: &Peers, positions: BTreeSet<Position>) -> BTreeMap<Position, f64> {
    let led_by = |node| {
        positions
            .iter()
            .filter(move |(name, _)| peers.leader_of(name) == Some(node))
    };
    let fetched_bytes = AtomicUsize::new(0);
    let answers = peers.ask(
        |node| led_by(node).next().is_some(),
        |cluster, broker| {
            let mut ages = Vec::new();
            for position in led_by(broker.node) {
                if peers.is_out_of_time() || fetched_bytes.load(Relaxed) >= TIMED_BYTES_MAX {
                    break;
                }
                let header = match next_data(cluster, broker, position) {
                    Ok(Unread::Batch(header)) => header,
                    Ok(Unread::OnlyMarkers) => {
                        ages.push((position.clone(), 0.0));
                        continue;
                    }
                    Ok(Unread::Unknown) | Err(ClientError::Refused { .. }) => continue,
                    Err(error) => return Err(error),
                };
                fetched_bytes.fetch_add(header.size_bytes(), Relaxed);
                if header.max_timestamp.0 >= 0 {
                    let now = SystemTime::now()
                        .duration_since(UNIX_EPOCH)
                        .unwrap_or_default();
                    let age = now.as_secs_f64() - header.max_timestamp.0 as f64 / 1e3;
                    ages.push((position.clone(), age.max(0.0)));
                }
            }
            Ok(ages)
        },
    );
    answers.into_values().flatten().collect()
}

/// The next data that a consumer at some position would read.
enum Unread {
    Batch(RecordBatchHeader),
    OnlyMarkers,
    Unknown,
}

/// Finds the first data batch at or after `position`. It skips transaction markers, because a consumer that has read every record may still
/// have committed the offset of the last marker.
fn next_data(
    cluster: &mut Cluster,
    leader: &Broker,
    position: &Position,
) -> Result<Unread, ClientError> {
    /// After this many consecutive markers, the age is reported as unknown.
    const MARKERS_SKIPPED_MAX: usize = 16;
    let Some(mut header) = next_batch(cluster, leader, position)? else {
        return Ok(Unread::Unknown);
    };
    for _ in 0..MARKERS_SKIPPED_MAX {
        if !header.attributes.is_control() {
            return Ok(Unread::Batch(header));
        }
        match cluster.batch_header(leader, &position.0, header.next_offset())? {
            Some(next) => header = next,
            None => return Ok(Unread::OnlyMarkers),
        }
    }
    Ok(Unread::Unknown)
}

/// The batch at the position, or the first batch of the log if retention has deleted the position.
fn next_batch(
    cluster: &mut Cluster,
    leader: &Broker,
    (name, offset): &Position,
) -> Result<Option<RecordBatchHeader>, ClientError> {
    match cluster.batch_header(leader, name, *offset) {
        Err(error) if is_out_of_range(&error) => match cluster
            .offsets_on(leader, &[name], OffsetAt::Earliest)?
            .pop()
        {
            Some((_, start)) => cluster.batch_header(leader, name, start),
            None => Ok(None),
        },
        answer => answer,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_in_seconds_is_the_oldest_age_and_unknown_if_one_age_is_missing() {
        let name = |index| TopicPartition::new("t", index);
        let committed = (0..4).map(|index| (name(index), Offset(10))).collect();
        // Partition 2 has no lag, and partition 3 no longer exists.
        let ends = [(0, 11), (1, 50), (2, 10)].map(|(index, end)| (name(index), Some(Offset(end))));
        let ends = Ends::from(ends);
        let mut ages = BTreeMap::from([((name(0), Offset(10)), 60.0)]);
        assert_eq!(oldest(&committed, &ends, &ages), None);
        ages.insert((name(1), Offset(10)), 2.0);
        assert_eq!(oldest(&committed, &ends, &ages), Some(60.0));
        assert_eq!(oldest(&Committed::new(), &ends, &ages), None);
    }
}
