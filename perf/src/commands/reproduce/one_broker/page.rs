//! The page of a one-broker report.

use maud::{Html, html};
use serde::Deserialize;

use super::super::units::{amount, percent, rate};
use super::{RESULTS, Rendering, SET_UP};
use crate::output::page;
use crate::output::page::bars::{Bar, Group, Scale, bars};
use crate::output::page::charts::{Axes, Line, lines};
use crate::output::page::series::Known;
use crate::results::collection::one_broker::Phase;
use crate::results::report::StoredReport;

pub fn of(rendering: &Rendering) -> String {
    let (stored, runs) = (&rendering.stored, &rendering.stored.runs);
    let phases = [
        ("probe", &runs.probe),
        ("steady load", &runs.steady),
        ("without replication", &runs.unreplicated),
    ];
    let sentences = |headings: &[&str]| {
        html! {
            @for heading in headings { p { b { (heading) ": " } (rendering.sentence(heading)) } }
        }
    };
    let argv = Vec::<String>::deserialize(&stored.provenance["argv"]).ok();
    let body = html! {
        (page::answer(rendering.sentence("Answer")))
        @for failure in &stored.failures { p class="bad" { "FAILED: " (failure) } }
        @if let Some(advice) = &rendering.advice { p { (advice) } }
        (bars("What the broker stored, as leader and follower", &phases.map(group), Scale::Shared))
        (page::remarks(&rendering.warnings))
        h2 { "Results" }
        (sentences(&RESULTS))
        (table(&phases))
        @if !rendering.steady_runs.is_empty() {
            h2 { "The steady load, second by second" }
            div class="charts" { @for (topic, run) in &rendering.steady_runs { (timelines(topic, run)) } }
        }
        h2 { "Hardware" }
        @for (name, value) in &rendering.hardware.rows { (page::row(name, value, "")) }
        h2 { "Set-up" }
        (sentences(&SET_UP))
        (page::command_lines(argv.map(|argv| argv.join(" "))))
    };
    page::page(rendering.sentence("Question"), &body)
}

fn group((name, phase): (&str, &Phase)) -> Group {
    let rates = [
        (Known::Offered, phase.offered_mb_per_s),
        (Known::Acknowledged, Some(phase.total_mb_per_s())),
    ];
    let bar = |(series, mb_per_s): (Known, Option<f64>)| {
        Some(Bar::new(series, mb_per_s?, rate(1e6 * mb_per_s?)))
    };
    Group {
        label: format!("{name}, {:.0} s", phase.seconds),
        bars: rates.into_iter().filter_map(bar).collect(),
    }
}

fn table(phases: &[(&str, &Phase)]) -> Html {
    let row = |name: &str, cell: fn(&Phase) -> Option<String>| {
        html! {
            tr {
                td { (name) }
                @for (_, phase) in phases { td class="number" { (cell(phase).as_deref().unwrap_or("-")) } }
            }
        }
    };
    html! {
        div class="wide" { table {
            tr { th {} @for (name, _) in phases { th class="number" { (name) } } }
            (row("offered, MB/s", |phase| phase.offered_mb_per_s.map(amount)))
            (row("acknowledged, MB/s", |phase| Some(amount(phase.total_mb_per_s()))))
            (row("consumed, MB/s", |phase| Some(amount(phase.consumed_mb_per_s))))
            (row("ack p99 as leader, ms", |phase| phase.offered_mb_per_s.and(phase.publish_p99_ms).map(amount)))
            (row("cores of the broker", |phase| phase.cores().map(amount)))
            (row("all cores busy", |phase| Some(percent(phase.machine_busy))))
        } }
    }
}

fn timelines(topic: &str, run: &StoredReport) -> Html {
    let seconds = run.at("/steps/0/timeline").as_array();
    // The timeline continues after the load, until the last acks arrive.
    let number = |pointer| run.at(pointer).as_f64().unwrap_or(0.0);
    let end_s = number("/workload/warmupSeconds") + number("/steps/0/seconds");
    let line = |series: Known, field: &str| {
        let seconds = seconds.into_iter().flatten();
        let points =
            seconds.filter_map(|second| second["at_s"].as_f64().zip(second[field].as_f64()));
        Line::new(series, points.filter(|(at_s, _)| at_s.round() < end_s))
    };
    let axes = |y| Axes {
        x: "s",
        y,
        shaded: &[],
    };
    let rates = [
        line(Known::Offered, "offered_mb_per_s"),
        line(Known::Acknowledged, "acked_mb_per_s"),
    ];
    let latencies = [
        line(Known::ProduceP50, "p50_ms"),
        line(Known::ProduceP99, "p99_ms"),
    ];
    html! {
        (lines(&format!("Topic {topic}: throughput"), axes("MB/s"), &rates))
        (lines(&format!("Topic {topic}: latency"), axes("ms"), &latencies))
    }
}
