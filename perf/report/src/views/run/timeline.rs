//! The charts of a run's seconds and percentiles.

use corelog_perf_engine::load::timeline::Second;

use crate::document::charts::{Axes, Chart, Line, lines, percentiles};
use crate::document::series::{Known, Series};
use crate::document::{Document, Table};
use crate::model::run::{Loop, RawHistogram, Report, StepReport};
use crate::notation::number;

/// The percentile curve has this many points, evenly spaced on a logarithmic axis (0.9, 0.99, ...) up to the quantile 0.999999.
const CURVE_POINTS: u32 = 60;

const CURVE_NINES_MAX: f64 = 6.0;

/// A sample of this length counts as a whole second, because the sampling thread may wake slightly early.
const WHOLE_SECOND_MIN: f64 = 0.95;

pub fn write(out: &mut Document, report: &Report) {
    if !report.steps.is_empty() {
        out.heading("Timeline");
    }
    for step in &report.steps {
        let consumed =
            |second: &Second| (second.consumed_mb_per_s > 0.0).then_some(second.consumed_mb_per_s);
        let rates = [
            over_time(step, Known::Offered, |second| second.offered_mb_per_s),
            over_time(step, Known::Acknowledged, |second| {
                Some(second.acked_mb_per_s)
            }),
            over_time(step, Known::Consumed, consumed),
            over_time(step, Known::Replayed, |second| second.replay_mb_per_s),
        ];
        out.chart(|| {
            second_by_second(
                &format!("Throughput at {}", step.rate),
                "MB/s",
                step,
                &rates,
            )
        });
    }
    // A closed loop's latency hides queueing delay.
    for step in report.steps.iter().filter(|step| step.load == Loop::Open) {
        let latencies = [
            over_time(step, Known::ProduceP50, |second| second.p50_ms),
            over_time(step, Known::ProduceP99, |second| second.p99_ms),
            over_time(step, Known::ProduceMax, |second| second.max_ms),
        ];
        out.chart(|| {
            second_by_second(&format!("Latency at {}", step.rate), "ms", step, &latencies)
        });
    }
    if report.steps.iter().any(|step| !step.outages.is_empty()) {
        out.note("Shaded periods had errors or no acks.");
    }
    let mut reads = Table::of_numbers(["read", "MB/s", "records"]);
    for read in &report.reads {
        let end = if read.reached_end {
            ""
        } else {
            " (did not reach the log end)"
        };
        reads.row(
            format!("{}{end}", read.kind.name()),
            [number(read.mb_per_s), read.records.to_string()],
        );
    }
    out.table(reads);
}

fn second_by_second(
    caption: &str,
    unit: &str,
    step: &StepReport,
    series: &[Line],
) -> Option<Chart> {
    let shaded = Vec::from_iter(
        step.outages
            .iter()
            .map(|outage| outage.start_s..outage.end_s()),
    );
    lines(
        caption,
        Axes {
            x: "seconds since the start, including warm-up",
            y: unit,
            shaded: &shaded,
        },
        series,
    )
}

/// The chart of a run that only reads.
pub fn replay(report: &Report) -> Option<Chart> {
    let replay = report.reads.iter().find_map(|read| read.replay.as_ref())?;
    let seconds = whole_seconds(&replay.timeline, |second| second.seconds).iter();
    let read = Line::new(
        Known::Replayed,
        seconds.map(|second| (second.at_s, second.mb_per_s)),
    );
    let axes = Axes {
        x: "seconds since the start, including warm-up",
        y: "MB/s",
        shaded: &[],
    };
    lines(&format!("Reading from {}", replay.from), axes, &[read])
}

/// Drops a partial last second, which would look like a drop in throughput.
fn whole_seconds<S>(timeline: &[S], length_s: impl Fn(&S) -> f64) -> &[S] {
    match timeline {
        [before @ .., last] if !before.is_empty() && length_s(last) < WHOLE_SECOND_MIN => before,
        all => all,
    }
}

fn over_time(step: &StepReport, series: Known, of: impl Fn(&Second) -> Option<f64>) -> Line {
    let seconds = whole_seconds(&step.timeline, |second| second.seconds).iter();
    Line::new(
        series,
        seconds.filter_map(|second| Some((second.at_s, of(second)?))),
    )
}

/// Renders the latency percentiles of the fixed-rate (open-loop) steps. Closed-loop steps are left out, because they hide queueing delay.
pub fn write_latency(out: &mut Document, report: &Report, histograms: &[RawHistogram]) {
    let open: Vec<(usize, &StepReport)> = report
        .steps
        .iter()
        .enumerate()
        .filter(|(_, step)| step.load == Loop::Open)
        .collect();
    if report.steps.is_empty() {
        return;
    }
    out.heading("Latency");
    if open.is_empty() {
        return out.note("This run had no fixed rate. Closed-loop latency omits queueing time, so it is not shown.");
    }
    let line = |index: usize, kind: &str, name: String| {
        let tag = RawHistogram::tag_of(index, kind);
        let raw = histograms.iter().find(|raw| raw.tag == tag)?;
        Some((name, curve(raw)))
    };
    // Each backlog stage gets its own curve, because one curve for the whole step would mix them.
    let curves: Vec<(String, Vec<(f64, f64)>)> = open
        .iter()
        .flat_map(|(index, step)| match &step.backlog {
            None => vec![line(*index, "publish", step.rate.clone())],
            Some(backlog) => {
                let stages = backlog.stages.iter().map(|it| it.stage.name());
                stages
                    .map(|stage| {
                        let name = format!("{}, {stage}", step.rate);
                        line(*index, &format!("publish-{stage}"), name)
                    })
                    .collect()
            }
        })
        .flatten()
        .collect();
    let count = curves.len();
    let curves = curves.into_iter().enumerate();
    let curves: Vec<Line> = curves
        .map(|(index, (name, points))| Line::new(Series::ordered(name, index, count), points))
        .collect();
    out.note("Measured from a record's intended send time to its ack, including any wait in the load generator.");
    out.chart(|| percentiles("Latency by percentile", &curves));
}

fn curve(raw: &RawHistogram) -> Vec<(f64, f64)> {
    // Stop at the highest quantile that the sample count can resolve. Higher quantiles would only repeat the maximum.
    let nines_max = (raw.histogram.inner().len().max(1) as f64)
        .log10()
        .min(CURVE_NINES_MAX);
    (0..=CURVE_POINTS)
        .map(|point| {
            let nines = nines_max * f64::from(point) / f64::from(CURVE_POINTS);
            let quantile = 1.0 - 10f64.powf(-nines);
            (quantile, raw.histogram.quantile_ms(quantile))
        })
        .collect()
}
