//! `/partitions`: the partitions of all topics, filtered by topic name, state and broker. A topic's page has the same table.

use std::cmp::Reverse;

use maud::{Html, html};
use serde::Serialize;

use super::{Context, Page, PageError, ids};
use crate::console::html::parts::{self, Tone, badge};
use crate::console::html::table::Column::{Number, Sorted, Text};
use crate::console::html::table::{pager, search, table, tabs};
use crate::console::html::units::{byte_rate, count, known, rate, size};
use crate::console::query::{Paged, Query};
use crate::console::survey::{Coverage, Logs, Surveyed};
use corelog_base::model::NodeId;
use corelog_client::metadata::TopicPartition;
use corelog_metadata::health::{PartitionState, ProblemKind, TopicState};

#[derive(Serialize)]
pub struct Partitions {
    partitions: Paged<PartitionRow>,
    survey: Coverage,
}

/// The health of a partition. The variants are ordered with the most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    Offline,
    UnderMinIsr,
    UnderReplicated,
    Healthy,
}

#[derive(Serialize)]
pub(super) struct PartitionRow {
    topic: String,
    partition: i32,
    state: State,
    leader: Option<i32>,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    min_in_sync: usize,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
    #[serde(flatten)]
    volume: Volume,
}

/// The size and the produce rate of a partition or a topic. `null`: a broker did not report it.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Volume {
    /// The size on local disk of the partition's largest replica. For a topic, this is summed over its partitions.
    pub(super) size_bytes: Option<u64>,
    pub(super) replicated_bytes: Option<u64>,
    /// The size in tiered storage. Also `null` if the topic has no remote storage.
    pub(super) remote_bytes: Option<u64>,
    /// The size of the sealed segments that are not in the remote store yet.
    pub(super) upload_lag_bytes: Option<u64>,
    pub(super) records_per_second: Option<f64>,
    /// The growth rate of the leader's log, or an estimate if records were deleted between the two size measurements.
    pub(super) bytes_per_second: Option<f64>,
}

impl State {
    pub(super) fn of(partition: &PartitionState) -> Self {
        match ProblemKind::of_partition(partition) {
            None => Self::Healthy,
            Some(ProblemKind::Offline) => Self::Offline,
            Some(ProblemKind::UnderMinIsr | ProblemKind::UnverifiedLeader) => Self::UnderMinIsr,
            Some(_) => Self::UnderReplicated,
        }
    }

    /// Whether a value of the parameter `state` selects this state.
    fn is_selected_by(self, parameter: &str) -> bool {
        match parameter {
            "offline" => self == Self::Offline,
            "under_min_isr" => self == Self::UnderMinIsr,
            "under_replicated" => self == Self::UnderReplicated,
            _ => true,
        }
    }

    pub(super) fn badge(self) -> Html {
        match self {
            Self::Offline => badge(Tone::Bad, "offline"),
            Self::UnderMinIsr => badge(Tone::Bad, "below min ISR"),
            Self::UnderReplicated => badge(Tone::Warn, "under-replicated"),
            Self::Healthy => badge(Tone::Good, "healthy"),
        }
    }
}

impl Volume {
    pub(super) fn of(logs: Option<&Logs>, topic: &str, partitions: &[PartitionState]) -> Self {
        let Some(logs) = logs else {
            return Self::default();
        };
        let names = || {
            partitions
                .iter()
                .map(|partition| TopicPartition::new(topic, partition.index))
        };
        let size = logs.sizes().of(names());
        Self {
            size_bytes: size.map(|size| size.size_bytes),
            replicated_bytes: size.map(|size| size.replicated_bytes),
            remote_bytes: names()
                .map(|name| Some(logs.tiers(&name)?.remote_bytes))
                .sum(),
            upload_lag_bytes: names()
                .map(|name| Some(logs.tiers(&name)?.upload_lag_bytes))
                .sum(),
            records_per_second: names().map(|name| logs.records_per_second(&name)).sum(),
            bytes_per_second: names().map(|name| logs.bytes_per_second(&name)).sum(),
        }
    }

    /// Sorts `rows`, the largest first, if the query parameter `sort` is `size`, `records` or `bytes`. Any other value keeps their order.
    pub(super) fn sort<T>(rows: &mut [T], query: &Query, volume: impl Fn(&T) -> Self) {
        let key: fn(Self) -> Option<u64> = match query.get("sort") {
            "size" => |volume| volume.size_bytes,
            "records" => |volume| volume.records_per_second.map(|rate| (rate * 1e3) as u64),
            "bytes" => |volume| volume.bytes_per_second.map(|rate| rate as u64),
            _ => return,
        };
        rows.sort_by_cached_key(|row| Reverse(key(volume(row))));
    }

