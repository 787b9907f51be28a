//! The verdict that opens the report: do six brokers carry 1 GB/s, what was measured, and what was extrapolated.

use corelog_perf_engine::plural::counted;

use super::checks::has_kept_up;
use super::units::{amount, percent, rate};
use crate::model::reproduce::{
    Advice, Answer, BATCH_BYTES, Batches, BrokerLoad, BrokerUse, FullLoad, FullLoadRun, Phase,
    REFERENCE_BROKER_BYTES_PER_S, REFERENCE_BROKERS, RETENTION_BYTES, ReproduceReport, Verdict,
    full_bytes_per_s,
};
use crate::model::run::{AuditOutcome, LimitKind};

pub const QUESTION: &str = "Do six brokers carry 1 GB/s?";

const FULL_LOAD: &str = "the load that one of six has at 1 GB/s";

/// Rounding tolerance: this fraction of the full load counts as all of it, so that a `--rate` such as 833MB/s for five brokers qualifies.
const FULL_SHARE_MIN: f64 = 0.999;

/// The results of one load that the verdict depends on. In `offered_share` and `reached_share`, 1 means a sixth of 1 GB/s per broker.
struct Trial {
    batches: String,
    brokers: usize,
    offered_share: f64,
    reached_share: f64,
    is_carried: bool,
    limit: Option<LimitKind>,
}

/// `brokers` are the counts of the reference estimate.
pub fn of(report: &ReproduceReport, brokers: Option<Advice>) -> Verdict {
    let (answer, summary) = answer(report);
    let mut verdict = Verdict {
        question: QUESTION.to_owned(),
        answer,
        summary,
        brokers,
        ..Verdict::default()
    };
    if let Some(full_load) = &report.full_load {
        add_full_load(&mut verdict, full_load);
    }
    add_prediction_check(&mut verdict, report);
    add_gaps(&mut verdict, report);
    verdict
}

fn answer(report: &ReproduceReport) -> (Answer, String) {
    let runs = report.full_load.iter().flat_map(|load| &load.runs);
    let audits = runs.map(|run| run.audit.outcome);
    let mut audits = audits.chain(report.loads.values().map(|load| load.audit.outcome));
    if audits.any(|outcome| outcome == AuditOutcome::Failed) {
        let summary = "No: the audit found lost or damaged records.";
        return (Answer::AuditFailed, summary.to_owned());
    }
    if let Some(reason) = &report.partial {
        let summary = format!("Unknown: the run stopped early ({reason}).");
        return (Answer::Incomplete, summary);
    }
    let (full, reduced): (Vec<_>, Vec<_>) = trials(report)
        .into_iter()
        .partition(|trial| trial.offered_share >= FULL_SHARE_MIN);
    let (carried, missed): (Vec<_>, Vec<_>) = full.iter().partition(|trial| trial.is_carried);
    match (carried.is_empty(), missed.is_empty()) {
        (true, true) => {
            let share = reduced.first().map_or(0.0, |trial| trial.offered_share);
            let summary = format!(
                "Not tested: each broker was offered only {} of {FULL_LOAD}.",
                percent(share)
            );
            (Answer::NotTested, summary)
        }
        (true, false) => {
            let place = match &report.full_load {
                Some(full_load) if full_load.shares_disk => "on this machine",
                _ => "in this run",
            };
            let summary = format!("Not shown {place}: {}", shortfall(&missed));
            (Answer::NotReached, summary)
        }
        (false, false) => {
            let (success, shortfall) = (success(&carried).1, shortfall(&missed));
            (Answer::Partly, format!("Partly: {success} But {shortfall}"))
        }
        (false, true) => match success(&carried) {
            (Answer::Measured, success) => (Answer::Measured, format!("Yes: {success}")),
            (answer, success) => (answer, format!("Yes, by extrapolation: {success}")),
        },
    }
}

fn trials(report: &ReproduceReport) -> Vec<Trial> {
    let mut trials = Vec::new();
    if let Some(full_load) = &report.full_load {
        trials.extend(full_load.runs.iter().map(|run| Trial {
            batches: run.batches.name().to_owned(),
            brokers: full_load.brokers,
            offered_share: 1.0,
            reached_share: run.share,
            is_carried: run.is_carried(),
            limit: run.limit.as_ref().map(|limit| limit.kind),
        }));
    }
    if !report.loads.is_empty() {
        let full_bytes_per_s = full_bytes_per_s(report.plan.brokers);
        trials.push(Trial {
            batches: format!("{} KiB batches", BATCH_BYTES >> 10),
            brokers: report.plan.brokers,
            offered_share: report.plan.bytes_per_s / full_bytes_per_s,
            reached_share: reached_bytes_per_s(report) / full_bytes_per_s,
            is_carried: has_kept_up(report),
            limit: None,
        });
    }
    trials
}

