//! The settings section .

use std::collections::BTreeMap;

use super::groups::assignment;
use crate::document::Document;
use crate::model::run::{WorkloadReport, shown_config};
use crate::notation::number;

/// Writes all effective settings, whatever their source.
pub fn write(out: &mut Document, load: &WorkloadReport) {
    let (warmup_s, duration_s) = (load.warmup_seconds, load.test_duration_seconds);
    let driver = load.driver.as_deref().unwrap_or("none");
    if load.producers_per_topic == 0 {
        return out.line(format!(
            "driver {driver}; warm-up {warmup_s} s, then {duration_s} s; consumer: {}",
            list(&load.consumer_config)
        ));
    }
    let owner = if load.classes.is_empty() {
        ""
    } else {
        "the busiest class: "
    };
    out.line(format!("{owner}driver {driver}; payload {}; keys {}; warm-up {warmup_s} s, then {duration_s} s at each rate: {}",
        payload(&load.payload),
        keys(load),
        load.producer_rates.join(", ")));
    if let Some(mix) = &load.message_size_distribution {
        out.line(format!(
            "record sizes: {mix}; mean {} bytes",
            load.message_size
        ));
    }
    if load.subscriptions_per_topic > 0 && load.consumer_per_subscription > 0 {
        out.line(assignment(
            load.group_protocol.as_deref(),
            &load.consumer_assignment,
        ));
    }
    if let Some(size_gb) = load.consumer_backlog_size_gb {
        out.line(format!("after the warm-up, consumers pause until {} GB are unread and then drain {} % of the backlog; the load then \
             continues for {duration_s} s",
            number(size_gb * f64::from(1 << 30) / 1e9),
            load.backlog_drain_ratio.unwrap_or(1.0) * 100.0));
    }
    if let (Some(consumers), Some(from)) = (load.replay_consumers, &load.replay_from) {
        let how = match load.replay_once {
            Some(true) => "once",
            _ => "repeatedly",
        };
        out.line(format!(
            "replay consumers per topic: {consumers}, from {from}, {how}"
        ));
    }
    for (of, settings) in [
        ("producer", &load.producer_config),
        ("consumer", &load.consumer_config),
        ("topic", &load.topic_config),
    ] {
        if !settings.is_empty() {
            out.line(format!("{of}: {}", list(settings)));
        }
    }
    for line in &load.ignored_settings {
        out.line(line);
    }
}

/// Rewords the stored description of the payload for display. The stored wording cannot change, because `compare` matches it against old reports.
fn payload(stored: &str) -> String {
    let random = stored
        .strip_suffix(" different")
        .and_then(|rest| rest.split_once(" random, the rest zero, "));
    match random {
        Some((ratio, pool_size)) => {
            format!("with random-bytes ratio {ratio} from a pool of {pool_size}")
        }
        None => stored.to_owned(),
    }
}

fn list(settings: &BTreeMap<String, String>) -> String {
    let settings: Vec<_> = settings
        .iter()
        .map(|(name, value)| format!("{name}={}", shown_config(name, value)))
        .collect();
    settings.join(" ")
}

fn keys(load: &WorkloadReport) -> String {
    let name = load.key_distributor.name();
    let count = load
        .key_count
        .map_or_else(String::new, |count| format!(" of {count}"));
    let exponent = load
        .zipf_exponent
        .map_or_else(String::new, |exponent| format!(", exponent {exponent}"));
    format!("{name}{count}{exponent}")
}
