//! Checks whether a load step measured a broker in steady state: with consumers that keep up, a cache that evicts and segments that roll.
//!
//! The last two checks are inferred from the acknowledged bytes and the broker's configs. They assume that the run began with an empty
//! cache and empty partitions, as a run on a temporary topic does.

use std::collections::BTreeMap;

use crate::model::comparison::Check;
use crate::model::run::{ReasonKind, Report, StepReport};

/// In a report without a sustainability verdict, consumers kept up if they read this share of the
/// acknowledged bytes. The margin covers records in flight at the ends of the measured window.
const CONSUMED_SHARE_MIN: f64 = 0.95;

/// The checks of each step of a run's report. A check is absent if it does not apply or the report lacks its input.
pub fn of_steps(report: &Report) -> Vec<BTreeMap<Check, bool>> {
    let (workload, broker) = (&report.workload, &report.provenance.broker);
    let size = |bytes: Option<u64>| bytes.filter(|bytes| *bytes > 0).map(|bytes| bytes as f64);
    let cache_bytes = size(broker.setting("log.tail.cache.bytes"));
    let segment_bytes = size(broker.topic_setting("segment.bytes"));
    let broker_share = f64::from(workload.replication_factor) / broker.brokers.len().max(1) as f64;
    let (warmup_s, subscriptions) = (workload.warmup_seconds, workload.subscriptions());
    let mut earlier_bytes = 0.0;
    let mut steps = Vec::new();
    for step in &report.steps {
        let mut checks = BTreeMap::new();
        let verdict = step.verdict();
        if let Some(verdict) = &verdict {
            checks.insert(Check::Sustainable, verdict.sustainable);
        }
        // Skip this check for a step with a backlog, which pauses the consumers on purpose.
        if let Some(count) = subscriptions.filter(|_| step.backlog.is_none()) {
            let needed = CONSUMED_SHARE_MIN * count * step.acked_mb_per_s;
            let kept_up = match &verdict {
                Some(verdict) => verdict.reason(ReasonKind::ConsumersBehind).is_none(),
                None => step.consumed_mb_per_s >= needed,
            };
            checks.insert(Check::ConsumersKeptUp, kept_up);
        }
        let opened_bytes = earlier_bytes + logged_bytes(step, warmup_s);
        let closed_bytes = earlier_bytes + logged_bytes(step, warmup_s + step.seconds);
        earlier_bytes += logged_bytes(step, f64::INFINITY);
        // Skip these checks for a rate search: its trials write bytes that the report's steps do not include.
        if report.search.is_none() {
            if let Some(cache_bytes) = cache_bytes {
                checks.insert(
                    Check::CacheReused,
                    opened_bytes * broker_share >= cache_bytes,
                );
            }
            if let Some((size, share)) =
                segment_bytes.zip(Some(step.busiest_partition_share).filter(|share| *share > 0.0))
            {
                let segment = |bytes: f64| (bytes * share / size).floor();
                checks.insert(
                    Check::SegmentsRolled,
                    segment(closed_bytes) > segment(opened_bytes),
                );
            }
        }
        steps.push(checks);
    }
    steps
}

/// The bytes that the leaders had appended `until_s` after the start of the step, with framing and compression.
fn logged_bytes(step: &StepReport, until_s: f64) -> f64 {
    let acked_mb = step.timeline.iter().map(|second| {
        let counted_s = (until_s - second.at_s).min(second.seconds);
        counted_s.max(0.0) * second.acked_mb_per_s
    });
    let wire_share = step.wire_mb_per_s / step.sent_mb_per_s.max(1e-9);
    acked_mb.sum::<f64>() * 1e6 * wire_share
}

#[cfg(test)]
mod tests {

    use serde_json::{Value, json};

    use super::*;

    /// The results for two steps at 100 MB/s, each with 2 s of warm-up and a window of 3 s, after one change to the report.
    fn results(check: Check, pointer: &str, value: Value) -> Vec<bool> {
        let step = json!({
            "seconds": 3, "acked_mb_per_s": 100, "sent_mb_per_s": 100, "wire_mb_per_s": 100, "consumed_mb_per_s": 198,
            "busiest_partition_share": 0.1, "timeline": [{"at_s": 0, "seconds": 5, "acked_mb_per_s": 100}],
        });
        let mut report = json!({
            "workload": {"replicationFactor": 1, "warmupSeconds": 2, "subscriptionsPerTopic": 2, "consumerPerSubscription": 1},
            "provenance": {"broker": {
                "brokers": ["a"], "settings": {"log.tail.cache.bytes": "150000000"}, "topic_settings": {"segment.bytes": "1"},
            }},
            "steps": [step, step],
        });
        *report.pointer_mut(pointer).expect("the field exists") = value;
        of_steps(&crate::sample::from_json(&report))
            .iter()
            .filter_map(|step| step.get(&check).copied())
            .collect()
    }

    #[test]
    fn consumers_keep_up_only_if_they_read_the_rate_of_all_subscriptions() {
        let with = |pointer, value| results(Check::ConsumersKeptUp, pointer, value);
        assert_eq!(
            with("/steps/1/consumed_mb_per_s", json!(150)),
            [true, false]
        );
        assert!(with("/workload/consumerPerSubscription", json!(0)).is_empty());
    }

    #[test]
    fn the_cache_counts_as_reused_only_if_each_broker_got_its_size_before_the_window() {
        let with = |pointer, value| results(Check::CacheReused, pointer, value);
        assert_eq!(with("/workload/warmupSeconds", json!(1.6)), [true, true]);
        assert_eq!(with("/workload/warmupSeconds", json!(1.4)), [false, true]);
        assert_eq!(
            with("/provenance/broker/brokers", json!(["a", "b"])),
            [false, true]
        );
        assert_eq!(with("/steps/0/wire_mb_per_s", json!(50)), [false, true]);
        assert!(with("/provenance/broker/settings", Value::Null).is_empty());
    }

    #[test]
    fn a_segment_that_rolls_during_a_warm_up_does_not_count() {
        let pointer = "/provenance/broker/topic_settings/segment.bytes";
        let with = |bytes: &str| results(Check::SegmentsRolled, pointer, json!(bytes));
        assert_eq!(with("40000000"), [true, true]);
        assert_eq!(with("60000000"), [false, false]);
        assert_eq!(with("80000000"), [false, true]);
    }
}