/// The total rate that was both acknowledged and consumed in the load at `--rate`, over all its topics.
fn reached_bytes_per_s(report: &ReproduceReport) -> f64 {
    let loads = report.loads.values();
    let rates = loads.map(|load| load.acked_mb_per_s.min(load.consumed_mb_per_s));
    1e6 * rates.sum::<f64>()
}

/// The verdict for the loads that the cluster sustained. It is `Measured` only if all of them ran on six brokers, and otherwise `Extrapolated`.
fn success(carried: &[&Trial]) -> (Answer, String) {
    let batches = listed(
        carried
            .iter()
            .map(|trial| format!("with {}", trial.batches)),
    );
    if carried.iter().all(|trial| is_reference_size(trial.brokers)) {
        let text = format!("six brokers carried 1 GB/s {batches}.");
        return (Answer::Measured, text);
    }
    let brokers = listed(carried.iter().map(|trial| trial.brokers.to_string()));
    let text = format!("each of {brokers} brokers carried {FULL_LOAD}, {batches}.");
    (Answer::Extrapolated, text)
}

fn shortfall(missed: &[&Trial]) -> String {
    let share = |trial: &&Trial| format!("{} with {}", percent(trial.reached_share), trial.batches);
    let limits = missed.iter().filter_map(|trial| trial.limit);
    let limits = limits.filter(|limit| *limit != LimitKind::Offer);
    let limits = listed(limits.map(|limit| limit.name().to_owned()));
    let cause = if limits.is_empty() {
        "The details follow.".to_owned()
    } else {
        format!("The limit was {limits}.")
    };
    let shares = listed(missed.iter().map(share));
    format!("of {FULL_LOAD}, each broker reached {shares}. {cause}")
}

fn add_full_load(verdict: &mut Verdict, full_load: &FullLoad) {
    let brokers = full_load.brokers;
    let offer = format!(
        "{brokers} brokers were offered {} with replication factor 3, acks=all and a consumer, which gives each {FULL_LOAD}.",
        rate(full_load.bytes_per_s)
    );
    let sharing = match full_load.shared_cores {
        Some(cores) => format!(
            " All {brokers} brokers and the load generator shared one machine with {} and one disk.",
            counted(cores, "core")
        ),
        None if full_load.shares_disk => format!(" All {brokers} brokers shared one disk."),
        None => String::new(),
    };
    verdict.measured.push(offer + &sharing);
    for run in &full_load.runs {
        verdict.measured.push(measurement(run));
        let scaled = run.broker_at_full_load(brokers);
        if let Some(scaled) = scaled.filter(|_| !run.has_reached_rate()) {
            verdict.extrapolated.push(format!(
                "From the {} acknowledged with {} to the full load: one broker needs {}.",
                rate(run.acked_bytes_per_s),
                run.batches.name(),
                resources(scaled)
            ));
        }
    }
    let counts = full_load.runs.iter().filter_map(|run| {
        let to_buy = run.sized?.to_buy?;
        Some(format!("{to_buy} with {}", run.batches.name()))
    });
    let counts = listed(counts);
    if !counts.is_empty() {
        verdict.extrapolated.push(format!(
            "With the measured write overhead and disks that write {}, the brokers to buy are {counts}.",
            rate(REFERENCE_BROKER_BYTES_PER_S)
        ));
    }
}

fn measurement(run: &FullLoadRun) -> String {
    let limit = match run.limit.as_ref().filter(|_| !run.has_reached_rate()) {
        Some(limit) if limit.kind != LimitKind::Offer => format!(" The limit was {limit}."),
        _ => String::new(),
    };
    let reason = run
        .sustainability
        .as_ref()
        .and_then(crate::model::reproduce::shortfall);
    let reason = reason.map_or_else(String::new, |reason| {
        format!(" The full load is not sustainable: {reason}.")
    });
    let audit = run.audit;
    let checked = match audit.outcome {
        AuditOutcome::Passed => format!(
            "The audit verified {} of {} records, and retention deleted {}.",
            audit.records_verified, audit.records_acked, audit.records_deleted
        ),
        AuditOutcome::Failed => "The audit FAILED.".to_owned(),
        AuditOutcome::NotRun | AuditOutcome::Incomplete => "The audit did not finish.".to_owned(),
    };
    format!(
        "With {}: {} for {:.0} s, and {} of the full load can last.{reason}{limit} One broker used {}. {checked}",
        run.batches.name(),
        rate(run.acked_bytes_per_s.min(run.consumed_bytes_per_s)),
        run.seconds,
        percent(run.share),
        resources(run.broker)
    )
}

