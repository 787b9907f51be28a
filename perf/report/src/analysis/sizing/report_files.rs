//! Chooses the runs and unit costs to size from, among the reports that `--from` names.

use std::path::{Path, PathBuf};

use super::error::MeasuredError;
use super::reported::{Input, Reported};
use super::run::MeasuredRun;
use crate::model::AnyReport;
use crate::model::schema::Schema;
use crate::model::scripts::{ClientCases, OneBroker};
use crate::store::collection::{Collection, Contender, FULL_LOAD_CASES, UNIT_COSTS_CASE};
use crate::store::scripts::early_stop;
use crate::store::stored::StoredReport;

pub enum Found {
    /// Reports that describe one kind of broker.
    One(Reported),
    /// One case (workload) of a `versus` report, with separate reports for each compared cluster.
    Sides {
        case: String,
        other_cases: Vec<String>,
        sides: Vec<(String, Reported)>,
    },
}

/// Reads the reports at `paths`. `case` selects a case (workload) of a report that has several.
pub fn find(paths: &[PathBuf], case: Option<&str>) -> Result<Found, MeasuredError> {
    let (mut reports, mut warnings) = (Vec::new(), Vec::new());
    let mut has_cases = false;
    for path in paths {
        if let Some(stored) = OneBroker::open(path)? {
            reports.push(super::one_broker::read(&stored, &mut warnings)?);
            continue;
        }
        check_script_report(path)?;
        let opened = Collection::open(path);
        if !opened
            .as_ref()
            .is_ok_and(|opened| opened.case(case).is_ok())
        {
            // A directory can hold the cases of `versus` and those of stock clients.
            let has_case = |clients: &ClientCases| {
                opened.is_err()
                    || clients
                        .names()
                        .iter()
                        .any(|name| Some(name.as_str()) == case)
            };
            if let Some(clients) = ClientCases::open(path)?.filter(has_case) {
                if paths.len() > 1 {
                    return Err(MeasuredError::VersusNotAlone { path: path.clone() });
                }
                return of_clients(&clients, case);
            }
        }
        let opened = opened?;
        has_cases |= opened.has_cases();
        if opened.is(Schema::Reproduce) && case.is_none() {
            reports.extend(of_reproduce(&opened, path, &mut warnings)?);
            continue;
        }
        let chosen = opened.case(case)?;
        let others = opened
            .cases
            .iter()
            .filter(|other| other.name != chosen.name);
        let other_cases: Vec<String> = others.map(|other| other.name.clone()).collect();
        if let [only] = &chosen.contenders[..] {
            reports.extend(read(only, path)?);
            if case.is_none() && !other_cases.is_empty() {
                warnings.push(format!(
                    "This is the case '{}'. --case also accepts {}.",
                    chosen.name,
                    other_cases.join(", ")
                ));
            }
            continue;
        }
        if paths.len() > 1 {
            return Err(MeasuredError::VersusNotAlone { path: path.clone() });
        }
        let side = |contender: &Contender| {
            Ok((
                contender.name.clone(),
                Reported::of(read(contender, path)?)?,
            ))
        };
        return Ok(Found::Sides {
            case: chosen.name.clone(),
            other_cases,
            sides: chosen
                .contenders
                .iter()
                .map(side)
                .collect::<Result<_, MeasuredError>>()?,
        });
    }
    if case.is_some() && !has_cases {
        return Err(MeasuredError::CaseWithoutSeries);
    }
    let mut reported = Reported::of(reports)?;
    reported.warnings.splice(0..0, warnings);

    Ok(Found::One(reported))
}

