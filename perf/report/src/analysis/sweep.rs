//! Ranks the points of a sweep by one metric at one step.

use crate::model::comparison::Cell;
use crate::model::metric::Metric;
use crate::model::sweep::{SweepRow, SweepTable};
use crate::notation::number;

type Bar<'a> = (&'a SweepRow, &'a Cell);

pub struct Ranking<'a> {
    pub metric: Metric,
    /// One value for each point and cluster, in the table's order.
    pub bars: Vec<Bar<'a>>,
}

impl SweepTable {
    /// Takes the most demanding step at which some point has a value that lasts.
    pub fn ranking(&self) -> Ranking<'_> {
        let mut rankings = self.rankings();
        let lasting = rankings
            .iter()
            .position(|ranking| !ranking.lasting().is_empty());
        rankings.swap_remove(lasting.unwrap_or(0))
    }

    /// One ranking for each step: `max` or a search first, then the fixed rates from the last on.
    fn rankings(&self) -> Vec<Ranking<'_>> {
        let mut points: Vec<Vec<&SweepRow>> = Vec::new();
        for row in self.rows.iter().filter(|row| !row.results.is_empty()) {
            let is_same = |steps: &&mut Vec<&SweepRow>| {
                (&steps[0].case, &steps[0].cluster) == (&row.case, &row.cluster)
            };
            match points.iter_mut().find(is_same) {
                Some(steps) => steps.push(row),
                None => points.push(vec![row]),
            }
        }
        for steps in &mut points {
            steps.sort_by_key(|row| {
                (row.main_metric() == Metric::P99).then_some(std::cmp::Reverse(row.step))
            });
        }
        let step_count = points.iter().map(Vec::len).max().unwrap_or(1);
        let at = |step: usize| {
            Ranking::of(
                points
                    .iter()
                    .filter_map(|steps| steps.get(step).copied())
                    .collect(),
            )
        };
        (0..step_count).map(at).collect()
    }

    /// Names the best and the worst point, as far as the values prove them.
    pub fn answer(&self) -> String {
        let ranking = self.ranking();
        if ranking.bars.is_empty() {
            return "No point has a result.".to_owned();
        }
        let mut text = ranking.ends();
        let (count, all) = (ranking.unsustainable_count(), ranking.bars.len());
        if count > 0 && !ranking.lasting().is_empty() {
            text += &format!(
                " Not sustainable: {count} of {all} results; only a rate that lasts counts."
            );
        }
        let rankings = self.rankings();
        let failed = rankings
            .iter()
            .filter(|step| !step.bars.is_empty() && step.lasting().is_empty());
        let rates = Vec::from_iter(failed.filter_map(Ranking::rate));
        if !rates.is_empty() && !ranking.lasting().is_empty() {
            text += &format!(" No point was sustainable at {}.", rates.join(" or "));
        }
        text
    }
}

impl<'a> Ranking<'a> {
    fn of(rows: Vec<&'a SweepRow>) -> Self {
        let all_show = |metric: &Metric| {
            rows.iter()
                .all(|row| row.main_metric() == *metric && row.results.contains_key(metric))
        };
        let metric = [Metric::P99, Metric::Fetch]
            .into_iter()
            .find(all_show)
            .unwrap_or(Metric::Throughput);
        let bars = rows
            .into_iter()
            .filter_map(|row| Some((row, row.results.get(&metric)?)));
        Self {
            metric,
            bars: bars.collect(),
        }
    }

