//! The summary of a sizing result. It comes before the detailed calculation, in both the text and the HTML report.

use corelog_report::document::columns::Columns;
use corelog_sizing::capacity::{Capacity, Carried};
use corelog_sizing::demand::LostBroker;
use corelog_sizing::estimate::{Assumption, Estimate};
use corelog_sizing::machines::Ranking;
use corelog_sizing::notation::{bytes, bytes_per_s, count, number, rounded_down_s, seconds, share};
use corelog_sizing::resource::Resource;
use corelog_sizing::source::Source;
use corelog_sizing::walkthrough::Walkthrough;

use super::flags::REFERENCE_FLAGS;
use super::fullest_broker::deciding_estimate;
use super::outcome::{Sides, Sizing};
use super::ranking_text::{heading, money, volume};
use super::{cores_rows, deciding_topics, decision, headline};
use crate::output::plural::counted;

/// The summary's maximum length. Warnings that do not fit are only counted, and the detailed calculation lists them all at its end.
const LINES_MAX: usize = 15;

pub struct Summary {
    pub headline: String,
    pub details: Vec<String>,
    pub warnings: Vec<String>,
}

impl Summary {
    pub fn text(&self, columns: Columns) -> String {
        let mut text = columns.fit(&self.headline);
        for detail in &self.details {
            text += &columns.fit(&format!("  {detail}"));
        }
        for (index, warning) in self.warnings.iter().enumerate() {
            let lines = columns.fit(&format!("Warning: {warning}"));
            let left = self.warnings.len() - index;
            if text.lines().count() + lines.lines().count() + usize::from(left > 1) > LINES_MAX {
                return format!(
                    "{text}See the remarks at the end for {}.\n",
                    counted(left, "more warning")
                );
            }
            text += &lines;
        }
        text
    }

    pub fn of(sizing: &Sizing) -> Self {
        match sizing {
            Sizing::Estimate(estimate) => Self::of_estimate(estimate),
            Sizing::Walkthrough(walkthrough) => Self::of_walkthrough(walkthrough),
            Sizing::Sides(sides) => Self::of_sides(sides),
            Sizing::Machines(ranking) => Self::of_ranking(ranking),
        }
    }

    fn of_ranking(ranking: &Ranking) -> Self {
        let mut summary = Self {
            headline: format!("{}.", heading(ranking)),
            details: Vec::new(),
            warnings: ranking.warnings.clone(),
        };
        if let Some(cheapest) = ranking.ranked.first() {
            summary.headline = format!(
                "{}: {} per month.",
                heading(ranking),
                money(ranking, cheapest.cost_per_month.total)
            );
            let cluster = Self::of_estimate(&cheapest.estimate);
            summary.details = [vec![cluster.headline], cluster.details].concat();
            let provisioned = cheapest
                .volume
                .filter(|volume| volume.bytes_per_s.or(volume.iops).is_some());
            summary.details.splice(
                1..1,
                provisioned.map(|sized| format!("Volume of each broker: {}.", volume(sized))),
            );
            let saving = cheapest
                .follower_reads_saving_per_month
                .filter(|saving| *saving >= 1.0);
            summary.details.extend(saving.map(|saving| {
                let saving = money(ranking, saving);
                if ranking.reads_from_followers {
                    format!("Consumers read from followers, which saves {saving} per month.")
                } else {
                    format!("--read-from-followers would save {saving} per month.")
                }
            }));
        }
        summary
            .details
            .extend(ranking.title.iter().map(|title| format!("List: {title}")));
        summary
    }

    fn of_estimate(estimate: &Estimate) -> Self {
        let answer = &estimate.answer;
        let mut details = Vec::new();
        if !answer.remedies.is_empty() {
            details.push(format!(
                "Change one of these: {}.",
                answer.remedies.join("; ")
            ));
        }
        if let Some(capacity) = &estimate.capacity {
            details.extend(capacity_lines(estimate, capacity));
        }
        if !estimate.demand.has_ingest() {
            details.push(format!("Load: {}.", replicas_and_readers(estimate)));
        } else if estimate.capacity.is_some() && !answer.remedies.is_empty() {
            details.push(limiting_resource(estimate));
        } else {
            details.push(limiting_resource(estimate));
            details.push(format!("Load: {}.", load(estimate)));
            details.push(cores_rows::summary(estimate));
        }
        details.extend(deciding_topics::line(estimate));
        details.extend(tiered(estimate));
        details.push(reserve(estimate));
        if answer.remedies.is_empty() {
            details.extend(
                rebuild_time(estimate)
                    .filter(|_| estimate.binding != Resource::RebuildTime)
                    .map(|time| format!("Rebuild: {time}.")),
            );
            details.extend(lost_broker(estimate));
            details.extend(lost_disk(estimate));
        }
        Self {
            headline: headline::of(estimate),
            details,
            warnings: answer.warnings.clone(),
        }
    }