fn add_prediction_check(verdict: &mut Verdict, report: &ReproduceReport) {
    let window = report.windows.get(&Phase::AllRunning);
    let Some(window) = window.filter(|_| !report.loads.is_empty()) else {
        return;
    };
    let plan = &report.plan;
    let share = plan.bytes_per_s / full_bytes_per_s(plan.brokers);
    let kills = [
        (Phase::BrokerKilled, "a broker"),
        (Phase::RackKilled, "a rack"),
    ];
    let kills = kills
        .into_iter()
        .filter(|(phase, _)| report.windows.contains_key(phase));
    let kills = match listed(kills.map(|(_, victim)| victim.to_owned())) {
        victims if victims.is_empty() => victims,
        victims => format!(", also after the loss of {victims}"),
    };
    let highest =
        |read: fn(&BrokerLoad) -> f64| window.measured.values().map(read).fold(0.0, f64::max);
    let used = BrokerUse {
        disk_writes: highest(|load| load.disk_writes),
        network_in: highest(|load| load.network_in),
        network_out: highest(|load| load.network_out),
        cpu: highest(|load| load.cpu),
    };
    let seconds = report.loads.values().map(|load| load.seconds);
    let seconds = seconds.fold(0.0, f64::max);
    let offer = format!(
        "{} brokers{} were offered {} for {seconds:.0} s, which gives each {} of the full load.",
        plan.brokers,
        if report.shares_disk {
            " on one machine"
        } else {
            ""
        },
        rate(plan.bytes_per_s),
        percent(share),
    );
    let outcome = if has_kept_up(report) {
        format!("They kept up and lost no records{kills}.")
    } else {
        let reached = rate(reached_bytes_per_s(report));
        format!("They reached {reached}, and did not pass every check of throughput and audit.")
    };
    let used = resources(used);
    verdict
        .measured
        .push(format!("{offer} {outcome} One broker used {used}."));
    if share < FULL_SHARE_MIN {
        verdict.extrapolated.push(format!(
            "From {} to 1 GB/s: the table \"Extrapolation to 1 GB/s\" multiplies by {}. That checks the estimate's byte counts, not \
             whether a broker keeps up.",
            rate(plan.bytes_per_s),
            amount(plan.scale())
        ));
    }
}

/// Adds to the verdict how the runs differ from the sizing example of 1 GB/s on six brokers: what was extrapolated, and what was not measured.
fn add_gaps(verdict: &mut Verdict, report: &ReproduceReport) {
    let mut full = trials(report);
    full.retain(|trial| trial.offered_share >= FULL_SHARE_MIN);
    if let Some(trial) = full.iter().find(|trial| !is_reference_size(trial.brokers)) {
        verdict.extrapolated.insert(
            0,
            format!(
                "From {} brokers to six: at 1 GB/s with an even spread, each of six leads, follows and serves the same bytes as each of \
                 these was offered.",
                trial.brokers
            ),
        );
    }
    let runs = || report.full_load.iter().flat_map(|load| &load.runs);
    let is_check_full = !report.loads.is_empty()
        && report.plan.bytes_per_s >= FULL_SHARE_MIN * full_bytes_per_s(report.plan.brokers);
    let has_kill = report.windows.len() > 1;
    let shares_disk = report.full_load.as_ref().map(|load| load.shares_disk);
    let retained = format!(
        "logs of 7 days (retention kept {} MiB of each partition)",
        RETENTION_BYTES >> 20
    );
    let gaps = [
        (full.is_empty(), "a broker at the full load"),
        (
            !runs().any(|run| run.batches == Batches::Java),
            "default Java batches (add --full-load yes)",
        ),
        (
            shares_disk.unwrap_or(report.shares_disk),
            "brokers on separate machines, with a network between them",
        ),
        (
            !(is_check_full && has_kill),
            "the loss of a broker at the full load",
        ),
        (
            true,
            if runs().any(|run| run.audit.records_deleted > 0) {
                &retained
            } else {
                "logs of 7 days, and deletion by retention"
            },
        ),
    ];
    let gaps = gaps.into_iter().filter(|(is_gap, _)| *is_gap);
    verdict.not_measured = gaps.map(|(_, gap)| gap.to_owned()).collect();
}

fn resources(used: BrokerUse) -> String {
    format!(
        "{} cores, {} of disk writes, and {} in and {} out on the network",
        amount(used.cpu),
        rate(used.disk_writes),
        rate(used.network_in),
        rate(used.network_out)
    )
}

fn is_reference_size(brokers: usize) -> bool {
    brokers as f64 == REFERENCE_BROKERS
}

/// Joins the items with "and", dropping consecutive duplicates.
fn listed(items: impl Iterator<Item = String>) -> String {
    let mut items: Vec<_> = items.collect();
    items.dedup();
    items.join(" and ")
}
