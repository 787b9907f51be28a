//! Compares each side (a cluster, or a set of runs) with the first side.

use serde::Serialize;

use super::checks::StepChecks;
use super::metric::{FailOn, Metric};
use super::sample::{Caveats, PairRatios, Sample};
use super::side::{Key, Side, Unlike};
use super::verdict::Verdict;
use crate::results::collection::CollectionError;
use crate::results::report::{StoredError, number};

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

/// One metric of one load step or read benchmark, on every side that measured it.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The name of the load step or read benchmark, as the first side calls it.
    #[serde(rename = "stretch")]
    pub phase: String,
    pub metric: Metric,
    pub unit: &'static str,
    /// One cell per compared side (cluster or set of runs). None if that side did not measure the metric.
    pub cells: Vec<Option<Cell>>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Cell {
    pub median: f64,
    pub min: f64,
    pub max: f64,
    /// One value per run.
    pub values: Vec<f64>,
    #[serde(flatten)]
    pub caveats: Caveats,
    /// The difference from the first side. None for the first side itself, and if the first side lacks the metric.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub against_first: Option<Difference>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Difference {
    /// This side's median divided by the first side's median.
    pub ratio: f64,
    /// How much worse this side is, as a fraction of the first side's value. Negative if this side is better.
    pub worse_by: f64,
    pub verdict: Verdict,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pairs: Option<PairRatios>,
}

/// A metric that got worse by more than `--fail-on` allows.
pub struct Failure<'a> {
    pub row: &'a Row,
    pub side: &'a str,
    pub worse_by: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct SideSummary {
    pub name: String,
    pub runs: usize,
    /// The runs and latencies that were excluded, with the reasons.
    pub left_out: Vec<String>,
    /// Notes on the latencies that were kept although the load generator lagged, and so are only upper bounds.
    pub lagged: Vec<String>,
    pub checks: Vec<StepChecks>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub io_backends: Vec<String>,
    /// `None` if the broker's configs do not show it.
    pub synced_before_ack: Option<bool>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Comparison {
    pub sides: Vec<SideSummary>,
    /// Describes the conditions that differ from the first side, or between the runs of one side.
    pub differing: Vec<String>,
    pub rows: Vec<Row>,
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
                unit: metric.unit(),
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
                    synced_before_ack: side.is_synced_before_ack(),
                    io_backends: side.io_backends.iter().cloned().collect(),
                })
                .collect(),
        }
    }

    /// Fails if a side did not measure a metric that `--fail-on` names, because that bound would otherwise pass without being checked.
    pub fn check_bounds(&self, bounds: &[FailOn]) -> Result<(), CompareError> {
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
    pub fn failures<'a>(&'a self, bounds: &'a [FailOn]) -> impl Iterator<Item = Failure<'a>> {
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
    /// The median with its unit, for a chart.
    pub fn shown(&self, metric: Metric) -> String {
        let mut text = format!("{} {}", number(self.median), metric.unit());
        if self.caveats.is_optimistic {
            text += ", not sustainable";
        }
        text
    }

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

impl Difference {
    pub fn shown_ratio(&self) -> String {
        shown_ratio(self.ratio)
    }

    /// Formats the verdict. If the two clusters ran alternately, it adds the lowest and highest ratio between their back-to-back runs.
    pub fn in_words(&self) -> String {
        let verdict = self.verdict.in_words();
        match self.pairs {
            Some(pairs) => {
                let [min, max] = [pairs.min, pairs.max].map(shown_ratio);
                format!("{verdict}, pairs {min}-{max}")
            }
            None => verdict.to_owned(),
        }
    }
}

/// Two decimals, and more for a small ratio, which would otherwise show as zero.
pub(super) fn shown_ratio(ratio: f64) -> String {
    let decimals = (1.0 - ratio.log10().floor()).clamp(2.0, 9.0) as usize;
    format!("{ratio:.decimals$}")
}
