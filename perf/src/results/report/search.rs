//! The trials and the result of a search for the highest sustainable rate.

use std::fmt::Write;

use serde::Serialize;

use super::limit::{Limit, StepMeasurements};
use super::{Loop, StepReport, Sustainability, number};
use crate::input::quantity::Rate;
use crate::output::columns::{Column, Columns};
use crate::probe::histogram::LatencySummary;
use crate::setup::offer::Hold;

#[derive(Clone, Debug, Serialize)]
pub struct SearchReport {
    pub hold: Hold,
    /// The search's precision: the lowest failed rate is at most this far above the found rate.
    pub within_percent: f64,
    /// The warm-up and duration of each short trial. The trials that verify the found rate use the run's full duration instead.
    pub try_warmup_seconds: f64,
    pub try_duration_seconds: f64,
    /// None if no rate passed. `reason` then says why.
    pub found: Option<Rate>,
    pub found_mb_per_s: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The lowest failed rate above the found rate.
    pub not_held: Option<Rate>,
    pub tries: Vec<TryReport>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TryKind {
    /// A short run at the maximum rate (closed loop), which gives the search its starting rate.
    ClosedLoop,
    Try,
    /// A full-length run that verifies the found rate. If it passed, it is also in `steps`.
    Confirmation,
}

/// One trial of the search, with the values that decide its verdict.
#[derive(Clone, Debug, Serialize)]
pub struct TryReport {
    pub kind: TryKind,
    pub rate: Rate,
    /// Whether the trial met the `--hold` condition. None for the trial at the maximum rate (closed loop), or for a trial that ended early.
    pub held: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    pub seconds: f64,
    pub offered_mb_per_s: Option<f64>,
    pub acked_mb_per_s: f64,
    pub consumed_mb_per_s: f64,
    pub publish_latency: Option<LatencySummary>,
    pub sustainability: Sustainability,
    pub unsent_records: u64,
    pub generator_valid: bool,
    pub broker_cpu_s_per_gb: Option<f64>,
    pub limit: Option<Limit>,
    #[serde(skip)]
    pub measurements: StepMeasurements,
}

impl TryReport {
    pub fn of(
        kind: TryKind,
        step: &StepReport,
        held: Option<bool>,
        reason: Option<String>,
    ) -> Self {
        Self {
            kind,
            rate: step.rate,
            held,
            reason,
            seconds: step.seconds,
            offered_mb_per_s: step.offered_mb_per_s,
            acked_mb_per_s: step.acked_mb_per_s,
            consumed_mb_per_s: step.consumed_mb_per_s,
            // Omit the latency of the trial at the maximum rate (closed loop), because it hides queueing delay.
            publish_latency: step.publish_latency.filter(|_| step.load == Loop::Open),
            sustainability: step.sustainability.clone(),
            unsent_records: step.unsent_records,
            generator_valid: step.generator.valid,
            broker_cpu_s_per_gb: step.cpu.broker_cpu_s_per_gb,
            limit: None,
            measurements: StepMeasurements::of(step),
        }
    }

    pub fn verdict(&self) -> String {
        match (self.kind, self.held, &self.reason) {
            (TryKind::ClosedLoop, ..) => "closed loop, to find the starting rate".to_owned(),
            (TryKind::Try, Some(true), _) => "passed".to_owned(),
            (TryKind::Confirmation, Some(true), _) => "passed at full duration".to_owned(),
            (_, Some(false), Some(reason)) => format!("failed: {reason}"),
            (_, Some(false), None) => "failed".to_owned(),
            (_, None, _) => "interrupted".to_owned(),
        }
    }
}

impl SearchReport {
    pub fn title(&self) -> String {
        match self.hold {
            Hold::KeepUp => "highest rate without a growing backlog".to_owned(),
            Hold::Latency(bound) => format!("highest rate with {bound}"),
        }
    }

