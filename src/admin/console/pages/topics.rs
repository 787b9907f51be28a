//! `/topics`: all topics with their state, size and produce rate.

use maud::{Html, html};
use serde::Serialize;

use super::partitions::{State, Volume};
use super::{Context, Page, PageError};
use crate::console::html::parts;
use crate::console::html::table::Column::{Number, Sorted, Text};
use crate::console::html::table::{pager, search, table};
use crate::console::html::units::{known, length, size};
use crate::console::query::{Paged, Query};
use crate::console::survey::{Coverage, Logs, Surveyed};
use corelog_base::model::internal_topic::is_internal;
use corelog_metadata::health::{ProblemKind, TopicState};

#[derive(Serialize)]
pub struct Topics {
    topics: Paged<TopicRow>,
    survey: Coverage,
}

#[derive(Serialize)]
pub(super) struct TopicRow {
    pub(super) name: String,
    internal: bool,
    /// The most severe state among the topic's partitions.
    pub(super) state: State,
    pub(super) partition_count: usize,
    unhealthy_partition_count: usize,
    pub(super) replication_factor: usize,
    #[serde(flatten)]
    pub(super) volume: Volume,
}

pub fn build(context: &Context, logs: &Surveyed<Logs>) -> Result<Topics, PageError> {
    let (mut topics, matches) = (context.topic_states()?, context.query.search());
    topics.retain(|topic| matches(&topic.name));
    topics.sort_by_cached_key(|topic| (worst_state(topic), is_internal(&topic.name)));
    Volume::sort(&mut topics, &context.query, |topic| {
        Volume::of(logs.data(), &topic.name, &topic.partitions)
    });
    Ok(Topics {
        topics: context
            .query
            .page_of(topics)
            .map(|topic| TopicRow::of(&topic, logs.data())),
        survey: logs.coverage(),
    })
}

fn worst_state(topic: &TopicState) -> State {
    topic
        .partitions
        .iter()
        .map(State::of)
        .min()
        .unwrap_or(State::Healthy)
}

impl TopicRow {
    pub(super) fn of(topic: &TopicState, logs: Option<&Logs>) -> Self {
        let partitions = || topic.partitions.iter();
        Self {
            name: topic.name.clone(),
            internal: is_internal(&topic.name),
            state: worst_state(topic),
            partition_count: topic.partitions.len(),
            unhealthy_partition_count: partitions().filter_map(ProblemKind::of_partition).count(),
            replication_factor: partitions()
                .map(|partition| partition.replicas.len())
                .max()
                .unwrap_or(0),
            volume: Volume::of(logs, &topic.name, &topic.partitions),
        }
    }
}

impl Page for Topics {
    fn title(&self) -> String {
        "Topics".to_owned()
    }

    fn coverage(&self) -> Option<&Coverage> {
        Some(&self.survey)
    }

    fn body(&self, query: &Query) -> Html {
        let columns = [
            Text("Topic"),
            Text("State"),
            Number("Partitions"),
            Number("Replication factor"),
            Sorted("Size", query, "size"),
            Sorted("Records in", query, "records"),
            Sorted("Bytes in", query, "bytes"),
            Number("All replicas"),
        ];
        html! {
            div.tools { (search(query, "Topic name")) }
            (table(&columns, &self.topics.rows, "No topics found.", |row| html! {
                td { (parts::topic_link(&row.name)) @if row.internal { " " small { "internal" } } }
                td {
                    (row.state.badge())
                    @if row.unhealthy_partition_count > 0 { " " small { (length(row.unhealthy_partition_count)) " not healthy" } }
                }
                td.n { (length(row.partition_count)) }
                td.n { (row.replication_factor) }
                (row.volume.cells())
                td.n { (known(row.volume.replicated_bytes, size)) }
            }))
            (pager(query, &self.topics))
        }
    }
}
