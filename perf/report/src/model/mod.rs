//! One type for each stored report, which is both written and read.
//!
//! A field that an older report lacks reads as its default. `crate::migrate` handles the cases in
//! which the default would be wrong. The fields' names are public: `perf/REPORT.md` documents them.

pub mod commits;
pub mod comparison;
pub mod metric;
pub mod reproduce;
pub mod run;
pub mod schema;
pub mod scripts;
pub mod series;
pub mod sweep;
pub mod unit_costs;
pub mod warm_up;

use serde::Serialize;

use self::commits::CommitsReport;
use self::reproduce::ReproduceReport;
use self::run::{INTERRUPTED, Provenance, Report, WorkloadReport};
use self::schema::Schema;
use self::series::SeriesReport;
use self::unit_costs::UnitCostsReport;

/// A report that `corelog-perf` has written.
#[derive(Clone, Debug)]
pub enum AnyReport {
    Run(Box<Report>),
    UnitCosts(Box<UnitCostsReport>),
    Commits(Box<CommitsReport>),
    Series(Box<SeriesReport>),
    Reproduce(Box<ReproduceReport>),
}

impl AnyReport {
    pub fn schema(&self) -> Schema {
        match self {
            Self::Run(_) => Schema::Run,
            Self::UnitCosts(_) => Schema::UnitCosts,
            Self::Commits(_) => Schema::Commits,
            Self::Series(_) => Schema::Series,
            Self::Reproduce(_) => Schema::Reproduce,
        }
    }

    /// None for a report of several runs.
    pub fn provenance_and_workload(&self) -> Option<(&Provenance, &WorkloadReport)> {
        match self {
            Self::Run(run) => Some((&run.provenance, &run.workload)),
            Self::UnitCosts(costs) => Some((&costs.provenance, &costs.workload)),
            Self::Commits(_) | Self::Series(_) | Self::Reproduce(_) => None,
        }
    }

    /// Why the results cannot be used. A lagging load generator is no reason: it spoils only the
    /// latencies of its step.
    pub fn why_not_whole(&self) -> Option<String> {
        let unless = |is_complete: bool| (!is_complete).then(|| INTERRUPTED.to_owned());
        match self {
            Self::Run(run) => run.why_not_whole(),
            Self::UnitCosts(costs) if costs.complete && !costs.valid => Some(
                costs
                    .reason
                    .as_deref()
                    .unwrap_or("the report gives no reason")
                    .to_owned(),
            ),
            Self::UnitCosts(costs) => unless(costs.complete),
            Self::Commits(commits) => unless(commits.complete),
            Self::Series(series) => unless(series.complete),
            Self::Reproduce(reproduce) => reproduce.partial.clone(),
        }
    }
}

/// A field as a message shows it: a text as it is, and anything else as JSON.
pub fn shown(field: &impl Serialize) -> String {
    let json = serde_json::to_string(field).expect("a report is plain data");
    serde_json::from_str(&json).unwrap_or(json)
}

/// The names and values of the fields of a struct or map, as `shown` writes them.
pub fn shown_fields<T: Serialize>(fields: &T) -> impl Iterator<Item = (String, String)> + use<T> {
    let fields = match serde_json::to_value(fields) {
        Ok(serde_json::Value::Object(fields)) => fields,
        _ => serde_json::Map::new(),
    };
    fields
        .into_iter()
        .map(|(name, value)| (name, shown(&value)))
}
