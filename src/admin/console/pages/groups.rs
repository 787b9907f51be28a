//! `/groups`: all consumer groups, the largest lag first.

use maud::{Markup, html};
use serde::Serialize;

use super::{Context, Page};
use crate::admin::console::html::parts::{self, Tone, badge};
use crate::admin::console::html::table::Column::{Number, Text};
use crate::admin::console::html::table::{pager, search, table};
use crate::admin::console::html::units::{count, duration, known, length};
use crate::admin::console::query::{Paged, Query, link};
use crate::admin::console::survey::{Coverage, GroupSummary, Surveyed};

const TOPICS_NAMED_MAX: usize = 2;

#[derive(Serialize)]
pub struct Groups {
    groups: Paged<GroupSummary>,
    survey: Coverage,
}

pub fn build(context: &Context, groups: &Surveyed<Vec<GroupSummary>>) -> Groups {
    let (matches, topic) = (context.query.search(), context.query.get("topic"));
    let selected = groups.data().into_iter().flatten().filter(|group| {
        matches(&group.group) && (topic.is_empty() || group.topics.iter().any(|name| name == topic))
    });
    Groups {
        groups: context
            .query
            .page_of(selected.collect())
            .map(GroupSummary::clone),
        survey: groups.coverage(),
    }
}

pub(super) fn state_badge(state: &str) -> Markup {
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

    fn body(&self, query: &Query) -> Markup {
        let columns = [
            Text("Group"),
            Text("State"),
            Number("Lag in records"),
            Number("Lag in time"),
            Number("Members"),
            Text("Topics"),
            Text("Type"),
            Number("Coordinator"),
        ];
        html! {
            @if !query.get("topic").is_empty() {
                p.notice {
                    "Only groups with a committed offset for " (parts::name(query.get("topic"))) ". "
                    a href=(query.link_with("topic", "")) { "Show all" }
                }
            }
            div.tools { (search(query, "Group id")) }
            (table(&columns, &self.groups.rows, "No groups found.", |row| html! {
                td { a href=(link("/group", [("id", row.group.as_str())])) { (parts::name(&row.group)) } }
                td { (state_badge(&row.state)) }
                td.n { (known(row.lag, count)) }
                td.n { (known(row.lag_seconds, duration)) }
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
            }))
            (pager(query, &self.groups))
        }
    }
}
