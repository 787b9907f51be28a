//! `/groups`: all consumer groups and share groups, the largest lag first.

use maud::{Html, html};
use serde::Serialize;

use super::{Context, Page};
use crate::console::html::parts::{self, Tone, badge};
use crate::console::html::table::Column::{Number, Text};
use crate::console::html::table::{pager, search, table};
use crate::console::html::units::{count, duration, known, length};
use crate::console::query::{Paged, Query, link};
use crate::console::survey::{Coverage, GroupSummary, Surveyed};
use corelog_base::model::counted;
use corelog_base::model::internal_topic::OFFSETS_TOPIC;

const TOPICS_NAMED_MAX: usize = 2;

#[derive(Serialize)]
pub struct Groups {
    groups: Paged<GroupSummary>,
    /// The number of offline partitions of `__consumer_offsets`. No broker lists the groups of such a partition.
    offline_partition_count: usize,
    #[serde(skip)]
    sees_offsets_topic: bool,
    survey: Coverage,
}

pub fn build(context: &Context, groups: &Surveyed<Vec<GroupSummary>>) -> Groups {
    let (matches, topic) = (context.query.search(), context.query.get("topic"));
    let viewer = &context.viewer;
    let all = groups.data().into_iter().flatten();
    let mut selected: Vec<_> = all
        .filter(|group| matches(&group.group) && viewer.sees_group(&group.group))
        .map(|group| group.visible_to(viewer))
        .filter(|group| topic.is_empty() || group.topics.iter().any(|name| name == topic))
        .collect();
    selected.sort_by(|one, other| {
        (other.lag.records.cmp(&one.lag.records)).then_with(|| one.group.cmp(&other.group))
    });
    Groups {
        groups: context.query.page_of(selected),
        sees_offsets_topic: viewer.sees_topic(OFFSETS_TOPIC),
        offline_partition_count: offline_partition_count(context).unwrap_or(0),
        survey: groups.coverage(),
    }
}

fn offline_partition_count(context: &Context) -> Option<usize> {
    let image = &context.view.as_ref()?.image;
    let partitions = image.topic(OFFSETS_TOPIC)?.partitions.iter();
    let offline = partitions.filter(|partition| {
        partition
            .leader
            .is_none_or(|leader| !image.nodes().serves(leader))
    });
    Some(offline.count())
}

pub(super) fn state_badge(state: &str) -> Html {
    let tone = match state {
        "Stable" => Tone::Good,
        "Empty" => Tone::Plain,
        _ => Tone::Warn,
    };
    badge(tone, state)
}

impl Page for Groups {
    fn title(&self) -> String {
        "Consumer groups".to_owned()
    }

    fn coverage(&self) -> Option<&Coverage> {
        Some(&self.survey)
    }

    fn body(&self, query: &Query) -> Html {
        let mut columns = vec![
            Text("Group"),
            Text("State"),
            Number("Lag in records"),
            Number("Lag in time"),
            Number("Members"),
            Text("Topics"),
            Text("Type"),
            Number("Coordinator"),
        ];
        let has_totals = self.groups.rows.iter().any(|row| row.totals.is_some());
        if has_totals {
            columns.extend([Number("Redeliveries"), Number("Given up")]);
        }
        html! {
            @if self.offline_partition_count > 0 {
                p.notice.warn {
                    "Groups may be missing from this list, because "
                    @if self.sees_offsets_topic { (parts::topic_link(OFFSETS_TOPIC)) } @else { (OFFSETS_TOPIC) }
                    " has " (counted(self.offline_partition_count, "offline partition")) "."
                }
            }
            @if !query.get("topic").is_empty() {
                p.notice {
                    "Only groups that read " (parts::name(query.get("topic"))) ". "
                    a href=(query.link_with("topic", "")) { "Show all" }
                }
            }
            div.tools { (search(query, "Group id")) }
            (table(&columns, &self.groups.rows, "No groups found.", |row| html! {
                td { a href=(link("/group", [("id", row.group.as_str())])) { (parts::name(&row.group)) } }
                td { (state_badge(&row.state)) }
                td.n { (known(row.lag.records, count)) }
                td.n { (known(row.lag.seconds, duration)) }
                td.n { (known(row.member_count, length)) }
                td {
                    @for (index, topic) in row.topics.iter().take(TOPICS_NAMED_MAX).enumerate() {
                        @if index > 0 { ", " }
                        (parts::topic_link(topic))
                    }
                    @if row.topics.len() > TOPICS_NAMED_MAX { " " small { "and " (length(row.topics.len() - TOPICS_NAMED_MAX)) " more" } }
                }
                td { (row.group_type) }
                td.n { (row.coordinator) }
                @if has_totals {
                    @let totals = row.totals.unwrap_or_default();
                    td.n { (known(totals.redeliveries, count)) }
                    td.n { (known(totals.given_up, count)) }
                }
            }))
            (pager(query, &self.groups))
        }
    }
}