    pub(super) fn cells(&self) -> Html {
        html! {
            td.n {
                (known(self.size_bytes, size))
                @if let Some(bytes) = self.remote_bytes { br; small { (size(bytes)) " remote" } }
                @if let Some(bytes @ 1..) = self.upload_lag_bytes { br; small { (size(bytes)) " upload lag" } }
            }
            td.n { (known(self.records_per_second, rate)) }
            td.n { (known(self.bytes_per_second, byte_rate)) }
        }
    }
}

pub fn build(context: &Context, logs: &Surveyed<Logs>) -> Result<Partitions, PageError> {
    let (topics, matches) = (context.topic_states()?, context.query.search());
    let topics = topics.iter().filter(|topic| matches(&topic.name));
    Ok(Partitions {
        partitions: rows(topics, &context.query, logs.data()),
        survey: logs.coverage(),
    })
}

/// Builds one page of partition rows, filtered and sorted by the query parameters `state`, `broker`, `sort` and `page`.
pub(super) fn rows<'a>(
    topics: impl Iterator<Item = &'a TopicState>,
    query: &Query,
    logs: Option<&Logs>,
) -> Paged<PartitionRow> {
    let (state, broker) = (
        query.get("state"),
        query.get("broker").parse().ok().map(NodeId),
    );
    let mut selected: Vec<_> = topics
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| (topic.name.as_str(), partition))
        })
        .filter(|(_, partition)| State::of(partition).is_selected_by(state))
        .filter(|(_, partition)| broker.is_none_or(|broker| partition.replicas.contains(&broker)))
        .collect();
    let volume = |topic, partition| Volume::of(logs, topic, std::slice::from_ref(partition));
    Volume::sort(&mut selected, query, |&(topic, partition)| {
        volume(topic, partition)
    });
    query.page_of(selected).map(|(topic, partition)| {
        let name = TopicPartition::new(topic, partition.index);
        PartitionRow {
            partition: partition.index,
            state: State::of(partition),
            leader: partition.leader.map(|node| node.0),
            replicas: ids(&partition.replicas),
            in_sync: ids(&partition.isr),
            min_in_sync: partition.min_isr,
            start_offset: logs.and_then(|logs| logs.start(&name)),
            end_offset: logs.and_then(|logs| logs.end(&name)),
            volume: volume(topic, partition),
            topic: name.topic,
        }
    })
}

pub(super) fn state_tabs(query: &Query) -> Html {
    let choices = [
        ("All", ""),
        ("Offline", "offline"),
        ("Below min ISR", "under_min_isr"),
        ("Under-replicated", "under_replicated"),
    ];
    tabs(query, "state", &choices)
}

/// Whether a partition table covers one topic or all. The table of one topic has no topic column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    OneTopic,
    AllTopics,
}

pub(super) fn paged_table(query: &Query, partitions: &Paged<PartitionRow>, scope: Scope) -> Html {
    let columns = [
        Text("Topic"),
        Number("Partition"),
        Text("State"),
        Number("Leader"),
        Text("Replicas"),
        Text("ISR"),
        Number("Start"),
        Number("End"),
        Sorted("Size", query, "size"),
        Sorted("Records in", query, "records"),
        Sorted("Bytes in", query, "bytes"),
    ];
    let cells = |row: &PartitionRow| {
        html! {
            @if scope == Scope::AllTopics { td { (parts::topic_link(&row.topic)) } }
            td.n { (row.partition) }
            td { (row.state.badge()) }
            td.n { (row.leader.map_or("none".to_owned(), |leader| leader.to_string())) }
            td {
                @for replica in &row.replicas {
                    (badge(Tone::Bad.when(!row.in_sync.contains(replica)), &replica.to_string()))
                }
            }
            td { (parts::ids(&row.in_sync)) " " small { "min " (row.min_in_sync) } }
            td.n { (known(row.start_offset, count)) }
            td.n { (known(row.end_offset, count)) }
            (row.volume.cells())
        }
    };
    html! {
        (table(&columns[usize::from(scope == Scope::OneTopic)..], &partitions.rows, "No partition matches.", cells))
        (pager(query, partitions))
    }
}

impl Page for Partitions {
    fn title(&self) -> String {
        "Partitions".to_owned()
    }

    fn coverage(&self) -> Option<&Coverage> {
        Some(&self.survey)
    }

    fn body(&self, query: &Query) -> Html {
        html! {
            @if let Ok(broker) = query.get("broker").parse::<i32>() {
                p.notice { "Only partitions with a replica on broker " (broker) ". " a href=(query.link_with("broker", "")) { "Show all" } }
            }
            div.tools { (search(query, "Topic name")) (state_tabs(query)) }
            (paged_table(query, &self.partitions, Scope::AllTopics))
        }
    }
}