    /// Summarizes the search in one sentence.
    pub fn conclusion(&self) -> String {
        let title = self.title();
        match (self.found, self.not_held) {
            (Some(rate), Some(not_held)) => {
                let tries = self.tries.iter().rev();
                let why = tries
                    .filter(|tried| tried.rate == not_held && tried.held == Some(false))
                    .find_map(|tried| tried.reason.as_deref())
                    .map_or_else(String::new, |reason| format!(": {reason}"));
                format!("The {title} is {rate}; {not_held} failed{why}.")
            }
            (Some(rate), None) => format!("The {title} is at least {rate}; no higher rate failed."),
            (None, _) => format!(
                "The {title} was not found: {}.",
                self.reason
                    .as_deref()
                    .unwrap_or("the search was interrupted")
            ),
        }
    }
}

pub fn write(out: &mut String, search: &SearchReport, columns: Columns) -> std::fmt::Result {
    writeln!(
        out,
        "{} Trials of {} s, each after {} s of warm-up:",
        search.conclusion(),
        search.try_duration_seconds,
        search.try_warmup_seconds
    )?;
    let head = [
        "  offered",
        "acked MB/s",
        "p50 ms",
        "p99 ms",
        "p99.9 ms",
        "",
    ];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for tried in &search.tries {
        let quantile = |of: fn(&LatencySummary) -> f64| {
            let latency = tried.publish_latency.as_ref();
            latency.map_or_else(|| "-".to_owned(), |latency| number(of(latency)))
        };
        rows.push(vec![
            format!("  {}", tried.rate),
            number(tried.acked_mb_per_s),
            quantile(|latency| latency.p50_ms),
            quantile(|latency| latency.p99_ms),
            quantile(|latency| latency.p999_ms),
            tried.verdict(),
        ]);
    }
    let numeric = Column::Number;
    let laid_out = [
        Column::Name,
        numeric,
        numeric,
        numeric,
        numeric,
        Column::Prose,
    ];
    writeln!(out, "{}", columns.table(&laid_out, rows))
}

#[cfg(test)]
mod tests {
    use crate::output::columns::Columns;
    use crate::results::report::{StoredReport, sample, text, write_json};

    #[test]
    fn the_text_names_the_found_rate_and_why_each_other_trial_failed() {
        let (report, _) = sample::search_report();
        let text = text(&report, Columns::WIDE);
        for line in [
            "The highest rate with p99 <= 5 ms is 10.0 MB/s; 20.0 MB/s failed: p99 was 9.9 ms, not <= 5 ms.",
            "passed at full duration",
        ] {
            assert!(text.contains(line), "{text}");
        }
        let first = &report.headline.results[0];
        assert_eq!(first.what, "highest rate with p99 <= 5 ms");
        assert_eq!(first.value, 10.0);
    }

    #[test]
    fn a_search_that_finds_no_rate_has_a_reason_and_no_headline() {
        let (mut report, _) = sample::search_report();
        let search = report.search.as_mut().expect("a search");
        (search.found, search.found_mb_per_s) = (None, None);
        search.reason = Some("even 1 MB/s failed".to_owned());
        let text = text(&report, Columns::WIDE);
        assert!(
            text.contains("was not found: even 1 MB/s failed."),
            "{text}"
        );
        let headline =
            crate::results::report::Headline::of(None, None, &[], report.search.as_ref(), &[]);
        assert!(headline.results.is_empty());
    }

    #[test]
    fn generator_lag_in_a_trial_does_not_invalidate_the_report() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("report.json");
        let (mut report, _) = sample::search_report();
        report.search.as_mut().expect("a search").tries[1].generator_valid = false;
        write_json(&report, &path).expect("it is written");
        let stored = StoredReport::read(&path)
            .and_then(StoredReport::valid)
            .expect("a valid report");
        assert_eq!(stored.at("/search/hold/latency/quantile"), "p99");
        assert_eq!(stored.at("/search/found"), "10.0 MB/s");
        assert_eq!(
            stored.at("/search/tries/0/publish_latency"),
            &serde_json::Value::Null
        );
    }
}
