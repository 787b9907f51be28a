//! Turns the arguments of `compare` into sides: the clusters, or sets of runs, to compare.

use std::path::Path;

use super::comparison::CompareError;
use super::side::Side;
use crate::model::comparison::Comparison;
use crate::store::collection::{Collection, CollectionError, Contender};
use crate::store::stored::StoredReport;

/// Which runs to take from a report that has several.
#[derive(Clone, Copy, Default)]
pub struct Selection<'a> {
    /// The case (workload) to compare. None selects the first case of the first report that has cases.
    pub case: Option<&'a str>,
    /// The cluster to take from the case. None selects the last, which in a `versus` report is the cluster under test.
    pub side: Option<&'a str>,
}

impl Comparison {
    /// Builds a comparison with one side per argument. An argument may list several paths, separated by commas.
    /// If the only argument is a `versus` report, its two clusters are the sides.
    pub fn select(
        arguments: &[String],
        selection: Selection<'_>,
        anyway: bool,
    ) -> Result<Self, CompareError> {
        let open = |argument: &String| -> Result<Vec<_>, CollectionError> {
            argument
                .split(',')
                .map(|path| Collection::open(Path::new(path)))
                .collect()
        };
        let opened: Vec<_> = arguments.iter().map(open).collect::<Result<_, _>>()?;
        let with_cases = opened.iter().flatten().find(|reports| reports.has_cases());
        if with_cases.is_none() && (selection.case.is_some() || selection.side.is_some()) {
            return Err(CompareError::NothingToSelect);
        }
        let first_case = with_cases.map(|reports| reports.cases[0].name.as_str());
        let selection = Selection {
            case: selection.case.or(first_case),
            ..selection
        };
        if let ([argument], [paths]) = (arguments, &opened[..]) {
            return match &paths[..] {
                [versus] if versus.case(selection.case)?.contenders.len() > 1 => {
                    Self::within(versus, selection.case)
                }
                _ => Err(CompareError::OneSide {
                    path: argument.clone(),
                }),
            };
        }
        let mut sides = Vec::new();
        for (argument, paths) in arguments.iter().zip(&opened) {
            let mut side = Side::empty(argument);
            for reports in paths {
                add(&mut side, reports, selection)?;
            }
            sides.push(side);
        }
        Self::checked(&sides, anyway)
    }

    /// Compares the clusters of one case of `reports` with each other. A report of a single cluster gives a single side.
    pub fn within(reports: &Collection, case: Option<&str>) -> Result<Self, CompareError> {
        let of_contender = |contender: &Contender| {
            let mut side = Side::empty(if contender.name.is_empty() {
                "report"
            } else {
                &contender.name
            });
            add_runs(&mut side, contender).map(|()| side)
        };
        let sides: Vec<Side> = reports
            .case(case)?
            .contenders
            .iter()
            .map(of_contender)
            .collect::<Result<_, _>>()?;
        if sides.is_empty() {
            return Err(CompareError::NoRun {
                side: "the report".to_owned(),
            });
        }
        Ok(Self::of(&sides))
    }
}

fn add(
    side: &mut Side,
    reports: &Collection,
    selection: Selection<'_>,
) -> Result<(), CompareError> {
    if let Some(report) = reports.top.as_ref().filter(|_| !reports.has_cases()) {
        return Ok(side.push(&report.path, report.clone())?);
    }
    let case = reports.case(selection.case)?;
    let contender = match (&case.contenders[..], selection.side) {
        ([only], _) => only,
        (_, Some(wanted)) => reports.contender(case, wanted)?,
        ([.., last], None) => last,
        ([], None) => {
            return Err(CompareError::NoRun {
                side: side.name.clone(),
            });
        }
    };
    if case.contenders.len() > 1 {
        side.name = format!("{} ({}, {})", side.name, case.name, contender.name);
    } else if reports.cases.len() > 1 {
        side.name = format!("{} ({})", side.name, case.name);
    }
    add_runs(side, contender)
}

/// Adds a cluster's runs to `side`.
fn add_runs(side: &mut Side, contender: &Contender) -> Result<(), CompareError> {
    if contender.reports.is_empty() {
        return Err(CompareError::NoRun {
            side: side.name.clone(),
        });
    }
    for path in &contender.reports {
        side.push(path, StoredReport::read(path)?)?;
    }
    Ok(())
}
