//! `/moves`: the reassignments in progress.

use maud::{Html, html};
use serde::Serialize;

use super::{Context, Page, PageError, ids};
use crate::console::html::parts::{self, Tone, fact};
use crate::console::html::table::Column::{Number, Text};
use crate::console::html::table::{pager, search, table};
use crate::console::html::units::{UNKNOWN, known, length, size};
use crate::console::query::{Paged, Query};
use crate::console::survey::{Coverage, Logs, Surveyed};
use corelog_client::metadata::TopicPartition;
use corelog_metadata::health::ConnectionFlags;
use corelog_metadata::{MetadataImage, Partition};

#[derive(Serialize)]
pub struct Moves {
    /// The bytes left to copy, summed over the reassignments that match the search. `null` if the size of any of them is unknown.
    remaining_bytes: Option<u64>,
    moves: Paged<MoveRow>,
    /// How old and how complete the brokers' size reports are. `null` without reassignments, because the brokers are then not asked.
    survey: Option<Coverage>,
    #[serde(skip)]
    flags: ConnectionFlags,
}

#[derive(Serialize)]
struct MoveRow {
    topic: String,
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
    /// The bytes to copy in all: the size of the leader's log times the number of new replicas.
    total_bytes: Option<u64>,
    remaining_bytes: Option<u64>,
}

pub fn has_moves(image: &MetadataImage) -> bool {
    image
        .topics()
        .any(|topic| topic.partitions.iter().any(Partition::is_reassigning))
}

pub fn build(context: &Context, logs: Option<&Surveyed<Logs>>) -> Result<Moves, PageError> {
    let (mut moves, matches) = (Vec::new(), context.query.search());
    for topic in context.view()?.image.topics().filter(|topic| {
        matches(topic.name.as_str()) && context.viewer.sees_topic(topic.name.as_str())
    }) {
        for (index, partition) in (0..).zip(topic.partitions.iter()) {
            if partition.is_reassigning() {
                let name = TopicPartition::new(topic.name.as_str(), index);
                moves.push(MoveRow::of(name, partition, logs.and_then(Surveyed::data)));
            }
        }
    }
    Ok(Moves {
        flags: context.connection_flags(),
        remaining_bytes: moves.iter().map(|row| row.remaining_bytes).sum(),
        moves: context.query.page_of(moves),
        survey: logs.map(Surveyed::coverage),
    })
}

impl MoveRow {
    fn of(name: TopicPartition, partition: &Partition, logs: Option<&Logs>) -> Self {
        let size_on = |broker| logs?.sizes().of_replica(&name, broker);
        let leader_bytes = partition.leader.and_then(size_on);
        let behind = partition
            .adding
            .iter()
            .filter(|broker| !partition.isr.contains(broker));
        Self {
            partition: name.partition,
            from: ids(partition.original_replicas()),
            to: ids(partition.target_replicas()),
            adding: ids(&partition.adding),
            removing: ids(&partition.removing),
            total_bytes: leader_bytes.map(|bytes| bytes * partition.adding.len() as u64),
            remaining_bytes: leader_bytes.map(|bytes| {
                behind
                    .map(|broker| bytes.saturating_sub(size_on(*broker).unwrap_or(0)))
                    .sum()
            }),
            topic: name.topic,
        }
    }
}

impl Page for Moves {
    fn title(&self) -> String {
        "Moves in progress".to_owned()
    }

    fn coverage(&self) -> Option<&Coverage> {
        self.survey.as_ref()
    }

    fn body(&self, query: &Query) -> Html {
        let columns = [
            Text("Topic"),
            Number("Partition"),
            Text("From brokers"),
            Text("To brokers"),
            Text("Copied"),
            Number("To copy"),
            Number("Remaining"),
        ];
        html! {
            dl.tiles {
                (fact("partitions moving", length(self.moves.total)))
                (fact("remaining", known(self.remaining_bytes, size)))
            }
            div.tools { (search(query, "Topic name")) }
            (table(&columns, &self.moves.rows, "No moves found.", |row| html! {
                td { (parts::topic_link(&row.topic)) }
                td.n { (row.partition) }
                td { (parts::ids(&row.from)) }
                td { (parts::ids(&row.to)) }
                td {
                    @if let Some((remaining, total)) = row.remaining_bytes.zip(row.total_bytes) {
                        (parts::share(Tone::Plain, 1.0 - remaining as f64 / total.max(1) as f64))
                    } @else {
                        (UNKNOWN)
                    }
                }
                td.n { (known(row.total_bytes, size)) }
                td.n { (known(row.remaining_bytes, size)) }
            }))
            (pager(query, &self.moves))
            @if self.moves.total > 0 {
                p.hint { "Wait for the moves with " code { (self.flags.command("partition moves --wait")) } ", or cancel them with " code { (self.flags.command("partition cancel")) } "." }
            }
        }
    }
}
