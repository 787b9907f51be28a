//! Shows the topics of a capture that decide a plan.

use corelog_report::document::Document;
use corelog_report::document::bars::{Bar, Group, Scale, bars};
use corelog_report::document::charts::Chart;
use corelog_report::document::series::Known;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::notation::{bytes, bytes_per_s, count, share};
use corelog_sizing::resource::Resource;
use corelog_sizing::topic_load::SpaceRule;
use corelog_sizing::topic_shares::TopicShare;

use crate::output::plural::counted;

const BARS_MAX: usize = 8;
const ROWS_MAX: usize = 20;

fn measure(estimate: &Estimate) -> &'static str {
    match estimate.binding {
        Resource::DiskSpace => "disk space",
        Resource::Partitions => "replicas",
        _ => "peak traffic",
    }
}

fn present(size_bytes: Option<f64>) -> String {
    size_bytes.map_or("unknown".to_owned(), bytes)
}

/// The line for the summary. None without a capture.
pub fn line(estimate: &Estimate) -> Option<String> {
    let (first, topics) = (estimate.topics.first()?, &estimate.topics);
    Some(format!(
        "Topics: {} has {} of the {}. All replicas need {}; their present size is {}.",
        first.name,
        share(first.share),
        measure(estimate),
        bytes(topics.iter().map(|topic| topic.disk_bytes).sum()),
        present(topics.iter().map(|topic| topic.present_bytes).sum())
    ))
}

pub fn chart(estimate: &Estimate) -> Option<Chart> {
    let (shown, rest) = estimate
        .topics
        .split_at(estimate.topics.len().min(BARS_MAX));
    let group = |label: String, topics: &[TopicShare]| {
        let sum = |of: fn(&TopicShare) -> f64| topics.iter().map(of).sum::<f64>();
        let amount = match estimate.binding {
            Resource::DiskSpace => bytes(sum(|topic| topic.disk_bytes)),
            Resource::Partitions => {
                count(sum(|topic| (topic.partitions * topic.replication_factor) as f64) as u64)
            }
            _ => bytes_per_s(sum(|topic| {
                topic.peak_stored_bytes_per_s * topic.replication_factor as f64
            })),
        };
        Group {
            label,
            bars: vec![Bar::new(Known::Measured, sum(|topic| topic.share), amount)],
        }
    };
    let mut groups: Vec<Group> = shown
        .chunks(1)
        .map(|one| group(one[0].name.clone(), one))
        .collect();
    groups.extend((!rest.is_empty()).then(|| group(counted(rest.len(), "other topic"), rest)));
    bars(
        &format!("Topics by {}, with replication", measure(estimate)),
        &groups,
        Scale::Shared,
    )
}

fn details(topic: &TopicShare) -> String {
    let space = format!(
        "{} on disk, {} at present",
        bytes(topic.disk_bytes),
        present(topic.present_bytes)
    );
    let growth = bytes(topic.growth_bytes_per_day.unwrap_or(0.0));
    let rule = match topic.space_rule {
        SpaceRule::Idle => return format!("{space}; no traffic seen"),
        SpaceRule::Retention => String::new(),
        SpaceRule::Compacted => format!(" (compacted, grows by up to {growth} a day)"),
        SpaceRule::Unlimited => format!(" (unlimited, grows by {growth} a day)"),
    };
    format!(
        "{space}{rule}; {}, {} at the peak; the hottest of {} has {}",
        bytes_per_s(topic.stored_bytes_per_s),
        bytes_per_s(topic.peak_stored_bytes_per_s),
        counted(count(topic.partitions), "partition"),
        share(topic.hottest_partition_share)
    )
}

fn heading(estimate: &Estimate) -> String {
    let all = estimate.topics.len();
    format!(
        "{} of {}, by their share of the {}",
        all.min(ROWS_MAX),
        counted(count(all as u64), "topic"),
        measure(estimate)
    )
}

pub fn write(out: &mut Document, estimate: &Estimate) {
    let rows = estimate
        .topics
        .iter()
        .take(ROWS_MAX)
        .map(|topic| (&topic.name, share(topic.share), details(topic)));
    out.heading(heading(estimate));
    out.facts(rows);
}
