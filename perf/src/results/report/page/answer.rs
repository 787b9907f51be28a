//! The top of a run's HTML report: the result in one sentence, the bottleneck, and one chart.

use maud::{Html, html};

use super::sections;
use crate::output::page::bars::{Bar, Group, Scale, bars};
use crate::output::page::charts::{Line, latency_against_throughput};
use crate::output::page::series::Known;
use crate::output::page::{answer, row};
use crate::probe::histogram::LatencySummary;
use crate::results::report::{Limit, LimitKind, Loop, Report, StepReport, number};

/// The latencies of one fixed-rate load step, or of one trial of a rate search.
struct LoadPoint {
    offered_mb_per_s: f64,
    produce: LatencySummary,
    end_to_end: Option<LatencySummary>,
}

pub fn opening(report: &Report) -> Html {
    let limit = report.limit.as_ref();
    let limit = limit.filter(|limit| limit.kind != LimitKind::Offer);
    html! {
        (answer(&sentence(report)))
        (sections::warnings(report))
        @if let Some(limit) = limit {
            p {
                @if let Some(tried) = report.limiting_trial() { "The trial at " (tried.rate) " reached " (number(tried.acked_mb_per_s)) " MB/s. " }
                "Limited by " (limit) ". " (limit.conclusion())
            }
        }
        @if let Some(chart) = latency_chart(report) {
            (chart)
        } @else if let Some(limit) = &report.limit {
            (usage_chart(limit))
        } @else if let Some(chart) = sections::replay(report) {
            (chart)
        }
    }
}

/// Renders the resource utilization that identified the bottleneck. It includes the utilization chart unless that is already at the top.
pub fn utilization(report: &Report) -> Html {
    html! {
        @if let Some(limit) = &report.limit {
            h2 { "What limited the rate" }
            @if latency_chart(report).is_some() { (usage_chart(limit)) }
            @for used in &limit.usage {
                (row(used.resource.name(), &format!("{:.0} %", used.share * 100.0), &used.evidence))
            }
        }
    }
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

fn usage_chart(limit: &Limit) -> Html {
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
fn latency_chart(report: &Report) -> Option<Html> {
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
        .then(|| latency_against_throughput("Latency against throughput", "offered MB/s", &lines))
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
