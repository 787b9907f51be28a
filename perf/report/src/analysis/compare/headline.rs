//! The opening sentences of a comparison: the gains that exceed the spread between runs, and every
//! loss.

use corelog_perf_engine::plural::counted;

use crate::model::comparison::{Comparison, Difference, Row, Verdict, shown_ratio};
use crate::model::metric::Metric;

/// The main metrics. A loss in one of them is named even if it is within the spread.
const METRICS: [(Metric, &str); 4] = [
    (Metric::Throughput, "throughput"),
    (Metric::Fetch, "read rate"),
    (Metric::P99, "p99 latency"),
    (Metric::BrokerCpu, "broker CPU per GB"),
];
/// Smaller differences do not show in two decimals, as at a fixed rate that both sides reach.
const DIFFERENCE_MIN: f64 = 0.005;

struct Finding<'a> {
    case: &'a str,
    row: &'a Row,
    difference: Difference,
}

impl Finding<'_> {
    fn place(&self) -> String {
        place(self.case, &self.row.phase)
    }

    fn is_visible(&self) -> bool {
        self.difference.ratio.ln().abs() >= DIFFERENCE_MIN
    }
}

fn place(case: &str, phase: &str) -> String {
    let phase = phase
        .replace("produce, ", "at ")
        .replace("fetch, ", "reading ");
    format!("{case} {phase}").trim_start().to_owned()
}

/// A sentence that names the steps that `side` could not sustain, and says why for the first.
pub fn not_sustained(cases: &[(&str, &Comparison)], side: usize, name: &str) -> Option<String> {
    let mut steps = Vec::new();
    for (case, comparison) in cases {
        for checks in &comparison.sides.get(side)?.checks {
            let shortfall = checks.shortfalls.first();
            steps.extend(shortfall.map(|shortfall| (place(case, &checks.phase), shortfall)));
        }
    }
    let ((first, shortfall), others) = steps.split_first()?;
    let mut text = format!(" Not sustainable for {name}, {first}: {shortfall}");
    for (place, _) in others {
        text += &format!("; also {place}");
    }
    Some(text + ".")
}

/// Compares `side` with the first side in all steps of all named cases. `names` are those of the
/// two sides. None if they have no result in common.
pub fn headline(
    cases: &[(&str, &Comparison)],
    side: usize,
    [first, name]: [&str; 2],
) -> Option<String> {
    let rows = cases
        .iter()
        .flat_map(|(case, comparison)| comparison.rows.iter().map(move |row| (*case, row)));
    let findings = rows.filter_map(|(case, row)| {
        Some(Finding {
            case,
            row,
            difference: row.cells.get(side)?.as_ref()?.against_first?,
        })
    });
    let findings: Vec<Finding<'_>> = findings.collect();
    findings.first()?;
    let having = |metric: Metric, holds: fn(Difference) -> bool| -> Vec<&Finding<'_>> {
        let visible = findings.iter().filter(|found| found.is_visible());
        visible
            .filter(|found| found.row.metric == metric && holds(found.difference))
            .collect()
    };
    let gains = METRICS.iter().filter_map(|&(metric, words)| {
        let better = having(metric, |difference| difference.verdict == Verdict::Better);
        let all = findings
            .iter()
            .filter(|found| found.row.metric == metric)
            .count();
        let place = match better[..] {
            [] => return None,
            [only] => only.place(),
            _ => format!("{} of {all} steps", better.len()),
        };
        Some(format!("{} times the {words} ({place})", range(&better)))
    });
    let losses = |holds| {
        let of_metric = METRICS.iter().filter_map(|&(metric, words)| {
            let worse = having(metric, holds);
            let places = Vec::from_iter(worse.iter().map(|found| found.place())).join("; ");
            (!worse.is_empty()).then(|| format!("{} times the {words} ({places})", range(&worse)))
        });
        Vec::from_iter(of_metric)
    };
    let is_worse: fn(Difference) -> bool = |difference| difference.verdict == Verdict::Worse;
    let mut others = Vec::from_iter(findings.iter().map(|found| found.row.metric));
    others.sort();
    others.dedup();
    others.retain(|metric| {
        METRICS.iter().all(|main| main.0 != *metric) && *metric != Metric::DiskWrite
    });
    let others = others
        .into_iter()
        .map(|metric| (metric, having(metric, is_worse)))
        .filter(|(_, worse)| !worse.is_empty());
    let others = others.map(|(metric, worse)| {
        format!(
            "{} times the {metric} ({})",
            range(&worse),
            counted(worse.len(), "step")
        )
    });
    let scope = if cases.len() > 1 {
        format!(" in {} cases", cases.len())
    } else {
        String::new()
    };
    let gains = Some(Vec::from_iter(gains).join(", ")).filter(|gains| !gains.is_empty());
    let mut text = format!(
        "Compared with {first}{scope}, {name} has {}.",
        gains.as_deref().unwrap_or("no significant gain")
    );
    for (opening, phrases) in [
        ("Worse", [losses(is_worse), others.collect()].concat()),
        (
            "Worse, but not significantly",
            losses(|difference| {
                let is_open = matches!(
                    difference.verdict,
                    Verdict::WithinSpread | Verdict::SpreadUnknown | Verdict::UpperBound
                );
                difference.worse_by > 0.0 && is_open
            }),
        ),
    ] {
        if !phrases.is_empty() {
            text += &format!(" {opening}: {}.", phrases.join(", "));
        }
    }
    text.extend(not_sustained(cases, 0, first));
    text.extend(not_sustained(cases, side, name));
    let verdicts = || findings.iter().map(|found| found.difference.verdict);
    if verdicts().any(|verdict| verdict == Verdict::SpreadUnknown)
        && verdicts()
            .all(|verdict| matches!(verdict, Verdict::SpreadUnknown | Verdict::NotSustainable))
    {
        text += " Significance needs three runs of each side.";
    }
    Some(text)
}

