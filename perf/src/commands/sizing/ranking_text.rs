//! A ranking of machine types as text.

use corelog_sizing::machines::{Ranked, Ranking, Volume};
use corelog_sizing::notation::{bytes, bytes_per_s, count};

use crate::output::columns::{Column, Columns};
use crate::output::plural::counted;

pub const UNSUITABLE: &str = "Cannot carry the load";

pub fn heading(ranking: &Ranking) -> String {
    match ranking.ranked.first() {
        Some(cheapest) => format!("{} is the cheapest machine", cheapest.name),
        None => "No machine in the list can carry the load".to_owned(),
    }
}

/// Renders the ranking of machine types, which is printed after the summary.
pub fn text(ranking: &Ranking, columns: Columns) -> String {
    let mut parts = Vec::new();
    if !ranking.ranked.is_empty() {
        let header = [
            "Machine", "Brokers", "Total", "Machines", "Storage", "Traffic", "Limit",
        ];
        let rows = ranking.ranked.iter().map(|ranked| {
            let cost = ranked.cost_per_month;
            let mut cells = vec![ranked.name.clone(), count(ranked.brokers)];
            cells.extend([cost.total, cost.machines, cost.all_storage()].map(whole));
            cells.push(cost.cross_rack.map_or_else(|| "?".to_owned(), whole));
            cells.push(ranked.limited_by.name().to_owned());
            cells
        });
        let layout = [&[Column::Name][..], &[Column::Number; 5], &[Column::Name]].concat();
        let table = columns.table(
            &layout,
            std::iter::once(header.map(String::from).to_vec()).chain(rows),
        );
        parts.push(format!("{}\n{table}", cost_heading(ranking)));
    }
    let volumes = ranking
        .ranked
        .iter()
        .filter_map(|ranked| Some(vec![format!("  {}", ranked.name), volume(ranked.volume?)]));
    let volumes: Vec<_> = volumes.collect();
    if !volumes.is_empty() {
        let table = columns.table(&[Column::Name, Column::Prose], volumes);
        parts.push(format!("Volume of each broker, sized to the load\n{table}"));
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
            parts.push(columns.fit(&format!("{heading}\n  {}", lines.join("\n  "))));
        }
    }
    parts.join("\n")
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

pub fn breakdown(ranking: &Ranking, ranked: &Ranked) -> String {
    let cost = ranked.cost_per_month;
    let each = ranked.volume.map_or_else(String::new, |sized| {
        format!(" with volumes of {}", volume(sized))
    });
    format!(
        "{}{each}, limited by {}. Machines {}, storage {}, cross-rack traffic {}.",
        counted(count(ranked.brokers), "broker"),
        ranked.limited_by.name(),
        money(ranking, cost.machines),
        money(ranking, cost.all_storage()),
        cost.cross_rack
            .map_or_else(|| "not priced".to_owned(), |cost| money(ranking, cost))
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
