//! `/group?id=ID`: the members and the lag of one consumer group or share group. The id is a parameter because it can be any text, even `..`.

use std::collections::BTreeMap;

use maud::{Html, html};
use serde::Serialize;

use super::groups::state_badge;
use super::{Context, Page, PageError};
use crate::console::html::parts::{self, Tone, badge, fact, name};
use crate::console::html::table::Column::{Number, Text};
use crate::console::html::table::{pager, search, table};
use crate::console::html::units::{count, duration, known, length};
use crate::console::query::{Paged, Query};
use crate::console::survey::{Coverage, Failure, GroupDetail, Surveyed};
use crate::viewer::Viewer;
use corelog_client::lag::{Lag, MemberLag, PartitionLag};
use corelog_client::metadata::TopicPartition;
use corelog_client::share::{SharePartitionStats, Totals};

/// The most members that the page lists. The others can be found with the search form.
const MEMBERS_LISTED_MAX: usize = 200;

#[derive(Serialize)]
pub struct GroupPage {
    group: String,
    /// Absent until the survey (the queries to the group's coordinator and the partition leaders) has finished.
    #[serde(flatten)]
    details: Option<Details>,
    survey: Coverage,
}

#[derive(Serialize)]
struct Details {
    state: String,
    #[serde(rename = "type")]
    group_type: &'static str,
    assignor: String,
    #[serde(flatten)]
    lag: Lag,
    /// The counts of redelivered and given-up records. Only share groups have them.
    #[serde(flatten)]
    totals: Option<Totals>,
    member_count: usize,
    /// Sorted with members that hold up a rebalance first, then by lag, the largest first.
    members: Vec<MemberLag>,
    partitions: Paged<PartitionRow>,
}

#[derive(Serialize)]
struct PartitionRow {
    #[serde(flatten)]
    offsets: PartitionLag,
    #[serde(flatten)]
    share: Option<SharePartitionStats>,
}

pub fn build(
    context: &Context,
    group: &Surveyed<Result<GroupDetail, Failure>>,
) -> Result<GroupPage, PageError> {
    let details = match group.data() {
        None => None,
        Some(Ok(detail)) => Some(Details::of(detail, context)),
        Some(Err(Failure::NotFound)) => {
            return Err(PageError::not_found("There is no such group."));
        }
        Some(Err(Failure::Unanswered(error))) => {
            return Err(PageError::unavailable(&format!(
                "The group's coordinator did not answer: {error}"
            )));
        }
    };
    Ok(GroupPage {
        group: context.query.get("id").to_owned(),
        details,
        survey: group.coverage(),
    })
}

impl Details {
    fn of(detail: &GroupDetail, context: &Context) -> Self {
        let query = &context.query;
        let (group, matches) = (&detail.lag, query.search());
        let total = detail.by_topic.visible_to(&context.viewer);
        let mut members = members_as_seen(detail, &context.viewer);
        members.retain(|member| {
            [&member.member_id, &member.client_id, &member.host]
                .into_iter()
                .chain(&member.instance_id)
                .any(|text| matches(text))
        });
        members.sort_by_key(|member| {
            std::cmp::Reverse((member.holds_up_rebalance, member.lag.records))
        });
        let partitions = group.partitions.iter();
        let partitions = partitions.filter(|row| context.viewer.sees_topic(&row.topic));
        let share_of = |row: &PartitionLag| {
            detail
                .share_stats
                .get(&TopicPartition::new(&row.topic, row.partition))
        };
        let partitions = partitions.filter(|row| {
            let readers = share_of(row)
                .into_iter()
                .flat_map(|share| &share.member_ids);
            matches(&row.topic) || readers.chain(&row.member_id).any(|id| matches(id))
        });
        Self {
            state: group.state.clone(),
            group_type: group.group_type,
            assignor: group.assignor.clone(),
            lag: total.lag,
            totals: detail.is_share_group.then_some(total.share),
            member_count: group.members.len(),
            members: members.into_iter().take(MEMBERS_LISTED_MAX).collect(),
            partitions: query
                .page_of(partitions.collect())
                .map(|offsets| PartitionRow {
                    offsets: offsets.clone(),
                    share: share_of(offsets).cloned(),
                }),
        }
    }
}

