//! The HTML report of `size`.

use corelog_sizing::constraint::Constraint;
use corelog_sizing::curves::{NeededBrokers, constraints_at};
use corelog_sizing::estimate::Estimate;
use corelog_sizing::line::Line;
use corelog_sizing::machines::Ranking;
use corelog_sizing::notation::{bytes_per_s, count};
use corelog_sizing::resource::Resource;
use corelog_sizing::walkthrough::{self, Part, Walkthrough};
use maud::{Html, html};

use super::chart::{self, Curve};
use super::cores_rows;
use super::deciding_topics;
use super::fullest_broker;
use super::outcome::Sizing;
use super::print::{
    Row, SYMBOLS, broker_rows, consequence_rows, count_rows, demand_rows, failure_names,
    utilisations,
};
use super::ranking_text::{UNSUITABLE, breakdown, cost_heading, money};
use super::summary::{self, Summary};
use crate::input::quantity::Percent;
use crate::output::page::bars::{Bar, Group, Scale, bars};
use crate::output::page::series::{Known, Series};
use crate::output::page::{answer, charts, page, remarks, row};
use crate::output::plural::counted;

/// How many per-resource curves the chart shows in addition to the recommended broker count. It picks the resources that need the most brokers.
const CONSTRAINT_CURVES: usize = 4;

/// The cost chart shows at most this many machine types, because a cloud's price list has hundreds.
const COST_BARS_MAX: usize = 10;

pub fn of(sizing: &Sizing) -> String {
    let heading = match sizing {
        Sizing::Estimate(estimate) => super::headline::title(estimate),
        Sizing::Walkthrough(_) => "The reference estimate".to_owned(),
        Sizing::Machines(_) => "Machine types by cost".to_owned(),
        Sizing::Sides(sides) => {
            let names: Vec<&str> = sides.sides.iter().map(|side| side.name.as_str()).collect();
            format!("Sizing for {}", names.join(" and "))
        }
    };
    page(&heading, &body(sizing))
}

fn body(sizing: &Sizing) -> Html {
    let summary = Summary::of(sizing);
    let derivation = match sizing {
        Sizing::Estimate(sized) => estimate(sized),
        Sizing::Walkthrough(reference) => walkthrough(reference),
        Sizing::Machines(ranking) => machines(ranking),
        Sizing::Sides(sides) => html! {
            @for side in &sides.sides { h2 class="side" { (side.name) } (body(&side.sizing)) }
        },
    };
    let details = html! { ul { @for detail in &summary.details { li { (detail) } } } };
    // Put the summary's details above the chart if they hold the answer: the broker counts, or the advice for a load that has no plan.
    let details_first = match sizing {
        Sizing::Estimate(estimate) => estimate.answer.problem.is_some(),
        Sizing::Sides(_) | Sizing::Walkthrough(_) => true,
        Sizing::Machines(_) => false,
    };
    let captured =
        fullest_broker::deciding_estimate(sizing).filter(|sized| !sized.topics.is_empty());
    let assumptions = summary::assumptions(sizing);
    html! {
        (answer(&headline(sizing, &summary.headline)))
        @if details_first { (details) }
        (captured.map_or_else(|| fullest_broker::chart(sizing), deciding_topics::chart))
        @if !details_first { (details) }
        (remarks(&summary.warnings))
        @if let Some((heading, lines)) = assumptions.as_ref().and_then(|text| text.split_once('\n')) {
            p { (heading) }
            ul { @for line in lines.lines() { li { (line.trim()) } } }
        }
        @if let Some(sized) = captured {
            h2 { "Utilization" }
            (fullest_broker::chart(sizing))
            (deciding_topics::section(sized))
        }
        (derivation)
    }
}

/// The page's headline. For a `versus` report, the text summary's headline names only the case, so this adds each cluster's broker count.
fn headline(sizing: &Sizing, of_summary: &str) -> String {
    let Sizing::Sides(sides) = sizing else {
        return of_summary.to_owned();
    };
    let needs = sides.sides.iter().map(|side| {
        let needed = fullest_broker::deciding_estimate(&side.sizing)?
            .answer
            .brokers_needed;
        Some(format!(
            "{} needs {}",
            side.name,
            counted(count(needed), "broker")
        ))
    });
    match needs.collect::<Option<Vec<String>>>() {
        Some(needs) => format!("{of_summary}: {}.", needs.join(", ")),
        None => of_summary.to_owned(),
    }
}

