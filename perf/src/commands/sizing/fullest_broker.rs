//! The first chart of every HTML sizing report: the resource utilization of the most loaded broker.

use corelog_report::document::Document;
use corelog_report::document::bars::{Bar, Group, Scale, bars};
use corelog_report::document::series::{Known, Series};
use corelog_sizing::constraint::ConstraintReport;
use corelog_sizing::demand::LostBroker;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::notation::{bytes_per_s, count};
use corelog_sizing::resource::Resource;
use corelog_sizing::walkthrough::{self, Walkthrough};

use super::outcome::{Sides, Sizing};
use crate::input::quantity::Percent;
use crate::output::plural::counted;

/// Draws the utilization chart. Draws nothing if no machine type in the `--machines` file can carry the load.
pub fn write_chart(out: &mut Document, sizing: &Sizing) {
    match (sizing, deciding_estimate(sizing)) {
        (_, Some(estimate)) => of_estimate(out, estimate),
        (Sizing::Sides(sides), None) => of_sides(out, sides),
        (Sizing::Walkthrough(walkthrough), None) => of_assumptions(out, walkthrough),
        (Sizing::Estimate(_) | Sizing::Machines(_), None) => {}
    }
}

pub fn deciding_estimate(sizing: &Sizing) -> Option<&Estimate> {
    match sizing {
        Sizing::Estimate(estimate) => Some(estimate),
        Sizing::Walkthrough(walkthrough) => walkthrough.measured.as_ref()?.estimate.as_ref(),
        Sizing::Machines(ranking) => Some(&ranking.ranked.first()?.estimate),
        Sizing::Sides(_) => None,
    }
}

/// The broker's resources, the most utilized first. The replication factor is left out: it constrains the broker count, but is not a resource.
fn resources(estimate: &Estimate) -> Vec<&ConstraintReport> {
    let all = estimate.constraints.iter();
    let mut used: Vec<_> = all
        .filter(|used| used.resource != Resource::ReplicationFactor)
        .collect();
    used.sort_by(|one, other| other.utilisation.total_cmp(&one.utilisation));
    used
}

fn brokers(estimate: &Estimate) -> String {
    counted(count(estimate.chosen_brokers.value), "broker")
}

fn of_estimate(out: &mut Document, estimate: &Estimate) {
    let lost_count = estimate.demand.lost_broker_count.value;
    // The bar for several lost brokers includes their healing, and takes that bar's colour.
    let heals = estimate.answer.lost_broker == LostBroker::Heal && lost_count == 1;
    let group = |used: &ConstraintReport| {
        // Show a bar for another failure scenario only if its utilization is higher than with one broker lost.
        let if_worse = |share: Option<f64>| share.filter(|_| share > used.utilisation_one_lost);
        let shares = [
            (Known::Utilization, Some(used.utilisation)),
            (Known::BrokerLost, used.utilisation_one_lost),
            (Known::RackLost, if_worse(used.utilisation_rack_lost)),
            (
                Known::Healed,
                if_worse(used.utilisation_healed).filter(|_| heals),
            ),
        ];
        let bar = |(series, share): (Known, Option<f64>)| Some(Bar::share(series, share?));
        let several_lost = if_worse(used.utilisation_brokers_lost).map(|share| {
            let name = format!("{lost_count} brokers lost");
            Bar::share(Series::named(Known::Healed, name), share)
        });
        Group {
            label: used.resource.name().to_owned(),
            bars: shares
                .into_iter()
                .filter_map(bar)
                .chain(several_lost)
                .collect(),
        }
    };
    let groups: Vec<Group> = resources(estimate).into_iter().map(group).collect();
    let caption = format!("The fullest of {}", brokers(estimate));
    figure(out, &caption, &groups, estimate.headroom_percent)
}

fn of_sides(out: &mut Document, sides: &Sides) {
    let series = Series::clusters(sides.sides.iter().map(|side| side.name.as_str()));
    let estimates = sides
        .sides
        .iter()
        .map(|side| deciding_estimate(&side.sizing));
    let (mut groups, mut headroom) = (Vec::<Group>::new(), Percent::ALL);
    for (series, estimate) in series.into_iter().zip(estimates) {
        let Some(estimate) = estimate else { continue };
        headroom = estimate.headroom_percent;
        let name = format!("{}, {}", series.name, brokers(estimate));
        let series = Series::named(series, name);
        for used in resources(estimate) {
            let label = used.resource.name().to_owned();
            let bar = Bar::share(series.clone(), used.utilisation);
            match groups.iter_mut().find(|group| group.label == label) {
                Some(group) => group.bars.push(bar),
                None => groups.push(Group {
                    label,
                    bars: vec![bar],
                }),
            }
        }
    }
    figure(out, "The fullest broker of each cluster", &groups, headroom)
}

/// Draws the chart for `size --reference` without `--from` reports. That example models only disk bandwidth, spread evenly over the brokers.
fn of_assumptions(out: &mut Document, reference: &Walkthrough) {
    let (part, load) = (&reference.text, walkthrough::demand(1));
    let stored = (load.ingest_bytes_per_s.value * load.replication_factor.value) as f64;
    let capacity = part.disk_bytes_per_s.value as f64;
    let group = |brokers: u64| Group {
        label: format!("disk bandwidth with {}", counted(brokers, "broker")),
        bars: [
            (Known::Utilization, brokers),
            (Known::BrokerLost, brokers - 1),
        ]
        .map(|(series, brokers)| Bar::share(series, stored / brokers as f64 / capacity))
        .into(),
    };
    let groups = [part.brokers.at_full, part.brokers.at_headroom_one_lost].map(group);
    let caption = format!("The fullest broker, at {}", bytes_per_s(capacity));
    figure(out, &caption, &groups, reference.headroom_percent)
}

fn figure(out: &mut Document, caption: &str, groups: &[Group], headroom: Percent) {
    let target = Some(f64::from(headroom.hundredths) / f64::from(Percent::ALL.hundredths));
    out.chart(|| bars(caption, groups, Scale::Utilization { target }));
    if !groups.is_empty() {
        out.note(format!(
            "The dashed line is the planned maximum of {headroom}, and the solid line is 100 %."
        ));
    }
}
