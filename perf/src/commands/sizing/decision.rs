//! Which side of a `versus` report to choose for a load, and why.

use corelog_report::document::Table;
use corelog_report::document::columns::Column;
use corelog_sizing::estimate::Estimate;
use corelog_sizing::notation::count;
use corelog_sizing::resource::Resource;

use super::fullest_broker::deciding_estimate;
use super::outcome::{Side, Sides, Sizing};
use super::ranking_text::money;
use crate::output::plural::counted;

/// Costs that differ by at most this share of the higher one are the same.
const SAME_COST_SHARE_MAX: f64 = 0.01;

/// One side's cheapest cluster.
struct Plan<'a> {
    name: &'a str,
    estimate: &'a Estimate,
    /// None without `--machines`.
    price: Option<Price<'a>>,
}

struct Price<'a> {
    machine: &'a str,
    per_month: f64,
    shown: String,
}

impl<'a> Plan<'a> {
    /// None if no cluster of this side carries the load.
    fn of(side: &'a Side) -> Option<Self> {
        let estimate = deciding_estimate(&side.sizing)?;
        estimate.answer.brokers?;
        let price = match &side.sizing {
            Sizing::Machines(ranking) => ranking.ranked.first().map(|cheapest| Price {
                machine: &cheapest.name,
                per_month: cheapest.cost_per_month.total,
                shown: money(ranking, cheapest.cost_per_month.total),
            }),
            _ => None,
        };
        Some(Self {
            name: &side.name,
            estimate,
            price,
        })
    }

    fn brokers(&self) -> u64 {
        self.estimate.chosen_brokers.value
    }

    /// The monthly cost as it is shown, or else the broker count.
    fn expense(&self) -> u64 {
        let cost = self
            .price
            .as_ref()
            .map(|price| price.per_month.round() as u64);
        cost.unwrap_or(self.brokers())
    }

    fn has_same_expense(&self, other: &Self) -> bool {
        let (own, others) = (self.expense(), other.expense());
        let share = self.price.as_ref().map_or(0.0, |_| SAME_COST_SHARE_MAX);
        own.abs_diff(others) as f64 <= share * own.max(others) as f64
    }

    fn shown_expense(&self) -> String {
        match &self.price {
            Some(price) => format!("{} per month", price.shown),
            None => counted(count(self.brokers()), "broker"),
        }
    }

    fn limit(&self) -> &'static str {
        match self.estimate.binding {
            Resource::NetworkIn | Resource::NetworkOut => "the network",
            other => other.name(),
        }
    }
}

/// The decision, and what it holds for.
pub fn headline(sides: &Sides) -> String {
    let target = sides
        .target
        .as_ref()
        .map_or_default(|target| format!(" with the target {target}"));
    match choice(sides) {
        Some(choice) => format!("{choice} This is the case '{}'{target}.", sides.case),
        None => format!("Both sides of the case '{}'{target}", sides.case),
    }
}

/// None if the flags give the brokers, so that nothing is bought.
fn choice(sides: &Sides) -> Option<String> {
    let [first, second] = &sides.sides[..] else {
        return None;
    };
    if deciding_estimate(&first.sizing).is_some_and(|estimate| estimate.capacity.is_some()) {
        return None;
    }
    Some(match (Plan::of(first), Plan::of(second)) {
        (None, None) => return None,
        (Some(only), None) | (None, Some(only)) => {
            format!(
                "Only {} has a plan for this load: {}.",
                only.name,
                only.shown_expense()
            )
        }
        (Some(one), Some(other)) if one.has_same_expense(&other) => {
            let verb = if one.price.is_some() { "cost" } else { "need" };
            let reason = if one.limit() == other.limit() {
                format!(", because {} is the limit", one.limit())
            } else {
                String::new()
            };
            let about = if one.expense() == other.expense() {
                ""
            } else {
                "about "
            };
            format!(
                "Both {verb} the same, {about}{}{reason}.",
                one.shown_expense()
            )
        }
        (Some(one), Some(other)) => {
            let mut plans = [one, other];
            plans.sort_by_key(Plan::expense);
            let [less, more] = plans;
            let verb = if less.price.is_some() {
                "costs"
            } else {
                "needs"
            };
            let (own, others) = (less.shown_expense(), more.shown_expense());
            format!("{} {verb} {own}, and {} {others}.", less.name, more.name)
        }
    })
}

pub fn table(sides: &Sides) -> Table {
    let columns = [
        Column::Name,
        Column::Number,
        Column::Name,
        Column::Number,
        Column::Prose,
    ];
    let mut table = Table::new(&columns).head(["", "Brokers", "Machine", "Per month", "Limit"]);
    for side in &sides.sides {
        let Some(plan) = Plan::of(side) else {
            table.row(&side.name, ["-", "-", "-", "no plan"].map(str::to_owned));
            continue;
        };
        let (machine, cost) = plan
            .price
            .as_ref()
            .map_or(("-", "-"), |price| (price.machine, &price.shown));
        let limit = plan.estimate.binding.name();
        table.row(
            plan.name,
            [&count(plan.brokers()), machine, cost, limit].map(str::to_owned),
        );
    }
    table
}