fn estimate(estimate: &Estimate) -> Html {
    let demand = &estimate.demand;
    let chosen = count(estimate.chosen_brokers.value);
    html! {
        h2 { "Brokers needed" }
        @for (what, brokers) in count_rows(estimate) { (row(&what, &count(brokers), "")) }
        (figure(demand.ingest_bytes_per_s.value, &estimate_curves(estimate)))
        (rows(&format!("With {}", counted(&chosen, "broker")), &consequence_rows(estimate)))
        @if let Some(bucket) = &estimate.bucket { (lines("Tiered storage", &bucket.lines)) }
        (rows("Cores and fan-out", &cores_rows::rows(estimate)))
        (rows("Load", &demand_rows(estimate)))
        (rows("One broker", &broker_rows(estimate)))
        (remarks(&estimate.remarks[estimate.answer.warnings.len()..]))
        (constraints(estimate))
    }
}

fn walkthrough(walkthrough: &Walkthrough) -> Html {
    let part = &walkthrough.text;
    let headroom = walkthrough.headroom_percent;
    let mut curves = assumed_curves(part, headroom);
    let measured = walkthrough.measured.iter().flat_map(|part| &part.estimate);
    curves.extend(measured.map(|estimate| needed_curve(estimate, "measured brokers")));
    let ingest = walkthrough::demand(1).ingest_bytes_per_s.value;
    html! {
        (lines("Calculation", &part.in_the_text))
        (lines("Failures and headroom", &part.left_out))
        (lines("With tiered storage", &part.tiered))
        (figure(ingest, &curves))
        @if let Some(measured) = &walkthrough.measured {
            h2 { "Measured inputs" }
            (row(
                "write rate per broker",
                &bytes_per_s(measured.disk_bytes_per_s.value as f64),
                &measured.disk_bytes_per_s.source.to_string(),
            ))
            (remarks(&measured.remarks[measured.warnings.len()..]))
            (lines("Calculation with measured inputs", &measured.in_the_text))
            (lines("Failures and headroom, with measured inputs", &measured.left_out))
            (lines("CPU", &measured.cpu))
            (lines("With tiered storage and measured inputs", &measured.tiered))
        }
    }
}

fn machines(ranking: &Ranking) -> Html {
    let unsuitable: Vec<String> = ranking
        .unsuitable
        .iter()
        .map(|machine| format!("{}: {}", machine.name, machine.reason))
        .collect();
    html! {
        @if !ranking.ranked.is_empty() { h2 { (cost_heading(ranking)) } (costs(ranking)) }
        @for ranked in &ranking.ranked {
            (row(&ranked.name, &money(ranking, ranked.cost_per_month.total), &breakdown(ranking, ranked)))
        }
        @if !unsuitable.is_empty() { h2 { (UNSUITABLE) } (remarks(&unsuitable)) }
    }
}

fn costs(ranking: &Ranking) -> Html {
    let groups = ranking.ranked.iter().take(COST_BARS_MAX).map(|ranked| {
        let cost = ranked.cost_per_month;
        let parts = [
            (Known::Machines, Some(cost.machines)),
            (Known::Storage, Some(cost.all_storage())),
            (Known::Traffic, cost.cross_rack),
        ];
        let parts = parts
            .into_iter()
            .filter_map(|(series, cost)| Some((series.into(), cost?)));
        Group {
            label: format!(
                "{}, {}",
                ranked.name,
                counted(count(ranked.brokers), "broker")
            ),
            bars: vec![Bar::stacked(parts.collect(), money(ranking, cost.total))],
        }
    });
    let groups: Vec<Group> = groups.collect();
    bars("The cheapest clusters", &groups, Scale::Shared)
}

fn rows(title: &str, rows: &[Row]) -> Html {
    html! {
        h2 { (title) }
        @for (name, value, note) in rows { (row(name, value, note)) }
    }
}

fn lines(title: &str, lines: &[Line]) -> Html {
    html! {
        h2 { (title) }
        @for line in lines {
            @let note = match &line.remark {
                Some(remark) => format!("{} ({remark})", line.formula),
                None => line.formula.clone(),
            };
            (row(line.label, &line.shown, &note))
        }
    }
}

