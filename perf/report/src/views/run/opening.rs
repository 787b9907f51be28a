//! The top of a run's HTML report: the result in one sentence, the bottleneck, and one chart.

use corelog_perf_engine::probe::histogram::LatencySummary;

use crate::document::Document;
use crate::document::bars::{Bar, Group, Scale, bars};
use crate::document::charts::{Chart, Line, latency_against_throughput};
use crate::document::series::Known;
use crate::model::run::{Limit, LimitKind, Loop, Report, StepReport};
use crate::notation::{number, percent};

/// The latencies of one fixed-rate load step, or of one trial of a rate search.
struct LoadPoint {
    offered_mb_per_s: f64,
    produce: LatencySummary,
    end_to_end: Option<LatencySummary>,
}

pub fn write(out: &mut Document, report: &Report) {
    out.answer(sentence(report));
    if let Some(limit) = report
        .limit
        .as_ref()
        .filter(|limit| limit.kind != LimitKind::Offer)
    {
        let trial = report.limiting_trial().map_or_else(String::new, |tried| {
            format!(
                "The trial at {} reached {} MB/s. ",
                tried.rate,
                number(tried.acked_mb_per_s)
            )
        });
        out.line(format!("{trial}Limited by {limit}. {}", limit.conclusion()));
    }
    out.chart(|| {
        latency_chart(report)
            .or_else(|| usage_chart(report.limit.as_ref()?))
            .or_else(|| super::timeline::replay(report))
    });
}

/// The utilization that identified the bottleneck, with its chart unless that is at the top.
pub fn write_utilization(out: &mut Document, report: &Report) {
    let Some(limit) = &report.limit else { return };
    out.heading("What limited the rate");
    out.chart(|| latency_chart(report).and_then(|_| usage_chart(limit)));
    out.facts(limit.usage.iter().map(|used| {
        (
            used.resource.name(),
            percent(used.share),
            used.evidence.clone(),
        )
    }));
}

fn fastest<'a>(steps: impl Iterator<Item = &'a StepReport>) -> Option<&'a StepReport> {
    steps.max_by(|one, other| one.lasting_mb_per_s().total_cmp(&other.lasting_mb_per_s()))
}

fn sentence(report: &Report) -> String {
    if let Some(search) = &report.search {
        return search.conclusion();
    }
    let Some(step) = fastest(report.steps.iter()) else {
        return match report.reads.first() {
            Some(read) => format!("The consumers read {} MB/s.", number(read.mb_per_s)),
            None => "Nothing was measured.".to_owned(),
        };
    };
    let offered = match step.offered_mb_per_s {
        Some(offered) => format!("of {} MB/s offered", number(offered)),
        None => "at the maximum rate".to_owned(),
    };
    let kept_up = |step: &&StepReport| {
        step.load == Loop::Open && step.generator.valid && step.sustainability.sustainable
    };
    let latency = fastest(report.steps.iter().filter(kept_up)).and_then(|step| {
        let (rate, p99) = (
            number(step.acked_mb_per_s),
            number(step.publish_latency?.p99_ms),
        );
        Some(format!(
            " At {rate} MB/s, the p99 produce latency is {p99} ms."
        ))
    });
    let (reached, latency) = (number(step.acked_mb_per_s), latency.unwrap_or_default());
    format!(
        "{reached} MB/s acknowledged {offered}, which is {}.{latency}",
        step.sustainability
    )
}

fn usage_chart(limit: &Limit) -> Option<Chart> {
    let groups = limit.usage.iter().map(|used| Group {
        label: used.resource.name().to_owned(),
        bars: vec![Bar::share(Known::Utilization, used.share)],
    });
    let groups: Vec<Group> = groups.collect();
    bars(
        "Utilization at the highest rate",
        &groups,
        Scale::Utilization { target: None },
    )
}

/// Draws latency against throughput. None with fewer than two fixed rates. Closed-loop steps are left out, because they hide queueing delay.
fn latency_chart(report: &Report) -> Option<Chart> {
    let points = load_points(report);
    let line = |series: Known, ms: fn(&LoadPoint) -> Option<f64>| {
        let points = points.iter();
        Line::new(
            series,
            points.filter_map(|point| Some((point.offered_mb_per_s, ms(point)?))),
        )
    };
    let lines = [
        line(Known::ProduceP50, |point| Some(point.produce.p50_ms)),
        line(Known::ProduceP99, |point| Some(point.produce.p99_ms)),
        line(Known::ProduceP999, |point| Some(point.produce.p999_ms)),
        line(Known::EndToEndP99, |point| Some(point.end_to_end?.p99_ms)),
    ];
    (points.len() > 1)
        .then(|| latency_against_throughput("Latency against throughput", "offered MB/s", &lines))?
}

/// The chart's points, sorted by offered rate. For a rate search, only the trials are used, because the report's single step is also a trial.
fn load_points(report: &Report) -> Vec<LoadPoint> {
    let tries = report.search.iter().flat_map(|search| &search.tries);
    let tries = tries.filter_map(|tried| {
        Some(LoadPoint {
            offered_mb_per_s: tried.offered_mb_per_s?,
            produce: tried.publish_latency?,
            end_to_end: None,
        })
    });
    let steps = report.steps.iter();
    let steps = steps.filter(|step| step.load == Loop::Open && report.search.is_none());
    let steps = steps.filter_map(|step| {
        Some(LoadPoint {
            offered_mb_per_s: step.offered_mb_per_s?,
            produce: step.publish_latency?,
            end_to_end: step.end_to_end_latency,
        })
    });
    let mut points: Vec<LoadPoint> = tries.chain(steps).collect();
    points.sort_by(|one, other| one.offered_mb_per_s.total_cmp(&other.offered_mb_per_s));
    points
}
