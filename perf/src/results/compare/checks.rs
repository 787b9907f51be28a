//! Checks whether a load step measured a broker in steady state: with consumers that keep up, a cache that evicts and segments that roll.
//!
//! The last two checks are inferred from the acknowledged bytes and the broker's configs. They assume that the run began with an empty
//! cache and empty partitions, as a run on a temporary topic does.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::shortfall::{Shortfall, verdict_of};
use crate::output::plural::counted;
use crate::results::report::{LimitKind, ReasonKind};

/// In a report without a sustainability verdict, consumers kept up if they read this share of the
/// acknowledged bytes. The margin covers records in flight at the ends of the measured window.
const CONSUMED_SHARE_MIN: f64 = 0.95;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    Sustainable,
    ConsumersKeptUp,
    /// The cache was already evicting: before the measured window began, the average broker had received more than its cache holds.
    CacheReused,
    /// A segment rolled in the measured window: the size of the busiest partition passed a multiple of `segment.bytes`.
    SegmentsRolled,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Tally {
    pub passed: usize,
    pub runs: usize,
}

/// The check results of one load step, over all runs of one side of the comparison.
#[derive(Clone, Debug, Serialize)]
pub struct StepChecks {
    #[serde(rename = "stretch")]
    pub phase: String,
    #[serde(flatten)]
    pub tallies: BTreeMap<Check, Tally>,
    /// How many runs were limited by each kind of bottleneck. Runs that simply reached the offered rate are not counted.
    pub limits: BTreeMap<LimitKind, usize>,
    /// One entry for each run in which the step was not sustainable.
    #[serde(rename = "not_sustainable", skip_serializing_if = "Vec::is_empty")]
    pub shortfalls: Vec<Shortfall>,
}

impl StepChecks {
    /// Whether the acknowledged rate of a run overstates what the cluster can carry.
    pub fn fell_behind(&self) -> bool {
        let tally = self.tallies.get(&Check::ConsumersKeptUp);
        !self.shortfalls.is_empty() || tally.is_some_and(|tally| tally.passed < tally.runs)
    }

    /// None if the reports are older than that verdict.
    pub fn is_sustainable(&self) -> Option<bool> {
        let tally = self.tallies.get(&Check::Sustainable)?;
        Some(tally.passed == tally.runs)
    }

    /// In how many runs the step was not sustainable, and why in the first of them.
    pub fn why_not_sustainable(&self) -> Option<String> {
        let first = self.shortfalls.first()?;
        let runs = self.tallies.get(&Check::Sustainable)?.runs;
        Some(match self.shortfalls.len() {
            count if count == runs => format!("NOT SUSTAINABLE: {first}"),
            count => format!("NOT SUSTAINABLE in {count} of {runs} runs: {first}"),
        })
    }

    pub fn in_words(&self) -> String {
        let words = self.tallies.iter().map(|(check, tally)| {
            let (passed, failed) = match check {
                Check::Sustainable => {
                    return self.why_not_sustainable().unwrap_or("sustainable".into());
                }
                Check::ConsumersKeptUp => ("consumers kept up", "CONSUMERS FELL BEHIND"),
                Check::CacheReused => ("cache memory reused", "cache not full"),
                Check::SegmentsRolled => ("segments rolled", "no segment rolled"),
            };
            match tally.runs - tally.passed {
                0 => passed.to_owned(),
                count if count == tally.runs => failed.to_owned(),
                count => format!("{failed} in {count} of {} runs", tally.runs),
            }
        });
        let limits = self.limits.iter().map(|(kind, runs)| {
            if self.limits.len() == 1 {
                return format!("limited by {}", kind.name());
            }
            format!("limited by {} in {}", kind.name(), counted(runs, "run"))
        });
        let words: Vec<String> = limits.chain(words).collect();
        format!("{}: {}", self.phase, words.join("; "))
    }
}

/// The checks of each step of a run's report. A check is absent if it does not apply or the report lacks its input.
pub fn of_steps(report: &Value) -> Vec<BTreeMap<Check, bool>> {
    let (workload, broker) = (&report["workload"], &report["provenance"]["broker"]);
    let cache_bytes = config(&broker["settings"]["log.tail.cache.bytes"]);
    let segment_bytes = config(&broker["topic_settings"]["segment.bytes"]);
    let broker_share =
        number(&workload["replicationFactor"]) / items(&broker["brokers"]).len().max(1) as f64;
    let warmup_s = number(&workload["warmupSeconds"]);
    let subscriptions = subscriptions(report);
    let mut earlier_bytes = 0.0;
    let mut steps = Vec::new();
    for step in items(&report["steps"]) {
        let mut checks = BTreeMap::new();
        let verdict = verdict_of(step);
        if let Some(verdict) = &verdict {
            checks.insert(Check::Sustainable, verdict.sustainable);
        }
        // Skip this check for a step with a backlog, which pauses the consumers on purpose.
        if let Some(count) = subscriptions.filter(|_| step["backlog"].is_null()) {
            let needed = CONSUMED_SHARE_MIN * count * number(&step["acked_mb_per_s"]);
            let kept_up = match &verdict {
                Some(verdict) => verdict.reason(ReasonKind::ConsumersBehind).is_none(),
                None => number(&step["consumed_mb_per_s"]) >= needed,
            };
            checks.insert(Check::ConsumersKeptUp, kept_up);
        }
        let opened_bytes = earlier_bytes + logged_bytes(step, warmup_s);
        let closed_bytes = earlier_bytes + logged_bytes(step, warmup_s + number(&step["seconds"]));
        earlier_bytes += logged_bytes(step, f64::INFINITY);
        // Skip these checks for a rate search: its trials write bytes that the report's steps do not include.
        if report["search"].is_null() {
            if let Some(cache_bytes) = cache_bytes {
                checks.insert(
                    Check::CacheReused,
                    opened_bytes * broker_share >= cache_bytes,
                );
            }
            if let Some((size, share)) = segment_bytes.zip(step["busiest_partition_share"].as_f64())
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

/// How often each record is consumed. None without consumers.
pub fn subscriptions(report: &Value) -> Option<f64> {
    let workload = &report["workload"];
    if let Some(classes) = workload["classes"].as_array() {
        let weighted =
            |class: &Value| number(&class["byteShare"]) * number(&class["subscriptionsPerTopic"]);
        return Some(classes.iter().map(weighted).sum()).filter(|mean| *mean > 0.0);
    }
    let count = number(&workload["subscriptionsPerTopic"]);
    (count > 0.0 && number(&workload["consumerPerSubscription"]) > 0.0).then_some(count)
}

/// The bytes that the leaders had appended `until_s` after the start of the step, with framing and compression.
fn logged_bytes(step: &Value, until_s: f64) -> f64 {
    let acked_mb = items(&step["timeline"]).iter().map(|second| {
        let counted_s = (until_s - number(&second["at_s"])).min(number(&second["seconds"]));
        counted_s.max(0.0) * number(&second["acked_mb_per_s"])
    });
    let wire_share = number(&step["wire_mb_per_s"]) / number(&step["sent_mb_per_s"]).max(1e-9);
    acked_mb.sum::<f64>() * 1e6 * wire_share
}

fn config(value: &Value) -> Option<f64> {
    value.as_str()?.parse().ok().filter(|bytes| *bytes > 0.0)
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or(0.0)
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
        of_steps(&report)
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
