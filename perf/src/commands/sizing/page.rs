//! The HTML report of `size`.

use corelog_report::document::{Document, View};

use super::outcome::Sizing;

use super::summary::{self, Summary};
use super::{answer, deciding_topics, decision, fullest_broker};

pub struct Page<'a>(pub &'a Sizing);

impl View for Page<'_> {
    fn title(&self) -> String {
        match self.0 {
            Sizing::Estimate(estimate) => super::headline::title(estimate),
            Sizing::Walkthrough(_) => "The reference estimate".to_owned(),
            Sizing::Machines(_) => "Machine types by cost".to_owned(),
            Sizing::Sides(sides) => {
                let names: Vec<&str> = sides.sides.iter().map(|side| side.name.as_str()).collect();
                format!("Sizing for {}", names.join(" and "))
            }
        }
    }

    fn lay_out(&self, out: &mut Document) {
        write(out, self.0);
    }
}

fn write(out: &mut Document, sizing: &Sizing) {
    let summary = Summary::of(sizing);
    let details = |out: &mut Document| {
        summary
            .details
            .iter()
            .for_each(|detail| out.line(format!("  {detail}")))
    };
    // The details come before the chart if they hold the answer: the broker counts, or the advice
    // for a load that has no plan.
    let details_first = match sizing {
        Sizing::Estimate(estimate) => estimate.answer.problem.is_some(),
        Sizing::Sides(_) | Sizing::Walkthrough(_) => true,
        Sizing::Machines(_) => false,
    };
    out.answer(&summary.headline);
    if details_first {
        details(out);
    }
    let captured =
        fullest_broker::deciding_estimate(sizing).filter(|sized| !sized.topics.is_empty());
    match captured {
        Some(estimate) => out.chart(|| deciding_topics::chart(estimate)),
        None => fullest_broker::write_chart(out, sizing),
    }
    if !details_first {
        details(out);
    }
    summary
        .warnings
        .iter()
        .for_each(|warning| out.remark(warning));
    out.line(summary::assumptions(sizing).unwrap_or_default());
    if captured.is_some() {
        out.heading("Utilization");
        fullest_broker::write_chart(out, sizing);
    }
    super::print::derivation(out, sizing);
    if let Sizing::Sides(sides) = sizing {
        out.heading("Side by side");
        let planned = sides
            .sides
            .iter()
            .find_map(|side| fullest_broker::deciding_estimate(&side.sizing));
        if let Some(estimate) = planned.filter(|estimate| estimate.demand.has_ingest()) {
            out.line(format!("Load: {}.", summary::load(estimate)));
        }
        out.table(decision::table(sides));
        answer::all_inputs(sizing)
            .iter()
            .for_each(|line| out.line(format!("  {line}")));
        for side in &sides.sides {
            out.heading(&side.name);
            write(out, &side.sizing);
        }
    }
}