    fn of_walkthrough(walkthrough: &Walkthrough) -> Self {
        let (text, headroom) = (&walkthrough.text, walkthrough.headroom_percent);
        let mut details = vec![format!(
            "With the assumed {} per broker, {} can write the payload at 100 %, without any reserve.",
            bytes_per_s(text.disk_bytes_per_s.value as f64),
            counted(count(text.brokers.at_full), "broker"),
        )];
        details.push(format!(
            "`size {REFERENCE_FLAGS}` says {}: it counts write overhead and three equal racks, and stays within {headroom} \
             after the loss of a broker or a rack.",
            count(walkthrough.brokers_of_size)
        ));
        let measured = walkthrough.measured.as_ref();
        details.extend(measured.iter().flat_map(|part| &part.estimate).map(|estimate| {
            format!(
                "As measured: {} at 100 %, and {} at {headroom} after a failure, limited by {}. The same: size --from REPORT {REFERENCE_FLAGS}",
                counted(count(estimate.brokers.at_full), "broker"),
                count(estimate.answer.brokers_needed),
                estimate.binding.name()
            )
        }));
        let brokers = measured.unwrap_or(&walkthrough.text).brokers.at_full;
        let of_measured = measured.and_then(|part| part.estimate.as_ref());
        let to_buy = of_measured.map_or(walkthrough.brokers_of_size, |estimate| {
            estimate.answer.brokers_needed
        });
        Self {
            headline: format!(
                "{} are the lower bound for 1 GB/s with replication factor 3. With a reserve, you need {}.",
                counted(count(brokers), "broker"),
                count(to_buy)
            ),
            details,
            warnings: measured.map_or_else(Vec::new, |part| part.warnings.clone()),
        }
    }

    fn of_sides(sides: &Sides) -> Self {
        let mut details = Vec::new();
        let mut warnings = Vec::new();
        for side in &sides.sides {
            let summary = Self::of(&side.sizing);
            let mut line = format!("{}: {}", side.name, summary.headline);
            match (&side.sizing, deciding_estimate(&side.sizing)) {
                (Sizing::Estimate(_), Some(estimate)) => {
                    line = format!("{line} {}", deciding(estimate))
                }
                (Sizing::Machines(_), Some(estimate)) => {
                    line = format!("{line} {} {}", headline::of(estimate), deciding(estimate))
                }
                _ => {}
            }
            details.push(line);
            warnings.push((side.name.as_str(), summary.warnings));
        }
        if !sides.other_cases.is_empty() {
            details.push(format!(
                "--case also accepts {}.",
                sides.other_cases.join(", ")
            ));
        }
        let headline = decision::headline(sides);
        Self {
            headline,
            details,
            warnings: merged_warnings(&warnings),
        }
    }
}

/// The warnings that all sides share, and then one of each side in turn, because only the first
/// few fit the screen.
pub(super) fn merged_warnings(sides: &[(&str, Vec<String>)]) -> Vec<String> {
    let is_shared = |line: &&String| sides.iter().all(|(_, lines)| lines.contains(line));
    let mut own = Vec::new();
    for (name, lines) in sides {
        let lines = lines.iter().filter(|line| !is_shared(line));
        own.extend(lines.map(|line| format!("{name}: {line}")).enumerate());
    }
    own.sort_by_key(|(turn, _)| *turn);
    let of_first = sides.iter().take(1).flat_map(|(_, lines)| lines);
    let shared = of_first.filter(is_shared).cloned();
    shared
        .chain(own.into_iter().map(|(_, line)| line))
        .collect()
}

/// A compact summary of the 1 GB/s sizing example (`size --reference`), to print among other results: two broker counts and only the first warning.
/// None without measured inputs.
pub fn reference_lines(walkthrough: &Walkthrough) -> Option<String> {
    let part = walkthrough.measured.as_ref()?;
    let estimate = part.estimate.as_ref()?;
    let mut lines = vec![
        format!(
            "{} for 1 GB/s with replication factor 3, limited by {}",
            count(estimate.brokers.at_full),
            estimate.binding.name()
        ),
        format!(
            "{} to stay within {} after the loss of a broker or a rack",
            count(estimate.answer.brokers_needed),
            walkthrough.headroom_percent
        ),
    ];
    lines.extend(part.warnings.first().cloned());
    Some(lines.join("\n"))
}