fn range(findings: &[&Finding<'_>]) -> String {
    let ratios = findings.iter().map(|found| found.difference.ratio);
    let mut ends = [
        ratios.clone().fold(f64::MAX, f64::min),
        ratios.fold(0.0, f64::max),
    ]
    .map(shown_ratio)
    .to_vec();
    ends.dedup();
    ends.join(" to ")
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::model::comparison::Cell;

    fn comparison(rows: &[(&str, Metric, f64, Verdict)]) -> Comparison {
        let row = |&(rate, metric, ratio, verdict): &(&str, Metric, f64, Verdict)| {
            let against_first = Some(Difference {
                ratio,
                worse_by: metric.worse_by(1.0, ratio),
                verdict,
                pairs: None,
            });
            let cell = Cell {
                median: ratio,
                min: ratio,
                max: ratio,
                values: vec![ratio],
                caveats: Default::default(),
                against_first,
            };
            Row {
                phase: format!("produce, {rate}"),
                metric,
                unit: metric.unit().to_owned(),
                cells: vec![None, Some(cell)],
            }
        };
        Comparison {
            sides: Vec::new(),
            differing: Vec::new(),
            rows: rows.iter().map(row).collect(),
        }
    }

    #[test]
    fn a_headline_has_only_significant_gains_and_the_losses_of_every_step() {
        let large = comparison(&[
            ("max", Metric::BrokerCpu, 0.5, Verdict::Better),
            ("5 MB/s", Metric::BrokerCpu, 1.4, Verdict::Worse),
            ("5 MB/s", Metric::Throughput, 0.9999, Verdict::Worse),
            ("5 MB/s", Metric::P99, 0.01, Verdict::WithinSpread),
            ("5 MB/s", Metric::P50, 2.0, Verdict::Worse),
        ]);
        let small = comparison(&[
            ("max", Metric::Throughput, 0.9, Verdict::WithinSpread),
            ("max", Metric::BrokerCpu, 0.2, Verdict::SpreadUnknown),
        ]);
        assert_eq!(
            headline(&[("large", &large), ("small", &small)], 1, ["A", "B"]).unwrap(),
            "Compared with A in 2 cases, B has 0.50 times the broker CPU per GB (large at max). \
             Worse: 1.40 times the broker CPU per GB (large at 5 MB/s), 2.00 times the p50 (1 step). \
             Worse, but not significantly: 0.90 times the throughput (small at max)."
        );
    }
}
