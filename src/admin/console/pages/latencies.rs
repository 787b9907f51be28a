//! The tables of requests and of latencies since the node started.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::ApiKey;
use maud::{Html, html};
use serde::Serialize;

use crate::console::html::table::Column::{Number, Text};
use crate::console::html::table::table;
use crate::console::html::units::{count, known, latency, size};
use crate::metrics_page::api_name;
use corelog_base::metrics::{ApiMetrics, Latency, LatencyHistogram, ShardMetricValues, Stage};

#[derive(Serialize)]
pub(super) struct Latencies {
    requests: Vec<RequestRow>,
    /// The latencies of the stages of Produce and Fetch.
    stages: Vec<StageRow>,
    disk: Vec<DiskRow>,
}

#[derive(Serialize)]
struct RequestRow {
    api: String,
    bytes_in: u64,
    bytes_out: u64,
    errors: u64,
    #[serde(flatten)]
    latency: Percentiles,
}

#[derive(Serialize)]
struct StageRow {
    api: String,
    stage: &'static str,
    #[serde(skip)]
    meaning: &'static str,
    #[serde(flatten)]
    latency: Percentiles,
}

#[derive(Serialize)]
struct DiskRow {
    operation: &'static str,
    #[serde(flatten)]
    latency: Percentiles,
}

/// The latency percentiles of one histogram. They are `null` if `count` is 0.
#[derive(Serialize)]
struct Percentiles {
    count: u64,
    p50_seconds: Option<f64>,
    p99_seconds: Option<f64>,
    p999_seconds: Option<f64>,
    max_seconds: Option<f64>,
}

impl Percentiles {
    fn of<'a>(histograms: impl Iterator<Item = &'a LatencyHistogram>) -> Self {
        let mut merged = LatencyHistogram::empty_merged();
        histograms.for_each(|histogram| histogram.add_to(&mut merged));
        let at = |quantile| {
            (!merged.is_empty()).then(|| merged.value_at_quantile(quantile) as f64 / 1e9)
        };
        Self {
            count: merged.len(),
            p50_seconds: at(0.5),
            p99_seconds: at(0.99),
            p999_seconds: at(0.999),
            max_seconds: at(1.0),
        }
    }

    fn cells(&self) -> Html {
        html! {
            td.n { (count(self.count)) }
            @for seconds in [self.p50_seconds, self.p99_seconds, self.p999_seconds, self.max_seconds] {
                td.n { (known(seconds, latency)) }
            }
        }
    }
}

impl Latencies {
    pub(super) fn of(shards: &[Arc<ShardMetricValues>]) -> Self {
        let mut apis: BTreeMap<i16, Vec<&ApiMetrics>> = BTreeMap::new();
        for (key, api) in shards.iter().flat_map(|shard| shard.apis()) {
            apis.entry(key).or_default().push(api);
        }
        let (mut requests, mut stages) = (Vec::new(), Vec::new());
        for (key, shards) in apis {
            let sum = |read: fn(&ApiMetrics) -> u64| shards.iter().map(|api| read(api)).sum();
            let of_stage = |stage| Percentiles::of(shards.iter().map(|api| api.stage(stage)));
            requests.push(RequestRow {
                api: api_name(key),
                bytes_in: sum(ApiMetrics::bytes_in),
                bytes_out: sum(ApiMetrics::bytes_out),
                errors: sum(|api| api.errors().map(|(_, count)| count).sum()),
                latency: of_stage(Stage::Total),
            });
            if [ApiKey::Produce as i16, ApiKey::Fetch as i16].contains(&key) {
                stages.extend(Stage::ALL.iter().map(|&stage| StageRow {
                    api: api_name(key),
                    stage: stage.name(),
                    meaning: stage.help(),
                    latency: of_stage(stage),
                }));
            }
        }
        stages.retain(|row| row.latency.count > 0);
        let disk = Latency::ALL.iter().map(|&operation| DiskRow {
            operation: operation.name(),
            latency: Percentiles::of(shards.iter().map(|shard| shard.latency(operation))),
        });
        Self {
            requests,
            stages,
            disk: disk.collect(),
        }
    }

    pub(super) fn tables(&self) -> Html {
        let times = ["Count", "p50", "p99", "p99.9", "Max"].map(Number);
        let stages = [&[Text("API"), Text("Stage")], &times[..]].concat();
        let requests = [
            &[Text("API")],
            &times[..],
            &["In", "Out", "Errors"].map(Number),
        ]
        .concat();
        let disk = [&[Text("Operation")], &times[..]].concat();
        html! {
            h2 { "Latency by stage" small { "since the start" } }
            (table(&stages, &self.stages, "No produce or fetch requests yet.", |row| html! {
                td { (row.api) } td title=(row.meaning) { (row.stage) } (row.latency.cells())
            }))
            h2 { "Requests" small { "since the start" } }
            (table(&requests, &self.requests, "No requests yet.", |row| html! {
                td { (row.api) } (row.latency.cells())
                td.n { (size(row.bytes_in)) } td.n { (size(row.bytes_out)) } td.n { (count(row.errors)) }
            }))
            h2 { "Disk operations" small { "since the start" } }
            (table(&disk, &self.disk, "", |row| html! { td { (row.operation.replace('_', " ")) } (row.latency.cells()) }))
        }
    }
}