/// Describes what limits one cluster of a `versus` report, for the line with that cluster's headline.
fn deciding(estimate: &Estimate) -> String {
    match &estimate.capacity {
        Some(capacity) => format!("Saturation: {}.", ingest(&capacity.at_full)),
        None => format!("Limiting resource: {}.", estimate.binding.name()),
    }
}

fn ingest(carried: &Carried) -> String {
    format!(
        "{}, limited by {}",
        bytes_per_s(carried.ingest_bytes_per_s_max as f64),
        carried.limited_by.name()
    )
}

fn capacity_lines(estimate: &Estimate, capacity: &Capacity) -> Vec<String> {
    let planned = &capacity.planned;
    let retained = capacity
        .retention_s
        .map_or_else(String::new, |retention_s| {
            format!(" for {}", seconds(retention_s as f64))
        });
    let rate = bytes_per_s(estimate.demand.ingest_bytes_per_s.value as f64);
    let local = estimate.bucket.as_ref().map_or("", |_| "local ");
    let solved = estimate.answer.solved;
    let mut lines = Vec::new();
    // A solved retention or disk size is just enough for the given ingest, and so would limit it.
    let is_fitted =
        solved.disk_bytes.is_some() || estimate.demand.retention_s.source == Source::Derived;
    if solved.ingest_bytes_per_s.is_some() || !is_fitted {
        lines.push(format!("Highest ingest{retained}: {}.", ingest(planned)));
        lines.push(format!(
            "Highest ingest without any reserve: {}.",
            ingest(&capacity.at_full)
        ));
    } else {
        let highest = bytes_per_s(planned.throughput_bytes_per_s_max as f64);
        lines.push(format!("Highest ingest, apart from disk space: {highest}."));
    }
    if solved.disk_bytes.is_none() {
        lines.push(
            match solved
                .retention_s
                .or(planned.retention_s_max.map(rounded_down_s))
            {
                Some(retention_s) => format!(
                    "Longest {local}retention at {rate}: {}.",
                    seconds(retention_s as f64)
                ),
                None => "Longest retention: unknown without --disk-space.".to_owned(),
            },
        );
    }
    lines
}

/// The time of a rebuild beside its deadline. None without a deadline.
fn rebuild_time(estimate: &Estimate) -> Option<String> {
    let deadline = seconds(estimate.demand.rebuild_s_max.as_ref()?.value as f64);
    Some(match estimate.rebuild.seconds_beside_new_writes {
        Some(time_s) => format!(
            "{} under load, with a deadline of {deadline}",
            seconds(time_s)
        ),
        None => format!("endless under load, with a deadline of {deadline}"),
    })
}

fn limiting_resource(estimate: &Estimate) -> String {
    let binding = estimate.binding;
    if let Some(time) = rebuild_time(estimate).filter(|_| binding == Resource::RebuildTime) {
        return format!("Limiting resource: {}. It is {time}.", binding.name());
    }
    let mut constraints = estimate.constraints.iter();
    let Some(constraint) = constraints.find(|constraint| constraint.resource == binding) else {
        return format!(
            "Limiting resource: {}. Each replica needs its own broker.",
            Resource::ReplicationFactor.name()
        );
    };
    let assumed = match estimate.broker.source_of(binding) {
        Some(Source::Default) => format!(" (assumed; set {})", binding.flag()),
        _ => String::new(),
    };
    let disks = estimate.disks.as_ref().filter(|_| binding.is_per_disk());
    let brokers = count(estimate.chosen_brokers.value);
    let fullest = match (disks, estimate.answer.remedies.is_empty()) {
        (None, true) => "broker".to_owned(),
        (None, false) => format!("of {brokers} brokers"),
        (Some(_), true) => "disk".to_owned(),
        (Some(_), false) => format!("disk of {brokers} brokers"),
    };
    let has = disks.map_or_else(
        || constraint.shown.broker_has.clone(),
        |disks| binding.amount(constraint.broker_has / disks.count as f64),
    );
    let after_failure = constraint
        .utilisation_after_failure()
        .map_or_else(String::new, |used| {
            format!(", and {} after a failure", share(used))
        });
    format!(
        "Limiting resource: {}. The fullest {fullest} uses {} of {has}{assumed}{after_failure}.",
        binding.name(),
        share(constraint.utilisation)
    )
}

