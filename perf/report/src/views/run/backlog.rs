//! The backlog section .

use corelog_perf_engine::probe::histogram::LatencySummary;

use crate::document::{Document, Table};
use crate::model::run::{BacklogReport, Loop, StepReport};
use crate::notation::number;

/// Summarizes the backlog in one sentence.
fn sentence(step: &StepReport, backlog: &BacklogReport) -> String {
    let rate = &step.rate;
    let size = number(backlog.asked_gb);
    match (backlog.built_gb, backlog.build_s, backlog.drain_s) {
        (Some(built_gb), Some(build_s), Some(drain_s)) => format!(
            "At {rate} a backlog of {} GB was built in {} s and drained in {} s, at {} MB/s while the producers continued.",
            number(built_gb),
            number(build_s),
            number(drain_s),
            number(backlog.drain_mb_per_s.unwrap_or(0.0))
        ),
        (Some(built_gb), Some(build_s), None) => format!(
            "At {rate} a backlog of {} GB was built in {} s and NOT DRAINED{}.",
            number(built_gb),
            number(build_s),
            given_up(backlog)
        ),
        _ => format!(
            "At {rate} the backlog of {size} GB was NOT BUILT{}.",
            given_up(backlog)
        ),
    }
}

fn given_up(backlog: &BacklogReport) -> String {
    backlog.given_up_gb.map_or_else(String::new, |unread_gb| {
        let unread = number(unread_gb);
        format!(": abandoned with {unread} GB unread, because it would have taken more than a day")
    })
}

/// Selects one quantile, such as p99, from a latency summary.
type Quantile = fn(&LatencySummary) -> f64;

const QUANTILES: [(&str, Quantile); 4] = [
    ("p50", |latency| latency.p50_ms),
    ("p99", |latency| latency.p99_ms),
    ("p99.9", |latency| latency.p999_ms),
    ("max", |latency| latency.max_ms),
];

/// Writes the backlog's summary and a row per stage. Latency is omitted at `--rate max` (closed loop), because it hides queueing delay there.
pub fn write(out: &mut Document, step: &StepReport) {
    let Some(backlog) = &step.backlog else {
        return;
    };
    out.line(sentence(step, backlog));
    let head = ["  stage", "s", "produced MB/s", "consumed MB/s"].map(str::to_owned);
    let quantiles = QUANTILES.iter().map(|(name, _)| format!("{name} ms"));
    let table = Table::of_numbers(head.into_iter().chain(quantiles));
    let mut rows = Vec::new();
    for stage_report in &backlog.stages {
        let mut row = vec![
            format!("  {}", stage_report.stage.name()),
            number(stage_report.seconds),
            number(stage_report.acked_mb_per_s),
            number(stage_report.consumed_mb_per_s),
        ];
        let latency = stage_report
            .publish_latency
            .filter(|_| step.load == Loop::Open);
        row.extend(QUANTILES.iter().map(|(_, quantile)| {
            latency.map_or_else(|| "-".to_owned(), |it| number(quantile(&it)))
        }));
        rows.push(row);
    }
    out.table(table.rows(rows));
}

#[cfg(test)]
mod tests {

    use corelog_perf_engine::load::load_stage::LoadStage;

    use super::*;
    use crate::document::columns::Columns;
    use crate::model::run::StageReport;
    use crate::sample;

    fn drained() -> BacklogReport {
        let stage_report = |stage, seconds, consumed_mb_per_s| StageReport {
            stage,
            at_s: 2.0,
            seconds,
            acked_mb_per_s: 50.0,
            consumed_mb_per_s,
            replay_mb_per_s: None,
            publish_latency: sample::report().0.steps[1].publish_latency,
        };
        BacklogReport {
            asked_gb: 2.0,
            built_gb: Some(2.001),
            build_s: Some(40.0),
            drain_s: Some(2.5),
            drain_mb_per_s: Some(850.0),
            given_up_gb: None,
            stages: vec![
                stage_report(LoadStage::Building, 40.0, 0.0),
                stage_report(LoadStage::Draining, 2.5, 850.0),
            ],
        }
    }

    fn text(load: Loop, backlog: BacklogReport) -> String {
        let mut step = sample::report().0.steps.swap_remove(1);
        (step.load, step.backlog) = (load, Some(backlog));
        Document::text(Columns::WIDE, |out| write(out, &step))
    }

    #[test]
    fn each_stage_shows_its_latency_unless_the_loop_is_closed() {
        let open = text(Loop::Open, drained());
        assert!(open.contains("built in 40.0 s and drained in 2.50 s, at 850 MB/s"));
        let draining = |text: &str| {
            let line = text.lines().find(|line| line.contains("draining"));
            line.expect("the stage has a line").to_owned()
        };
        assert!(draining(&open).ends_with("10.0"), "{open}");
        assert!(draining(&text(Loop::Closed, drained())).ends_with('-'));
    }

    #[test]
    fn a_backlog_that_was_not_drained_says_so() {
        let backlog = BacklogReport {
            drain_s: None,
            given_up_gb: Some(1.5),
            ..drained()
        };
        assert!(text(Loop::Open, backlog).contains("NOT DRAINED: abandoned with 1.50 GB unread"));
    }
}