/// Refuses the files of `scripts/reproduce` that would give a wrong plan or an unclear error.
fn check_script_report(path: &Path) -> Result<(), MeasuredError> {
    let nothing = |missing| MeasuredError::Nothing {
        path: path.to_owned(),
        missing,
    };
    if let Some(directory) = OneBroker::around(path) {
        return Err(nothing(format!(
            "its runs shared the brokers, so each counts the work of the others; use --from {}",
            directory.join("report.json").display()
        )));
    }
    let Some(reason) = early_stop(path) else {
        return Ok(());
    };
    let directory = if path.is_dir() {
        Some(path)
    } else {
        path.parent()
    };
    let full_load = directory.map(|directory| directory.join(FULL_LOAD_CASES));
    let advice = full_load
        .filter(|full_load| full_load.is_dir())
        .map(|full_load| format!("; what it measured is in {}", full_load.display()));
    let advice = advice.unwrap_or_default();
    Err(nothing(format!("the run stopped early ({reason}){advice}")))
}

fn of_clients(clients: &ClientCases, case: Option<&str>) -> Result<Found, MeasuredError> {
    let mut other_cases = clients.names();
    let case = case
        .map(str::to_owned)
        .or(other_cases.first().cloned())
        .unwrap_or_default();
    other_cases.retain(|other| *other != case);
    Ok(Found::Sides {
        sides: clients.sides(&case)?,
        case,
        other_cases,
    })
}

fn read(contender: &Contender, from: &Path) -> Result<Vec<Input>, MeasuredError> {
    let nothing = |missing: String| MeasuredError::Nothing {
        path: from.to_owned(),
        missing,
    };
    let mut missing = format!("{} completed no run of the case", contender.name);
    let mut reports = Vec::new();
    for path in &contender.reports {
        let report = StoredReport::read(path)?;
        match report.schema() {
            Schema::Run | Schema::UnitCosts => reports.extend(input(report.whole()?)),
            Schema::Commits => missing =
                "offset commits are no part of the sizing model; use a report of run or unit-costs"
                    .to_owned(),
            _ => {
                return Err(nothing(format!(
                    "it holds reports with several runs; name one of them, such as {}",
                    path.display()
                )));
            }
        }
    }
    if reports.is_empty() {
        return Err(nothing(missing));
    }
    Ok(reports)
}

/// Picks the usable parts of a `reproduce` report: its unit costs, and its first full-load run that measured the same kind of broker.
/// The per-topic runs are not used, because they do not measure the brokers' CPU.
fn of_reproduce(
    opened: &Collection,
    from: &Path,
    warnings: &mut Vec<String>,
) -> Result<Vec<Input>, MeasuredError> {
    let mut reports = Vec::new();
    if let Ok(costs) = opened.case(Some(UNIT_COSTS_CASE)) {
        // Use the costs even if they failed their validation, but warn, as `reproduce` itself does.
        let costs = StoredReport::read(&costs.contenders[0].reports[0])?;
        if let AnyReport::UnitCosts(report) = &costs.report
            && let Some(reason) = &report.reason
        {
            warnings.push(format!("The unit costs failed their check: {reason}."));
        }
        reports.extend(input(costs));
    }
    for full_load in opened
        .cases
        .iter()
        .filter(|case| case.name.starts_with(FULL_LOAD_CASES))
    {
        let with_run = read(&full_load.contenders[0], from).and_then(|run| {
            let all = [reports.clone(), run].concat();
            Reported::of(all.clone()).map(|_| all)
        });
        match with_run {
            Ok(all) => return Ok(all),
            Err(error) => warnings.push(format!(
                "The plan does not use the case '{}': {error}.",
                full_load.name
            )),
        }
    }
    if reports.is_empty() {
        return read(&opened.cases[0].contenders[0], from);
    }
    Ok(reports)
}

fn input(StoredReport { path, report }: StoredReport) -> Option<Input> {
    match report {
        AnyReport::Run(run) => Some(Input::Run(path, Box::new(MeasuredRun::of(*run)))),
        AnyReport::UnitCosts(costs) => Some(Input::UnitCosts(path, costs)),
        AnyReport::Commits(_) | AnyReport::Series(_) | AnyReport::Reproduce(_) => None,
    }
}