pub fn load(estimate: &Estimate) -> String {
    let demand = &estimate.demand;
    if demand.topics.is_some() {
        let replicas = number(1.0 + demand.followers().count());
        return format!(
            "{} in {}, peak factor {}; by bytes, replication factor {replicas} and {}",
            bytes_per_s(demand.ingest_bytes_per_s.value as f64),
            counted(estimate.topics.len(), "topic"),
            number(demand.peak_factor.value),
            counted(number(demand.reader_groups.value.count()), "reader")
        );
    }
    format!(
        "{} for {}, {}",
        bytes_per_s(demand.ingest_bytes_per_s.value as f64),
        seconds(demand.retention_s.value as f64),
        replicas_and_readers(estimate)
    )
}

fn tiered(estimate: &Estimate) -> Option<String> {
    let bucket = estimate.bucket.as_ref()?;
    Some(format!(
        "Tiered storage: {} on disk, and {} in the bucket for {} per month. Rebuilding a broker takes {}.",
        seconds(estimate.demand.local_retention_s() as f64),
        bytes(bucket.bytes),
        number(bucket.cost_per_month.total),
        seconds(estimate.rebuild.seconds)
    ))
}

fn replicas_and_readers(estimate: &Estimate) -> String {
    let demand = &estimate.demand;
    format!(
        "replication factor {}, {}",
        demand.replication_factor.value,
        counted(demand.reader_groups.value, "consumer group")
    )
}

fn reserve(estimate: &Estimate) -> String {
    let used = f64::from(estimate.headroom_percent.hundredths) / 10_000.0;
    let loss = estimate.planned_loss();
    let failure = loss.map_or_else(String::new, |loss| {
        format!(", also after the loss of {loss}")
    });
    format!(
        "Reserve: at most {} of each resource is used and {} stays free{failure}.",
        share(used),
        share(1.0 - used)
    )
}

/// Describes the effect of losing one disk. None for brokers with a single disk.
fn lost_disk(estimate: &Estimate) -> Option<String> {
    let disks = estimate.disks.as_ref()?;
    let replicas = counted(count(disks.replicas_max), "replica");
    if estimate.demand.replication_factor.value == 1 {
        return Some(format!(
            "Lost disk: the records of up to {replicas} are lost."
        ));
    }
    Some(format!(
        "Lost disk: a new one copies up to {replicas} ({}) in {}. Without it, the other {} would take {} to {}.",
        bytes(disks.rebuild_bytes),
        seconds(disks.rebuild_seconds),
        counted(disks.count - 1, "disk"),
        disks.one_removed.limited_by.name(),
        share(disks.one_removed.utilisation)
    ))
}

/// Describes whether the plan waits for a lost broker's replacement or moves its replicas to the other brokers (self-healing).
/// None if a lost broker leaves no replica to recover from.
fn lost_broker(estimate: &Estimate) -> Option<String> {
    let answer = &estimate.answer;
    let waits = "Lost broker: the plan waits for a replacement";
    let Some(healed) = answer.healed else {
        let has_replicas = estimate.demand.replication_factor.value > 1;
        return has_replicas.then(|| format!("{waits}, because no broker is spare."));
    };
    let used = format!(
        "{} to {}",
        healed.limited_by.name(),
        share(healed.utilisation)
    );
    Some(match answer.lost_broker {
        LostBroker::Heal => {
            format!("Lost broker: the plan heals (self.healing.enable=true), which takes {used}.")
        }
        LostBroker::Wait if healed.is_within_limits => {
            format!("{waits}. Healing fits too, and takes {used}.")
        }
        LostBroker::Wait => format!(
            "{waits}. Healing would take {used}, and needs {} (--lost-broker heal).",
            counted(count(healed.brokers_needed), "broker")
        ),
    })
}

/// Names each assumption that changes the count, with the other count. It ends the summary.
pub fn assumptions(sizing: &Sizing) -> Option<String> {
    let other = |other: &Assumption| {
        format!(
            "{} with {}",
            other.brokers.map_or("no plan".to_owned(), count),
            other.flag
        )
    };
    let named = |same: &[Assumption]| {
        format!(
            "{}: {}",
            same[0].assumed,
            Vec::from_iter(same.iter().map(other)).join(", ")
        )
    };
    let all = deciding_estimate(sizing)?
        .answer
        .assumptions
        .chunk_by(|one, next| one.assumed == next.assumed);
    let lines: Vec<String> = all.map(named).collect();
    (!lines.is_empty()).then(|| {
        format!(
            "Assumptions that change the broker count:\n  {}",
            lines.join("\n  ")
        )
    })
}
