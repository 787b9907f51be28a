//! `/topics/NAME`: the partitions and configs of one topic.

use maud::{Html, html};
use serde::Serialize;

use super::partitions::{self, PartitionRow, Scope};
use super::topics::TopicRow;
use super::{Context, Page, PageError};
use crate::cluster_state::topic_state;
use crate::console::html::parts::{self, Tone, badge, fact};
use crate::console::html::table::Column::Text;
use crate::console::html::table::table;
use crate::console::html::units::{byte_rate, known, length, rate, size};
use crate::console::query::{Paged, Query, link};
use crate::console::records::VISIBLE_CONFIG;
use crate::console::survey::{Coverage, Logs, Surveyed};
use corelog_base::config::Source;
use corelog_base::model::mirror::{MIRROR_CONFIG, MirrorState};
use corelog_metadata::Topic;
use corelog_metadata::authorizer::{Operation, Resource};

#[derive(Serialize)]
pub struct TopicPage {
    #[serde(flatten)]
    summary: TopicRow,
    id: String,
    partitions: Paged<PartitionRow>,
    /// The topic's overrides first, then the inherited configs with this node's values. Empty if the viewer lacks DescribeConfigs on the topic.
    configs: Vec<ConfigRow>,
    /// Whether `admin.records.visible` lets this viewer browse records.
    records_visible: bool,
    /// The records and the hot keys need Read on the topic.
    #[serde(skip)]
    may_read: bool,
    /// `copying`, `fenced` or `promoted`, or `null` if the topic was never a mirror.
    mirror_state: Option<&'static str>,
    survey: Coverage,
}

#[derive(Serialize)]
struct ConfigRow {
    name: &'static str,
    value: Option<String>,
    /// Where the value comes from: `topic`, `broker`, `cluster`, `static` or `default`.
    source: &'static str,
}

pub fn build(
    context: &Context,
    topic: &Topic,
    logs: &Surveyed<Logs>,
) -> Result<TopicPage, PageError> {
    let image = &context.view()?.image;
    let config = image.config_of(&context.console.node.config)?;
    let state = topic_state(topic, image.nodes(), &config)?;
    let mut configs = config.describe_topic(&topic.overrides, topic.replication_factor());
    if !context.viewer.may(
        Operation::DescribeConfigs,
        Resource::Topic(topic.name.as_str()),
    ) {
        configs.clear();
    }
    configs.sort_by_key(|entry| (entry.source != Source::Topic, entry.setting.name));
    let configs = configs.into_iter().map(|entry| ConfigRow {
        name: entry.setting.name,
        value: entry.value,
        source: match entry.source {
            Source::Topic => "topic",
            Source::Group => "group",
            Source::DynamicBroker => "broker",
            Source::DynamicDefault => "cluster",
            Source::Static => "static",
            Source::Default => "default",
        },
    });
    Ok(TopicPage {
        summary: TopicRow::of(&state, logs.data()),
        id: topic.id.to_string(),
        partitions: partitions::rows([&state].into_iter(), &context.query, logs.data()),
        configs: configs.collect(),
        records_visible: context
            .console
            .records
            .are_visible_to(&context.viewer, context.is_forwarded),
        may_read: context
            .viewer
            .may(Operation::Read, Resource::Topic(topic.name.as_str())),
        mirror_state: topic
            .overrides
            .get(MIRROR_CONFIG)
            .and_then(MirrorState::of_config)
            .map(MirrorState::name),
        survey: logs.coverage(),
    })
}

impl Page for TopicPage {
    fn title(&self) -> String {
        format!("Topic {}", self.summary.name)
    }

    fn coverage(&self) -> Option<&Coverage> {
        Some(&self.survey)
    }

    fn body(&self, query: &Query) -> Html {
        let (topic, volume) = (&self.summary, &self.summary.volume);
        html! {
            div.tools {
                span { (topic.state.badge()) " " small { "id " (self.id) } }
                span.links {
                    @if self.may_read && self.records_visible { a.button href={ "/topics/" (topic.name) "/records" } { "Records" } }
                    @if self.may_read { a.button href={ "/topics/" (topic.name) "/hot" } { "Hot partitions and keys" } }
                    a.button href=(link("/groups", [("topic", topic.name.as_str())])) { "Groups" }
                }
            }
            @if self.mirror_state.is_some_and(|state| state != MirrorState::Promoted.name()) {
                p.notice {
                    "This topic is a mirror, and refuses producers until " code { "corelog mirror promote" } ". "
                    a href=(link("/mirrors", [("q", topic.name.as_str())])) { "Show its lag" }
                }
            }
            @if self.may_read && !self.records_visible {
                p.hint { "To browse records here, start this node with " code { (VISIBLE_CONFIG) "=true" } "." }
            }
            dl.tiles {
                (fact("partitions", length(topic.partition_count)))
                (fact("replication factor", topic.replication_factor))
                (fact(volume.remote_bytes.map_or("size", |_| "local size"), known(volume.size_bytes, size)))
                (fact("all replicas", known(volume.replicated_bytes, size)))
                @if let Some(bytes) = volume.remote_bytes { (fact("remote size", size(bytes))) }
                @if let Some(bytes) = volume.upload_lag_bytes { (fact("upload lag", size(bytes))) }
                (fact("records in", known(volume.records_per_second, rate)))
                (fact("bytes in", known(volume.bytes_per_second, byte_rate)))
            }
            h2 { "Partitions" }
            div.tools { (partitions::state_tabs(query)) }
            (partitions::paged_table(query, &self.partitions, Scope::OneTopic))
            h2 { "Configs" }
            (table(&[Text("Name"), Text("Value"), Text("Source")], &self.configs, "The configs need DescribeConfigs on this topic.", |row| html! {
                td { (parts::name(row.name)) }
                td { (parts::name(row.value.as_deref().unwrap_or_default())) }
                td { @if row.source == "default" { small { (row.source) } } @else { (badge(Tone::Plain, row.source)) } }
            }))
        }
    }
}
