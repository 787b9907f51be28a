//! Compares each side (a cluster, or a set of runs) with the first side.

use super::sample::Sample;
use super::side::{Key, Side, Unlike};
use crate::model::comparison::{Cell, Comparison, Difference, Row, SideSummary, Verdict};
use crate::model::metric::Metric;

use crate::store::collection::CollectionError;
use crate::store::stored::StoredError;

#[derive(Debug, thiserror::Error)]
pub enum CompareError {
    #[error(transparent)]
    Report(#[from] StoredError),
    #[error(transparent)]
    Collection(#[from] CollectionError),
    #[error("{path} has only one side; name a second report to compare it with")]
    OneSide { path: String },
    #[error("{side} has no completed run of this case")]
    NoRun { side: String },
    #[error("--case and --side need a report of versus, reproduce or run --runs")]
    NothingToSelect,
    #[error(
        "{first} and {second} are not comparable: they differ in {what} ({of_first} and {of_second}); use --anyway to compare them regardless"
    )]
    Conditions {
        first: String,
        second: String,
        what: String,
        of_first: String,
        of_second: String,
    },
    #[error("cannot check --fail-on {metric}: {missing}; every side must have the metric")]
    NotMeasured { metric: Metric, missing: String },
}

/// A metric that got worse by more than `--fail-on` allows.
pub struct Failure<'a> {
    pub row: &'a Row,
    pub side: &'a str,
    pub worse_by: f64,
}

impl Comparison {
    /// Compares the sides. Fails if their test conditions (hardware, workload, configs) differ, unless `anyway` is set.
    pub(super) fn checked(sides: &[Side], anyway: bool) -> Result<Self, CompareError> {
        let (base, others) = sides.split_first().expect("the command line asks for two");
        let unlike = sides.iter().flat_map(|side| &side.unlike).next();
        if let Some(unlike) = unlike.filter(|_| !anyway) {
            let [of_first, of_second] = unlike.disparity.values.clone();
            return Err(CompareError::Conditions {
                first: unlike.first.clone(),
                second: unlike.other.clone(),
                what: unlike.disparity.what.clone(),
                of_first,
                of_second,
            });
        }
        for other in others.iter().filter(|_| !anyway) {
            if let Some(disparity) = base.differs(other).into_iter().next() {
                let [of_first, of_second] = disparity.values;
                return Err(CompareError::Conditions {
                    first: base.name.clone(),
                    second: other.name.clone(),
                    what: disparity.what,
                    of_first,
                    of_second,
                });
            }
        }
        Ok(Self::of(sides))
    }

    /// Compares the sides, and only lists any test conditions that differ. `sides` must not be empty.
    pub fn of(sides: &[Side]) -> Self {
        let (base, others) = sides.split_first().expect("there is a side to compare");
        let within_a_side = sides.iter().flat_map(|side| side.unlike.iter().cloned());
        let across_sides = others.iter().flat_map(|other| {
            let differences = base.differs(other).into_iter().map(|disparity| Unlike {
                first: base.name.clone(),
                other: other.name.clone(),
                disparity,
            });
            differences.collect::<Vec<_>>()
        });
        let differing = within_a_side.chain(across_sides).map(|unlike| {
            let [of_first, of_other] = unlike.disparity.values;
            format!(
                "{}: {of_first} ({}), {of_other} ({})",
                unlike.disparity.what, unlike.first, unlike.other
            )
        });
        let mut keys: Vec<&Key> = sides.iter().flat_map(|side| side.samples.keys()).collect();
        keys.sort();
        keys.dedup();
        let rows = keys.into_iter().map(|key| {
            let (phase, metric) = key;
            let named = sides.iter().find(|side| side.samples.contains_key(key));
            let of_base = base.samples.get(key);
            Row {
                phase: named.unwrap_or(base).name_of(phase),
                metric: *metric,
                unit: metric.unit().to_owned(),
                cells: sides
                    .iter()
                    .enumerate()
                    .map(|(number, side)| {
                        let sample = side.samples.get(key)?;
                        let of_base = of_base.filter(|_| number > 0);
                        Some(Cell::new(*metric, sample, of_base))
                    })
                    .collect(),
            }
        });
        Self {
            differing: differing.collect(),
            rows: rows.collect(),
            sides: sides
                .iter()
                .map(|side| SideSummary {
                    name: side.name.clone(),
                    runs: side.run_count,
                    left_out: side.left_out.clone(),
                    lagged: side.lagged.clone(),
                    checks: side.checks(),
                    synced_before_ack: side.synced_before_ack,
                    io_backends: side.io_backends.iter().cloned().collect(),
                })
                .collect(),
        }
    }