fn constraints(estimate: &Estimate) -> Html {
    let chosen = count(estimate.chosen_brokers.value);
    html! {
        h2 { "Constraints" }
        p {
            (SYMBOLS) " The broker counts assume an even spread. The utilization is that of the fullest of " (counted(&chosen, "broker")) "."
        }
        div class="wide" { table {
            tr {
                th {}
                th class="number" { "total demand" } th class="number" { "capacity per broker" }
                th class="number" { "brokers at 100 %" } th class="number" { "brokers at " (estimate.headroom_percent) }
                th class="number" { "utilization" }
                @for name in failure_names(estimate) { th class="number" { (name) } }
                th { "formula" }
            }
            @for constraint in &estimate.constraints {
                tr class=[(constraint.resource == estimate.binding).then_some("binds")] {
                    td { (constraint.resource.name()) }
                    td class="number" { (constraint.shown.cluster_needs) }
                    td class="number" { (constraint.shown.broker_has) }
                    td class="number" { (count(constraint.brokers_at_full)) }
                    td class="number" { (count(constraint.brokers_at_headroom)) }
                    @for used in utilisations(constraint) { td class="number" { (used) } }
                    td class="long" { (constraint.formula) }
                }
            }
        } }
    }
}

fn figure(ingest_bytes_per_s: u64, curves: &[Curve<'_>]) -> Html {
    let svg = chart::brokers_against_ingest(ingest_bytes_per_s, curves);
    let key = curves.iter().map(|curve| &curve.series);
    html! {
        (charts::keyed_figure("Brokers by ingest rate", &svg, key))
        p class="soft" { "The vertical line marks the requested load, " (bytes_per_s(ingest_bytes_per_s as f64)) "." }
    }
}

/// The chart's curves: the recommended broker count, then the resources that need the most brokers. Resources that need the same count share a curve.
fn estimate_curves(estimate: &Estimate) -> Vec<Curve<'_>> {
    let at = |ingest| constraints_at(estimate, ingest);
    let mut curves = vec![needed_curve(estimate, "brokers needed")];
    let mut order: Vec<(usize, Constraint)> = at(estimate.demand.ingest_bytes_per_s.value)
        .into_iter()
        .enumerate()
        .collect();
    order.sort_by(|(_, a), (_, b)| b.brokers_exact().total_cmp(&a.brokers_exact()));
    let same = |a: &(usize, Constraint), b: &(usize, Constraint)| {
        a.1.brokers_exact() == b.1.brokers_exact()
    };
    for alike in order.chunk_by(same).take(CONSTRAINT_CURVES) {
        let names: Vec<&str> = alike
            .iter()
            .map(|(_, constraint)| constraint.resource.name())
            .collect();
        let index = alike[0].0;
        curves.push(Curve {
            series: Series::named(
                series_of(alike[0].1.resource),
                format!("brokers for {} at 100 %", names.join(" or ")),
            ),
            brokers: Box::new(move |ingest| at(ingest)[index].brokers(Percent::ALL)),
            bold: false,
        });
    }
    curves
}

/// The chart series for a resource. Its colour is the same in every chart, and the resources that limit most often get the most distinct hues.
fn series_of(resource: Resource) -> Series {
    const BY_HUE: [Resource; 11] = [
        Resource::DiskBandwidth,
        Resource::Partitions,
        Resource::DiskReads,
        Resource::NetworkIn,
        Resource::DiskIops,
        Resource::DiskSpace,
        Resource::Memory,
        Resource::NetworkOut,
        Resource::ReplicationFactor,
        Resource::BrokerThroughput,
        Resource::Cpu,
    ];
    let index = BY_HUE.iter().position(|other| *other == resource);
    Series::ordered(resource.name().to_owned(), index.unwrap_or(0), BY_HUE.len())
}

fn assumed_curves<'a>(part: &Part, headroom: Percent) -> Vec<Curve<'a>> {
    let rate = bytes_per_s(part.disk_bytes_per_s.value as f64);
    let counts = move |ingest| walkthrough::assumed_counts(ingest, headroom);
    vec![
        Curve {
            series: Series::named(
                Known::AssumedAtHeadroom,
                format!("assumed {rate} per broker: at {headroom} with one broker lost"),
            ),
            brokers: Box::new(move |ingest| counts(ingest).at_headroom_one_lost),
            bold: true,
        },
        Curve {
            series: Series::named(
                Known::AssumedAtFull,
                format!("assumed {rate} per broker: at 100 %"),
            ),
            brokers: Box::new(move |ingest| counts(ingest).at_full),
            bold: false,
        },
    ]
}

fn needed_curve<'a>(estimate: &Estimate, name: &str) -> Curve<'a> {
    let needed = NeededBrokers::of(estimate);
    Curve {
        series: Series::named(
            Known::BrokersNeeded,
            format!(
                "{name} at {}, also after a failure",
                estimate.headroom_percent
            ),
        ),
        brokers: Box::new(move |ingest| needed.at(ingest)),
        bold: true,
    }
}
