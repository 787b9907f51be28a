//! The answer of `size` on one screen. `--details` has what does not fit.

use corelog_report::document::Document;
use corelog_report::document::columns::Columns;
use corelog_sizing::estimate::{Assumption, Estimate};
use corelog_sizing::machines::Ranking;
use corelog_sizing::notation::count;
use corelog_sizing::source::Source;

use super::fullest_broker::deciding_estimate;
use super::outcome::Sizing;
use super::summary::Summary;
use super::{print, ranking_text};
use crate::output::plural::counted;

/// A terminal has 24 lines. The pointer to `--details` and the page's path take three.
const LINES_MAX: usize = 21;
const FIRST_DETAILS: usize = 2;
const FIRST_WARNINGS: usize = 2;
const FIRST_ALTERNATIVES: usize = 3;
const MACHINES_MAX: usize = 3;

/// The inputs that decide most plans, by their names in the tables of `--details`.
const MAIN_INPUTS: [&str; 13] = [
    "retention",
    "peak factor",
    "compression ratio",
    "message size",
    "batch size",
    "racks",
    "broker throughput",
    "disk write rate",
    "network, each direction",
    "cores",
    "memory",
    "write factor",
    "c_lead",
];

/// Which blocks get the room first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Headline,
    Result,
    Inputs,
    FirstWarning,
    FirstAlternative,
    Warning,
    Detail,
    Alternative,
}

struct Block {
    priority: Priority,
    text: String,
}

struct Screen {
    columns: Columns,
    /// In the order in which they are shown.
    blocks: Vec<Block>,
}

pub fn text(sizing: &Sizing, columns: Columns) -> String {
    let summary = Summary::of(sizing);
    let mut screen = Screen {
        columns,
        blocks: Vec::new(),
    };
    screen.add(Priority::Headline, &summary.headline);
    let details = summary.details.iter().map(|line| format!("  {line}"));
    screen.add_list(details, FIRST_DETAILS, [Priority::Result, Priority::Detail]);
    if let Sizing::Machines(ranking) = sizing {
        screen.blocks.push(Block {
            priority: Priority::Result,
            text: Document::text(columns, |out| write_machines(out, ranking)),
        });
    }
    let warnings = summary
        .warnings
        .iter()
        .map(|line| format!("Warning: {line}"));
    screen.add_list(
        warnings,
        FIRST_WARNINGS,
        [Priority::FirstWarning, Priority::Warning],
    );
    for line in all_inputs(sizing) {
        screen.add(Priority::Inputs, &line);
    }
    let priorities = [Priority::FirstAlternative, Priority::Alternative];
    let lines = deciding_estimate(sizing).map_or_default(alternatives);
    screen.add_list(lines.into_iter(), FIRST_ALTERNATIVES, priorities);
    screen.fitted()
}

impl Screen {
    fn add(&mut self, priority: Priority, line: &str) {
        let text = self.columns.fit(line);
        self.blocks.push(Block { priority, text });
    }

    fn add_list(
        &mut self,
        lines: impl Iterator<Item = String>,
        first_count: usize,
        [first, later]: [Priority; 2],
    ) {
        for (index, line) in lines.enumerate() {
            self.add(if index < first_count { first } else { later }, &line);
        }
    }

    fn fitted(self) -> String {
        let mut ranked = Vec::from_iter(self.blocks.iter().enumerate());
        ranked.sort_by_key(|(_, block)| block.priority);
        let mut room = LINES_MAX;
        let (mut shown, left): (Vec<_>, Vec<_>) = ranked.into_iter().partition(|(_, block)| {
            let rest = room.checked_sub(block.text.lines().count());
            room = rest.unwrap_or(room);
            rest.is_some() || block.priority == Priority::Headline
        });
        shown.sort_by_key(|(place, _)| *place);
        let more = |kinds: [Priority; 2], noun| {
            let blocks = left
                .iter()
                .filter(|(_, block)| kinds.contains(&block.priority));
            let left_count = Some(blocks.count()).filter(|count| *count > 0);
            left_count.map_or_default(|count| format!(", {}", counted(count, noun)))
        };
        format!(
            "{}--details shows the calculation{}{}.\n",
            String::from_iter(shown.iter().map(|(_, block)| block.text.as_str())),
            more([Priority::FirstWarning, Priority::Warning], "more warning"),
            more(
                [Priority::FirstAlternative, Priority::Alternative],
                "more assumption"
            ),
        )
    }
}

