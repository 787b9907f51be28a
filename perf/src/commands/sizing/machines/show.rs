//! A ranking as text and as a page.

use maud::{Markup, html};

use super::super::notation::count;
use super::super::summary::Summary;
use super::ranking::{Ranked, Ranking};
use crate::output::columns::{Column, Columns};
use crate::output::page::{remarks, row};
use crate::output::plural::counted;

const UNSUITABLE: &str = "Cannot carry the load";

impl Ranking {
    pub fn heading(&self) -> String {
        match self.ranked.first() {
            Some(cheapest) => format!("{} is the cheapest machine", cheapest.name),
            None => "No machine in the list can carry the load".to_owned(),
        }
    }

    pub fn summary(&self) -> Summary {
        let mut summary = Summary {
            headline: format!("{}.", self.heading()),
            details: Vec::new(),
            warnings: self.warnings.clone(),
        };
        if let Some(cheapest) = self.ranked.first() {
            summary.headline = format!(
                "{}: {} per month.",
                self.heading(),
                self.money(cheapest.cost_per_month.total)
            );
            let cluster = Summary::of_estimate(&cheapest.estimate);
            summary.details = [vec![cluster.headline], cluster.details].concat();
        }
        summary
            .details
            .extend(self.title.iter().map(|title| format!("List: {title}")));
        summary
    }

    /// What follows the summary.
    pub fn text(&self, columns: Columns) -> String {
        let mut parts = Vec::new();
        if !self.ranked.is_empty() {
            let header = [
                "Machine", "Brokers", "Total", "Machines", "Storage", "Traffic", "Limit",
            ];
            let rows = self.ranked.iter().map(|ranked| {
                let cost = ranked.cost_per_month;
                let mut cells = vec![ranked.name.clone(), count(ranked.brokers)];
                cells.extend([cost.total, cost.machines, cost.all_storage()].map(whole));
                cells.push(cost.cross_rack.map_or_else(|| "?".to_owned(), whole));
                cells.push(ranked.limited_by.name().to_owned());
                cells
            });
            let layout = [&[Column::Name][..], &[Column::Figure; 5], &[Column::Name]].concat();
            let table = columns.table(
                &layout,
                std::iter::once(header.map(String::from).to_vec()).chain(rows),
            );
            parts.push(format!("{}\n{table}", self.cost_heading()));
        }
        let unsuitable = self
            .unsuitable
            .iter()
            .map(|machine| format!("{}: {}", machine.name, machine.reason));
        for (heading, lines) in [
            (UNSUITABLE, unsuitable.collect()),
            ("Remarks", self.warnings.clone()),
        ] {
            if !lines.is_empty() {
                parts.push(columns.fit(&format!("{heading}\n  {}", lines.join("\n  "))));
            }
        }
        parts.join("\n")
    }

    /// What follows the summary.
    pub fn html(&self) -> Markup {
        let unsuitable: Vec<String> = self
            .unsuitable
            .iter()
            .map(|machine| format!("{}: {}", machine.name, machine.reason))
            .collect();
        html! {
            @if !self.ranked.is_empty() { h2 { (self.cost_heading()) } }
            @for ranked in &self.ranked {
                (row(&ranked.name, &self.money(ranked.cost_per_month.total), &self.breakdown(ranked)))
            }
            @if !unsuitable.is_empty() { h2 { (UNSUITABLE) } (remarks(&unsuitable)) }
        }
    }

    fn cost_heading(&self) -> String {
        let currency = self
            .currency
            .map_or_else(String::new, |currency| format!(" in {currency}"));
        format!("Cost{currency} per month of {} hours", self.hours_per_month)
    }

    fn breakdown(&self, ranked: &Ranked) -> String {
        let cost = ranked.cost_per_month;
        format!(
            "{}, limited by {}. Machines {}, storage {}, cross-rack traffic {}.",
            counted(count(ranked.brokers), "broker"),
            ranked.limited_by.name(),
            self.money(cost.machines),
            self.money(cost.all_storage()),
            cost.cross_rack
                .map_or_else(|| "not priced".to_owned(), |cost| self.money(cost))
        )
    }

    fn money(&self, amount: f64) -> String {
        match self.currency {
            Some(code) if code.len() > 1 && code.is_ascii() => format!("{} {code}", whole(amount)),
            sign => format!("{}{}", sign.unwrap_or_default(), whole(amount)),
        }
    }
}

fn whole(amount: f64) -> String {
    count(amount.round() as u64)
}
