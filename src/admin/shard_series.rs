//! Encodes the metrics that every shard has: as one series for each shard, or as totals without the `shard` label.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::metrics_page::api_name;
use corelog_base::metrics::{
    ApiMetrics, Counter, Deletion, Gauge, Latency, LatencyHistogram, MetricsRegistry,
    ShardMetricValues, Stage,
};

/// The bucket bounds of every latency histogram: powers of two in nanoseconds, from 16 us to 69 s. The counts at these bounds are exact.
const OCTAVE_FIRST: u32 = 14;
const OCTAVE_LAST: u32 = 36;

/// The gauges in milliseconds that are also exported in seconds, each with the name and help text of its version in seconds.
const GAUGES_IN_SECONDS: [(Gauge, &str, &str); 4] = [
    (
        Gauge::ClockHeldMs,
        "corelog_clock_held_seconds",
        "The part of a forward clock jump that time-based retention is currently ignoring",
    ),
    (
        Gauge::FollowerLagMsMax,
        "corelog_follower_lag_max_seconds",
        "Longest time since a follower of this shard was fully caught up",
    ),
    (
        Gauge::FollowerLastFetchMsMax,
        "corelog_follower_last_fetch_max_seconds",
        "Longest time since this shard heard from one of its followers",
    ),
    (
        Gauge::MetadataLagMs,
        "corelog_metadata_lag_seconds",
        "Age of the oldest metadata update that this shard has not yet applied",
    ),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShardView {
    Each,
    Total,
}

impl ShardView {
    /// Parses the query parameter `shards` of `/metrics`, and ignores the others. `None` if its value is neither `each` nor `total`.
    pub(super) fn of_query(query: &str) -> Option<Self> {
        match query
            .split('&')
            .find_map(|parameter| parameter.strip_prefix("shards="))
        {
            None | Some("each") => Some(Self::Each),
            Some("total") => Some(Self::Total),
            Some(_) => None,
        }
    }
}

type Label = (&'static str, String);

/// The shards that one Prometheus series covers: a single shard, or all of them for the totals.
struct Scope<'a> {
    labels: Vec<Label>,
    shards: &'a [Arc<ShardMetricValues>],
}

impl Scope<'_> {
    fn sum(&self, read: impl Fn(&ShardMetricValues) -> u64) -> u64 {
        self.shards.iter().map(|shard| read(shard)).sum()
    }

    /// Combines `gauge` over the shards: their sum, or the worst shard's value where a sum would mean nothing.
    fn gauge(&self, gauge: Gauge) -> u64 {
        let values = self.shards.iter().map(|shard| shard.gauge(gauge));
        let name = gauge.name();
        let combined = match gauge {
            Gauge::DirectIo | Gauge::MetadataVersion => values.min(),
            Gauge::FlushAheadBytes | Gauge::LogDirectoriesOffline => values.max(),
            _ if ["_max", "_ms", "_seconds"]
                .iter()
                .any(|end| name.ends_with(end)) =>
            {
                values.max()
            }
            _ => values.reduce(u64::saturating_add),
        };
        combined.expect("a scope has a shard")
    }
}

fn with_label(labels: &[Label], name: &'static str, value: &str) -> Vec<Label> {
    [labels, &[(name, value.to_owned())]].concat()
}

pub(super) struct ShardSeries<'a>(Vec<Scope<'a>>);

impl<'a> ShardSeries<'a> {
    pub(super) fn new(metrics: &'a MetricsRegistry, view: ShardView) -> Self {
        let all = metrics.shards();
        let scopes = match view {
            ShardView::Total if !all.is_empty() => vec![Scope {
                labels: Vec::new(),
                shards: all,
            }],
            _ => all
                .iter()
                .map(|shard| Scope {
                    labels: vec![("shard", shard.shard().to_string())],
                    shards: std::slice::from_ref(shard),
                })
                .collect(),
        };
        Self(scopes)
    }

