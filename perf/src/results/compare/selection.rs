//! Turns the arguments of `compare` into sides.

use std::path::Path;

use super::comparison::{CompareError, Comparison};
use super::side::Side;
use crate::results::collection::{self, Collection, CollectionError, Contender};

/// Which runs to take from a report that has several.
#[derive(Clone, Copy, Default)]
pub struct Selection<'a> {
    /// None: the first case of the first such report.
    pub case: Option<&'a str>,
    /// None: the last side, which in a `versus` report is the cluster under test.
    pub side: Option<&'a str>,
}

impl Comparison {
    /// Each argument is a side, and may have several paths with commas between them. A `versus` report alone is compared with itself.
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

    /// The sides of one case, or whatever else the path holds.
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
        return Ok(side.push(report.path(), &report.clone().valid()?)?);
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

/// As in a series, a run whose load generator lagged counts without its latencies.
fn add_runs(side: &mut Side, contender: &Contender) -> Result<(), CompareError> {
    if contender.reports.is_empty() {
        return Err(CompareError::NoRun {
            side: side.name.clone(),
        });
    }
    for path in &contender.reports {
        side.push(path, &collection::read(path)?.whole()?)?;
    }
    Ok(())
}
