//! The charts of the calculation: the brokers needed at each ingest rate.

use corelog_report::document::charts::Chart;
use corelog_report::document::curves::{Curve, brokers_against_ingest};
use corelog_report::document::series::{Known, Series};
use corelog_sizing::constraint::Constraint;
use corelog_sizing::curves::{NeededBrokers, constraints_at};
use corelog_sizing::estimate::Estimate;
use corelog_sizing::notation::bytes_per_s;
use corelog_sizing::resource::Resource;
use corelog_sizing::walkthrough::{self, Part, Walkthrough};

use crate::input::quantity::Percent;

pub fn of_estimate(estimate: &Estimate) -> Chart {
    brokers_against_ingest(
        estimate.demand.ingest_bytes_per_s.value,
        &estimate_curves(estimate),
    )
}

pub fn of_reference(reference: &Walkthrough) -> Chart {
    let mut curves = assumed_curves(&reference.text, reference.headroom_percent);
    let measured = reference.measured.iter().flat_map(|part| &part.estimate);
    curves.extend(measured.map(|estimate| needed_curve(estimate, "measured brokers")));
    brokers_against_ingest(walkthrough::demand(1).ingest_bytes_per_s.value, &curves)
}

/// How many per-resource curves the chart shows in addition to the recommended broker count. It picks the resources that need the most brokers.
const CONSTRAINT_CURVES: usize = 4;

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
