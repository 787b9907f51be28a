//! `/mirrors`: the lag of each mirror partition and why it has stopped, the most urgent first.

use std::cmp::Reverse;

use maud::{Html, html};
use serde::Serialize;

use super::{Context, Page, PageError};
use crate::console::html::parts::{self, Tone, badge, fact, toned_fact};
use crate::console::html::table::Column::{Number, Text};
use crate::console::html::table::{pager, search, table};
use crate::console::html::units::{count, duration, known, length};
use crate::console::query::{Paged, Query};
use crate::console::survey::{Coverage, Surveyed};
use corelog_metadata::authorizer::{Operation, Resource};
use corelog_mirror::STATE_TOPIC;
use corelog_mirror::status::{PartitionStatus, SourceStatus, State, Status, UnmirroredTopic};

#[derive(Serialize)]
pub struct Mirrors {
    /// Like `warnings`, empty unless the viewer may read the mirror's state topic.
    sources: Vec<SourceStatus>,
    warnings: Vec<String>,
    lag: i64,
    problem_count: usize,
    partitions: Paged<PartitionStatus>,
    unmirrored_topics: Vec<UnmirroredTopic>,
    survey: Coverage,
}

pub fn build(
    context: &Context,
    surveyed: &Surveyed<Result<Status, String>>,
) -> Result<Mirrors, PageError> {
    let pending = Ok(Status::default());
    let status = surveyed
        .data()
        .unwrap_or(&pending)
        .as_ref()
        .map_err(|error| PageError::unavailable(error))?;
    let matches = context.query.search();
    let is_shown = |topic: &str| matches(topic) && context.viewer.sees_topic(topic);
    let mut rows: Vec<_> = status
        .partitions
        .iter()
        .filter(|row| is_shown(&row.topic))
        .collect();
    rows.sort_by_key(|row| (!row.needs_operator(), row.state, Reverse(row.lag)));
    let (sources, warnings) = if context
        .viewer
        .may(Operation::Read, Resource::Topic(STATE_TOPIC))
    {
        (status.sources.clone(), status.warnings.clone())
    } else {
        Default::default()
    };
    Ok(Mirrors {
        sources,
        warnings,
        lag: rows
            .iter()
            .filter_map(|row| row.lag)
            .fold(0, i64::saturating_add),
        problem_count: rows.iter().filter(|row| row.needs_operator()).count(),
        partitions: context.query.page_of(rows).map(PartitionStatus::clone),
        unmirrored_topics: status
            .unmirrored_topics
            .iter()
            .filter(|row| is_shown(&row.topic))
            .cloned()
            .collect(),
        survey: surveyed.coverage(),
    })
}

fn tone(row: &PartitionStatus) -> Tone {
    match row.state {
        _ if row.needs_operator() => Tone::Bad,
        State::Waiting => Tone::Warn,
        State::Copying => Tone::Good,
        _ => Tone::Plain,
    }
}

impl Page for Mirrors {
    fn title(&self) -> String {
        "Mirrors".to_owned()
    }

    fn coverage(&self) -> Option<&Coverage> {
        Some(&self.survey)
    }

    fn body(&self, query: &Query) -> Html {
        let columns = [
            Text("Topic"),
            Number("Partition"),
            Text("State"),
            Number("Lag in offsets"),
            Number("Lag in time"),
            Number("Source end"),
            Number("Copied end"),
            Text("Note"),
        ];
        html! {
            @for source in &self.sources {
                p.notice.warn[!source.is_mirror_running] {
                    "The mirror from " (parts::name(&source.addresses.join(", ")))
                    @if source.is_mirror_running { " is running" } @else { " is not running" }
                    ". It reported " (duration(source.report_age_seconds.floor())) " ago."
                }
            }
            @for warning in &self.warnings { p.notice.warn { (parts::name(warning)) } }
            @for row in &self.unmirrored_topics {
                p.notice.warn { strong { (parts::name(&row.topic)) " is not mirrored" } ": " (parts::name(&row.problem.message)) }
            }
            dl.tiles {
                (fact("partitions", length(self.partitions.total)))
                (toned_fact(Tone::Bad.when(self.problem_count > 0), "need attention", length(self.problem_count)))
                (fact("lag in offsets", count(self.lag)))
            }
            div.tools { (search(query, "Topic")) }
            (table(&columns, &self.partitions.rows, "No mirror topics found.", |row| html! {
                td { (parts::topic_link(&row.topic)) }
                td.n { (row.partition) }
                td { (badge(tone(row), row.state.name())) }
                td.n { (known(row.lag, count)) }
                td.n { (known(row.lag_seconds, duration)) }
                td.n { (known(row.source_end, count)) }
                td.n { (known(row.copied_end, count)) }
                td { (parts::name(&row.explanation())) }
            }))
            (pager(query, &self.partitions))
        }
    }
}