    /// The values that the cluster can sustain, the best first.
    fn lasting(&self) -> Vec<Bar<'a>> {
        let mut ranked = self.bars.clone();
        ranked.retain(|(_, cell)| !cell.caveats.is_optimistic);
        ranked.sort_by(|one, other| one.1.median.total_cmp(&other.1.median));
        if self.metric.more_is_better() {
            ranked.reverse();
        }
        ranked
    }

    fn unsustainable_count(&self) -> usize {
        self.bars
            .iter()
            .filter(|(row, _)| row.sustainable == Some(false))
            .count()
    }

    fn ends(&self) -> String {
        let shown = |cell: &Cell| format!("{} {}", number(cell.median), self.metric.unit());
        let at = |(row, cell): Bar<'_>| {
            let bound = if cell.caveats.is_lagged {
                "at most "
            } else {
                ""
            };
            format!("{bound}{} ({})", shown(cell), row.label())
        };
        let (ranked, subject) = (self.lasting(), self.subject());
        let (best_end, worst_end) = if self.metric.more_is_better() {
            ("highest", "lowest")
        } else {
            ("lowest", "highest")
        };
        let bound_count = |bars: &[Bar<'_>]| {
            bars.iter()
                .filter(|(_, cell)| cell.caveats.is_lagged)
                .count()
        };
        match ranked[..] {
            [] => "No point was sustainable.".to_owned(),
            [only] => format!("The {subject} is {}.", at(only)),
            // The true value behind an upper bound may be below the best one.
            [_, ..] if bound_count(&ranked[1..]) > 0 => format!(
                "The {subject} shows no winner: {} of {} values are only upper bounds, because the load generator lagged.",
                bound_count(&ranked),
                ranked.len()
            ),
            [best, .., worst] if shown(best.1) == shown(worst.1) => {
                format!("The {subject} is equal: {}.", shown(best.1))
            }
            [best, .., worst] => format!(
                "The {best_end} {subject} is {}, and the {worst_end} is {}.",
                at(best),
                at(worst)
            ),
        }
    }

    /// The offered rate, if it is the same for all values.
    fn rate(&self) -> Option<&'a str> {
        let mut rates = self.bars.iter().filter_map(|(row, _)| row.rate());
        let first = rates.next()?;
        rates.all(|rate| rate == first).then_some(first)
    }

    /// The metric, with the rate if that is the same for all values.
    pub fn subject(&self) -> String {
        let name = match self.metric {
            Metric::P99 => "p99 latency",
            Metric::Fetch => "read rate",
            _ => "throughput",
        };
        self.rate()
            .map_or(name.to_owned(), |rate| format!("{name} at {rate}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::comparison::Caveats;

    const EXACT: Caveats = Caveats {
        is_optimistic: false,
        is_lagged: false,
    };
    const BOUND: Caveats = Caveats {
        is_lagged: true,
        ..EXACT
    };
    const OVERLOADED: Caveats = Caveats {
        is_optimistic: true,
        ..EXACT
    };

    /// Step N offers N + 1 MB/s, and has the p99 of the points `a` and `b`.
    fn answer(steps: &[[(f64, Caveats); 2]]) -> String {
        let mut table = SweepTable::default();
        for (step, points) in steps.iter().enumerate() {
            table.rows.extend(
                ["a", "b"]
                    .iter()
                    .zip(points)
                    .map(|(name, &(median, caveats))| SweepRow {
                        case: name.to_string(),
                        settings: name.to_string(),
                        phase: Some(format!("produce, {} MB/s", step + 1)),
                        sustainable: Some(!caveats.is_optimistic),
                        results: [(
                            Metric::P99,
                            Cell {
                                median,
                                caveats,
                                ..Cell::default()
                            },
                        )]
                        .into(),
                        step,
                        ..SweepRow::default()
                    }),
            );
        }
        table.answer()
    }

    #[test]
    fn if_no_point_sustains_the_last_rate_an_earlier_rate_decides() {
        let overloaded = [(900.0, OVERLOADED); 2];
        assert_eq!(
            answer(&[[(2.0, EXACT), (3.0, EXACT)], overloaded]),
            "The lowest p99 latency at 1 MB/s is 2.00 ms (a), and the highest is 3.00 ms (b). No point was sustainable at 2 MB/s."
        );
        assert_eq!(
            answer(&[overloaded, overloaded]),
            "No point was sustainable."
        );
    }

    #[test]
    fn a_point_wins_only_against_exact_values_that_differ_from_it() {
        for best in [EXACT, BOUND] {
            assert!(answer(&[[(2.0, best), (3.0, BOUND)]]).contains("no winner"));
        }
        assert!(answer(&[[(2.0, BOUND), (3.0, EXACT)]]).contains("is at most 2.00 ms (a)"));
        assert!(answer(&[[(2.001, EXACT), (2.002, EXACT)]]).contains("is equal"));
    }
}