/// The members, with the count and the lag of only those partitions that `viewer` sees.
fn members_as_seen(detail: &GroupDetail, viewer: &Viewer) -> Vec<MemberLag> {
    let mut seen = BTreeMap::<&str, (usize, Lag)>::new();
    let rows = detail.lag.partitions.iter();
    for row in rows.filter(|row| !row.is_deleted && viewer.sees_topic(&row.topic)) {
        let share = detail
            .share_stats
            .get(&TopicPartition::new(&row.topic, row.partition));
        let readers = share.into_iter().flat_map(|share| &share.member_ids);
        for id in readers.chain(&row.member_id) {
            let (partitions, lag) = seen.entry(id).or_insert((0, Lag::ZERO));
            *partitions += 1;
            *lag = lag.plus(row.lag);
        }
    }
    let members = detail.lag.members.iter().map(|member| {
        let (partitions, lag) = seen
            .get(member.member_id.as_str())
            .copied()
            .unwrap_or((0, Lag::ZERO));
        MemberLag {
            partitions,
            lag,
            ..member.clone()
        }
    });
    members.collect()
}

impl Page for GroupPage {
    fn title(&self) -> String {
        format!("Group {}", self.group)
    }

    fn coverage(&self) -> Option<&Coverage> {
        Some(&self.survey)
    }

    fn body(&self, query: &Query) -> Html {
        let Some(group) = &self.details else {
            return html! {};
        };
        let members = [
            Text("Member"),
            Text("Client id"),
            Text("Host"),
            Number("Partitions"),
            Number("Lag in records"),
        ];
        let mut partitions = vec![
            Text("Topic"),
            Number("Partition"),
            Number("Lag in records"),
            Number("Lag in time"),
        ];
        if group.totals.is_some() {
            partitions.extend(["Start", "End", "Redeliveries", "Given up", "Members"].map(Number));
        } else {
            partitions.extend([Number("Committed"), Number("End"), Text("Member")]);
        }
        html! {
            div.tools {
                span {
                    (state_badge(&group.state)) " "
                    small { (group.group_type) @if !group.assignor.is_empty() { " · " (name(&group.assignor)) " assignor" } }
                }
                (search(query, "Topic or member"))
            }
            dl.tiles {
                (fact("lag in records", known(group.lag.records, count)))
                (fact("lag in time", known(group.lag.seconds, duration)))
                (fact("members", length(group.member_count)))
                @if let Some(totals) = group.totals {
                    (fact("redeliveries", known(totals.redeliveries, count)))
                    (fact("records given up", known(totals.given_up, count)))
                }
            }
            h2 { "Members" @if group.members.len() < group.member_count { small { (group.members.len()) " of " (group.member_count) } } }
            (table(&members, &group.members, "No members found.", |member| html! {
                td { (name(member.name())) @if member.holds_up_rebalance { " " (badge(Tone::Warn, "holds up the rebalance")) } }
                td { (name(&member.client_id)) }
                td { (name(&member.host)) }
                td.n { (length(member.partitions)) }
                td.n { (known(member.lag.records, count)) }
            }))
            h2 { "Partitions" small { "the largest lag first" } }
            (table(&partitions, &group.partitions.rows, "No partitions found.", |PartitionRow { offsets, share }| html! {
                td { (parts::topic_link(&offsets.topic)) }
                td.n { (offsets.partition) }
                td.n { (known(offsets.lag.records, count)) }
                td.n { (known(offsets.lag.seconds, duration)) }
                td.n { (known(offsets.committed, count)) }
                td.n { (known(offsets.end_offset, count)) }
                @if let Some(share) = share {
                    td.n { (known(share.totals.redeliveries, count)) }
                    td.n { (known(share.totals.given_up, count)) }
                    td.n { (length(share.member_ids.len())) }
                } @else {
                    td.clipped { (name(offsets.member_id.as_deref().unwrap_or_default())) }
                }
            }))
            (pager(query, &group.partitions))
        }
    }
}
