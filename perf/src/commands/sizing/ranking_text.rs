//! A ranking of machine types .

use corelog_report::document::bars::{Bar, Group, Scale, bars};
use corelog_report::document::charts::Chart;
use corelog_report::document::columns::Column;
use corelog_report::document::series::Known;
use corelog_report::document::{Document, Table};
use corelog_sizing::machines::{Ranked, Ranking, Volume};
use corelog_sizing::notation::{bytes, bytes_per_s, count};

use crate::output::plural::counted;

pub const UNSUITABLE: &str = "Cannot carry the load";

pub fn heading(ranking: &Ranking) -> String {
    match ranking.ranked.first() {
        Some(cheapest) => format!("{} is the cheapest machine", cheapest.name),
        None => "No machine in the list can carry the load".to_owned(),
    }
}

/// Renders the ranking of machine types, which is printed after the summary.
pub fn write(out: &mut Document, ranking: &Ranking) {
    if !ranking.ranked.is_empty() {
        out.heading(cost_heading(ranking));
        out.chart(|| costs(ranking));
        out.table(cost_table(&ranking.ranked));
    }
    let volumes = ranking
        .ranked
        .iter()
        .filter_map(|ranked| Some(vec![format!("  {}", ranked.name), volume(ranked.volume?)]));
    let volumes: Vec<_> = volumes.collect();
    if !volumes.is_empty() {
        out.heading("Volume of each broker, sized to the load");
        out.table(Table::new(&[Column::Name, Column::Prose]).rows(volumes));
    }
    let unsuitable = ranking
        .unsuitable
        .iter()
        .map(|machine| match machine.remedies.join("; ") {
            remedies if remedies.is_empty() => format!("{}: {}", machine.name, machine.reason),
            remedies => format!(
                "{}: {} Change one of these: {remedies}.",
                machine.name, machine.reason
            ),
        });
    for (heading, lines) in [
        (UNSUITABLE, unsuitable.collect()),
        ("Remarks", ranking.warnings.clone()),
    ] {
        if !lines.is_empty() {
            out.heading(heading);
            lines.iter().for_each(|line| out.line(format!("  {line}")));
        }
    }
}

pub fn cost_table(machines: &[Ranked]) -> Table {
    let header = [
        "Machine", "Brokers", "Total", "Machines", "Storage", "Traffic", "Limit",
    ];
    let rows = machines.iter().map(|ranked| {
        let cost = ranked.cost_per_month;
        let mut cells = vec![ranked.name.clone(), count(ranked.brokers)];
        cells.extend([cost.total, cost.machines, cost.all_storage()].map(whole));
        cells.push(cost.cross_rack.map_or_else(|| "?".to_owned(), whole));
        cells.push(ranked.limited_by.name().to_owned());
        cells
    });
    let layout = [&[Column::Name][..], &[Column::Number; 5], &[Column::Name]].concat();
    Table::new(&layout).head(header).rows(rows)
}

pub fn cost_heading(ranking: &Ranking) -> String {
    let currency = ranking
        .currency
        .map_or_else(String::new, |currency| format!(" in {currency}"));
    format!(
        "Cost{currency} per month of {} hours",
        ranking.hours_per_month
    )
}

/// The amounts of a volume that are sized to the load.
pub fn volume(volume: Volume) -> String {
    let amounts = [
        volume.bytes.map(|size| bytes(size as f64)),
        volume.bytes_per_s.map(|rate| bytes_per_s(rate as f64)),
        volume.iops.map(|iops| format!("{} IOPS", count(iops))),
    ];
    Vec::from_iter(amounts.into_iter().flatten()).join(", ")
}

pub fn money(ranking: &Ranking, amount: f64) -> String {
    match ranking.currency {
        Some(code) if code.len() > 1 && code.is_ascii() => format!("{} {code}", whole(amount)),
        sign => format!("{}{}", sign.unwrap_or_default(), whole(amount)),
    }
}

fn whole(amount: f64) -> String {
    count(amount.round() as u64)
}

/// The cost chart shows at most this many machine types, because a cloud's price list has hundreds.
const COST_BARS_MAX: usize = 10;

fn costs(ranking: &Ranking) -> Option<Chart> {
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