    /// Fails if a side did not measure a metric that `--fail-on` names, because that bound would otherwise pass without being checked.
    pub fn check_bounds(&self, bounds: &[Regression]) -> Result<(), CompareError> {
        bounds.iter().try_for_each(|bound| {
            let metric = bound.metric;
            let not_measured = |missing: String| Err(CompareError::NotMeasured { metric, missing });
            let mut rows = self.rows.iter().filter(|row| row.metric == metric);
            if !self.rows.iter().any(|row| row.metric == metric) {
                return not_measured("no run measured it".to_owned());
            }
            let missing = rows.find_map(|row| {
                let mut cells = self.sides.iter().zip(&row.cells);
                cells.find_map(|(side, cell)| {
                    let lacked = match cell {
                        None => "value",
                        Some(cell)
                            if metric == Metric::Throughput && cell.caveats.is_optimistic =>
                        {
                            "sustainable rate"
                        }
                        Some(_) => return None,
                    };
                    Some(format!("{} has no {lacked} for '{}'", side.name, row.phase))
                })
            });
            missing.map_or(Ok(()), not_measured)
        })
    }

    /// The metrics that got worse by more than their `--fail-on` bound.
    pub fn failures<'a>(&'a self, bounds: &'a [Regression]) -> impl Iterator<Item = Failure<'a>> {
        self.rows.iter().flat_map(move |row| {
            let named = self.sides.iter().zip(&row.cells);
            named.filter_map(move |(side, cell)| {
                let worse_by = cell.as_ref()?.against_first?.worse_by;
                let exceeded = bounds
                    .iter()
                    .any(|bound| bound.metric == row.metric && worse_by > bound.worse_by_max);
                exceeded.then_some(Failure {
                    row,
                    side: &side.name,
                    worse_by,
                })
            })
        })
    }
}

impl Cell {
    fn new(metric: Metric, sample: &Sample, of_first: Option<&Sample>) -> Self {
        let median = sample.median();
        let against_first = of_first.map(|first| Difference {
            ratio: median / first.median(),
            pairs: sample.pair_ratios(first),
            worse_by: metric.worse_by(first.median(), median),
            verdict: Verdict::of(metric, first, sample),
        });
        Self {
            median,
            min: sample.min(),
            max: sample.max(),
            values: sample.values().to_vec(),
            caveats: sample.caveats(),
            against_first,
        }
    }
}

/// A `--fail-on` bound such as `p99:10%`: the comparison fails if the metric is worse by more than that.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Regression {
    pub metric: Metric,
    pub worse_by_max: f64,
}

pub fn parse_fail_on(text: &str) -> Result<Regression, String> {
    let not_one = || format!("'{text}' is not METRIC:PERCENT%, such as p99:10%");
    let (name, percent) = text.split_once(':').ok_or_else(not_one)?;
    let metric = Metric::ALL.into_iter().find(|it| it.name() == name);
    let metric = metric.ok_or_else(|| {
        let names = Metric::ALL.map(Metric::name).join(", ");
        format!("unknown metric '{name}'; valid metrics are {names}")
    })?;
    let percent: f64 = percent
        .strip_suffix('%')
        .and_then(|number| number.parse().ok())
        .filter(|percent: &f64| percent.is_finite() && *percent >= 0.0)
        .ok_or_else(not_one)?;
    Ok(Regression {
        metric,
        worse_by_max: percent / 100.0,
    })
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn less_throughput_and_more_latency_are_worse() {
        assert!((Metric::Throughput.worse_by(100.0, 90.0) - 0.1).abs() < 1e-9);
        assert!((Metric::P99.worse_by(10.0, 12.0) - 0.2).abs() < 1e-9);
        assert!(Metric::BrokerCpu.worse_by(1.0, 0.5) < 0.0);
    }

    #[test]
    fn a_bound_needs_a_known_metric_and_a_percentage() {
        assert_eq!(
            parse_fail_on("p99.9:10%"),
            Ok(Regression {
                metric: Metric::P999,
                worse_by_max: 0.1
            })
        );
        for wrong in ["p99", "p99:10", "p98:10%", "p99:-1%", "p99:x%", "p99:inf%"] {
            assert!(parse_fail_on(wrong).is_err(), "{wrong}");
        }
    }
}