    pub(super) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        self.encode_shards(encoder)?;
        self.encode_twins_in_seconds(encoder)?;
        self.encode_apis(encoder)
    }

    fn encode_shards(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        for &counter in Counter::ALL {
            let name = format!("corelog_{}", counter.name());
            let mut family =
                encoder.encode_descriptor(&name, counter.help(), None, MetricType::Counter)?;
            for scope in &self.0 {
                write_counter(
                    family.encode_family(&scope.labels)?,
                    scope.sum(|shard| shard.counter(counter)),
                )?;
            }
        }
        for &gauge in Gauge::ALL {
            let name = format!("corelog_{}", gauge.name());
            let mut family =
                encoder.encode_descriptor(&name, gauge.help(), None, MetricType::Gauge)?;
            for scope in &self.0 {
                ConstGauge::new(scope.gauge(gauge)).encode(family.encode_family(&scope.labels)?)?;
            }
        }
        type ReadDeleted = fn(&ShardMetricValues, Deletion) -> u64;
        let deleted: [(&str, &str, ReadDeleted); 2] = [
            (
                "corelog_segments_deleted",
                "Segments deleted",
                ShardMetricValues::deleted_segments,
            ),
            (
                "corelog_deleted_bytes",
                "Bytes of deleted segments",
                ShardMetricValues::deleted_bytes,
            ),
        ];
        let reasons: Vec<String> = Deletion::ALL
            .iter()
            .map(|why| format!("{}: {}", why.name(), lower_first(why.help())))
            .collect();
        for (name, what, read) in deleted {
            let help = format!("{what}, by reason. {}", reasons.join(". "));
            let mut family = encoder.encode_descriptor(name, &help, None, MetricType::Counter)?;
            for scope in &self.0 {
                for &why in Deletion::ALL {
                    let labels = with_label(&scope.labels, "reason", why.name());
                    write_counter(
                        family.encode_family(&labels)?,
                        scope.sum(|shard| read(shard, why)),
                    )?;
                }
            }
        }
        for &latency in Latency::ALL {
            let name = format!("corelog_{}_seconds", latency.name());
            let mut family =
                encoder.encode_descriptor(&name, latency.help(), None, MetricType::Histogram)?;
            for scope in &self.0 {
                write_histogram(
                    family.encode_family(&scope.labels)?,
                    scope.shards.iter().map(|shard| shard.latency(latency)),
                )?;
            }
        }
        Ok(())
    }

    /// Exports the millisecond metrics again in seconds, as Prometheus expects. The millisecond names stay for compatibility.
    fn encode_twins_in_seconds(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        for (gauge, name, help) in GAUGES_IN_SECONDS {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for scope in &self.0 {
                ConstGauge::new(scope.gauge(gauge) as f64 / 1e3)
                    .encode(family.encode_family(&scope.labels)?)?;
            }
        }
        let name = "corelog_cleaner_seconds";
        let help = "Time spent in compaction, including waits";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for scope in &self.0 {
            ConstCounter::new(scope.sum(|shard| shard.counter(Counter::CleanerMs)) as f64 / 1e3)
                .encode(family.encode_family(&scope.labels)?)?;
        }
        Ok(())
    }

    fn encode_apis(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        type Read = fn(&ApiMetrics) -> u64;
        let apis = self.apis();
        let counters: [(&str, &str, Read); 3] = [
            (
                "corelog_requests",
                "Requests answered",
                ApiMetrics::requests,
            ),
            (
                "corelog_request_bytes",
                "Bytes of requests received",
                ApiMetrics::bytes_in,
            ),
            (
                "corelog_response_bytes",
                "Bytes of responses sent",
                ApiMetrics::bytes_out,
            ),
        ];
        for (name, help, read) in counters {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for (labels, api_metrics) in &apis {
                let count = api_metrics.iter().map(|api| read(api)).sum();
                write_counter(family.encode_family(labels)?, count)?;
            }
        }

        let help =
            "Error codes in produce, fetch, offset and group responses, counting every occurrence";
        let mut family =
            encoder.encode_descriptor("corelog_request_errors", help, None, MetricType::Counter)?;
        for (labels, api_metrics) in &apis {
            let mut by_code = BTreeMap::<i16, u64>::new();
            for (code, count) in api_metrics.iter().flat_map(|api| api.errors()) {
                *by_code.entry(code).or_default() += count;
            }
            for (code, count) in by_code {
                let mut labels = with_label(labels, "code", &code.to_string());
                labels.push(("error", error_name(code)));
                write_counter(family.encode_family(&labels)?, count)?;
            }
        }

        let stages: Vec<String> = Stage::ALL
            .iter()
            .map(|stage| format!("{}: {}", stage.name(), lower_first(stage.help())))
            .collect();
        let help = format!("Request duration by stage. {}", stages.join(". "));
        let name = "corelog_request_duration_seconds";
        let mut family = encoder.encode_descriptor(name, &help, None, MetricType::Histogram)?;
        for (labels, api_metrics) in &apis {
            for &stage in Stage::ALL {
                let histograms = || api_metrics.iter().map(|api| api.stage(stage));
                // Skip stages without samples. Otherwise an API that never uses a stage, such as the disk, would fill `/metrics` with zeros.
                if stage == Stage::Total || histograms().any(|histogram| histogram.count() > 0) {
                    let labels = with_label(labels, "stage", stage.name());
                    write_histogram(family.encode_family(&labels)?, histograms())?;
                }
            }
        }
        Ok(())
    }

    /// The labels of each API in each scope, with the metrics of the shards that have served that API.
    fn apis(&self) -> Vec<(Vec<Label>, Vec<&'a ApiMetrics>)> {
        let mut apis = Vec::new();
        for &Scope { ref labels, shards } in &self.0 {
            let mut by_key = BTreeMap::<i16, Vec<_>>::new();
            for (key, api) in shards.iter().flat_map(|shard| shard.apis()) {
                by_key.entry(key).or_default().push(api);
            }
            for (key, api_metrics) in by_key {
                apis.push((with_label(labels, "api", &api_name(key)), api_metrics));
            }
        }
        apis
    }
}