/// What was measured and what was assumed. The sides of a comparison can differ in that.
pub fn all_inputs(sizing: &Sizing) -> Vec<String> {
    let Sizing::Sides(sides) = sizing else {
        return deciding_estimate(sizing)
            .into_iter()
            .flat_map(inputs)
            .collect();
    };
    let of_sides = Vec::from_iter(sides.sides.iter().map(|side| all_inputs(&side.sizing)));
    let is_shared = |line: &String| of_sides.iter().all(|lines| lines.contains(line));
    let own = sides.sides.iter().zip(&of_sides).flat_map(|(side, lines)| {
        lines
            .iter()
            .filter(|line| !is_shared(line))
            .map(|line| format!("{}: {line}", side.name))
    });
    own.chain(
        of_sides
            .iter()
            .take(1)
            .flatten()
            .filter(|line| is_shared(line))
            .cloned(),
    )
    .collect()
}

/// The main inputs that a report measured, and those that have only their defaults.
fn inputs(estimate: &Estimate) -> impl Iterator<Item = String> {
    let rows = [print::demand_rows(estimate), print::broker_rows(estimate)].concat();
    let default = Source::Default.to_string();
    let kinds = [
        ("Inputs measured", "measured:"),
        ("Inputs assumed", &default),
    ];
    let lines = kinds.map(|(label, source_start)| {
        let named = MAIN_INPUTS.iter().filter_map(|main| {
            let (name, value, source) = rows.iter().find(|(name, ..)| name == main)?;
            let name = name
                .replace("c_lead", "CPU")
                .replace(", each direction", "");
            source
                .starts_with(source_start)
                .then(|| format!("{name} {value}"))
        });
        let named = Vec::from_iter(named);
        (!named.is_empty()).then(|| format!("{label}: {}.", named.join(", ")))
    });
    lines.into_iter().flatten()
}

/// Each assumption that changes the count. Those that could need the most brokers come first.
fn alternatives(estimate: &Estimate) -> Vec<String> {
    let mut others = Vec::from_iter(&estimate.answer.assumptions);
    others.sort_by_key(|other| std::cmp::Reverse(other.brokers.unwrap_or(u64::MAX)));
    let line = |other: &Assumption| {
        let brokers = other
            .brokers
            .map(|brokers| counted(count(brokers), "broker"));
        let brokers = brokers.as_deref().unwrap_or("no plan");
        format!("Assumes {}; {brokers} with {}.", other.assumed, other.flag)
    };
    others.into_iter().map(line).collect()
}

/// The cheapest machine types and a count of the others, or why the first ones fail.
fn write_machines(out: &mut Document, ranking: &Ranking) {
    let (ranked, unsuitable) = (&ranking.ranked, &ranking.unsuitable);
    if ranked.is_empty() {
        for machine in unsuitable.iter().take(MACHINES_MAX) {
            out.line(format!("  {}: {}", machine.name, machine.reason));
        }
        return;
    }
    let (cheapest, others) = ranked.split_at(MACHINES_MAX.min(ranked.len()));
    out.table(ranking_text::cost_table(cheapest));
    if others.len() + unsuitable.len() > 0 {
        out.line(format!(
            "Other machines: {} ranked lower, {} unable to carry the load.",
            others.len(),
            unsuitable.len()
        ));
    }
}