/// The name of an error code as Kafka spells it, such as `NOT_LEADER_OR_FOLLOWER`.
fn error_name(code: i16) -> String {
    let Some(error) = ResponseError::try_from_code(code) else {
        return "NONE".to_owned();
    };
    let camel = match error {
        ResponseError::Unknown(_) => return "OTHER".to_owned(),
        known => format!("{known:?}"),
    };
    let mut name = String::with_capacity(camel.len() + 8);
    for letter in camel.chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

fn lower_first(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| {
        first.to_lowercase().chain(letters).collect()
    })
}

fn write_counter(encoder: MetricEncoder<'_>, value: u64) -> fmt::Result {
    ConstCounter::new(value).encode(encoder)
}

/// Writes the sum of `histograms`.
fn write_histogram<'a>(
    mut encoder: MetricEncoder<'_>,
    histograms: impl Iterator<Item = &'a LatencyHistogram>,
) -> fmt::Result {
    let bounds = (OCTAVE_FIRST..=OCTAVE_LAST).map(|octave| seconds(1 << octave));
    let mut buckets: Vec<(f64, u64)> = bounds.map(|bound| (bound, 0)).collect();
    let (mut sum_seconds, mut count) = (0.0, 0);
    for histogram in histograms {
        let (octaves, rest) = histogram.octaves(OCTAVE_FIRST, OCTAVE_LAST);
        for (bucket, (_, octave_count)) in buckets.iter_mut().zip(octaves) {
            bucket.1 += octave_count;
            count += octave_count;
        }
        count += rest;
        sum_seconds += seconds(histogram.sum_ns());
    }
    encoder.encode_histogram::<NoLabelSet>(sum_seconds, count, &buckets, None)
}

fn seconds(ns: u64) -> f64 {
    ns as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_have_kafkas_names() {
        assert_eq!(error_name(3), "UNKNOWN_TOPIC_OR_PARTITION");
        assert_eq!(error_name(-1), "UNKNOWN_SERVER_ERROR");
        assert_eq!(error_name(0), "NONE");
        assert_eq!(error_name(158), "OTHER");
    }

    #[test]
    fn only_the_parameter_shards_selects_the_view() {
        for (query, view) in [
            ("", Some(ShardView::Each)),
            ("name=x", Some(ShardView::Each)),
            ("shards=each", Some(ShardView::Each)),
            ("name=x&shards=total", Some(ShardView::Total)),
            ("shards=totals", None),
        ] {
            assert_eq!(ShardView::of_query(query), view, "{query}");
        }
    }
}
