//! Finds and reads the reports that `--from` names: files, directories, and the runs of a series.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde::Deserialize;

use super::error::MeasuredError;
use super::unit_cost_report;
use crate::results::report::{Schema, StoredReport};

/// The top-level report of `versus` and of `run --runs`.
const SERIES: Schema = Schema {
    name: "corelog-perf-series",
    version: 1,
};
const SCHEMAS: [Schema; 3] = [Schema::RUN, unit_cost_report::SCHEMA, SERIES];

const REPORT: &str = "report.json";

/// A series in `results/` keeps its runs in this file.
const ARCHIVE: &str = "runs.tar.xz";

pub enum Found {
    /// Reports of runs and of unit costs that describe one kind of broker.
    One(Vec<StoredReport>),
    /// One case of a `versus` report.
    Sides {
        case: String,
        other_cases: Vec<String>,
        sides: Vec<(String, Vec<StoredReport>)>,
    },
}

#[derive(Deserialize)]
struct Series {
    cases: Vec<Case>,
}

#[derive(Deserialize)]
struct Case {
    name: String,
    contenders: Vec<Contender>,
}

#[derive(Deserialize)]
struct Contender {
    name: String,
    reports: Vec<PathBuf>,
}

/// `case` selects a case of a series. The default is its first case.
pub fn find(paths: &[PathBuf], case: Option<&str>) -> Result<Found, MeasuredError> {
    let mut reports = Vec::new();
    let mut has_series = false;
    for path in paths {
        for report in read_path(path)? {
            if report.schema() != SERIES {
                reports.push(report.whole()?);
                continue;
            }
            has_series = true;
            match read_series(&report, case)? {
                Found::One(runs) => reports.extend(runs),
                sides if paths.len() == 1 => return Ok(sides),
                Found::Sides { .. } => {
                    return Err(MeasuredError::VersusNotAlone { path: path.clone() });
                }
            }
        }
    }
    if case.is_some() && !has_series {
        return Err(MeasuredError::CaseWithoutSeries);
    }
    Ok(Found::One(reports))
}

/// Of a directory: its series, or else all its `*.json` and the `report.json` of each folder in it.
fn read_path(path: &Path) -> Result<Vec<StoredReport>, MeasuredError> {
    let failed = |source| MeasuredError::Io {
        path: path.to_owned(),
        source,
    };
    if !fs::metadata(path).map_err(failed)?.is_dir() {
        return Ok(vec![StoredReport::read_one_of(path, &SCHEMAS)?]);
    }
    if path.join(REPORT).is_file() || path.join(ARCHIVE).is_file() {
        let top = read_in(path, Path::new(REPORT))?;
        if top.schema() == SERIES {
            return Ok(vec![top]);
        }
    }
    let mut files = Vec::new();
    for entry in fs::read_dir(path).map_err(failed)? {
        let entry = entry.map_err(failed)?.path();
        let of_folder = entry.join(REPORT);
        if entry.is_file() && entry.extension().is_some_and(|suffix| suffix == "json") {
            files.push(entry);
        } else if of_folder.is_file() {
            files.push(of_folder);
        }
    }
    if files.is_empty() {
        return Err(MeasuredError::NoReport {
            path: path.to_owned(),
        });
    }
    files.sort();
    let read = |file: &PathBuf| Ok(StoredReport::read_one_of(file, &SCHEMAS)?);
    files.iter().map(read).collect()
}

fn read_series(report: &StoredReport, wanted: Option<&str>) -> Result<Found, MeasuredError> {
    let Series { mut cases } = report.fields()?;
    let path = report.path().to_owned();
    let names = |cases: &[Case]| -> Vec<_> { cases.iter().map(|case| case.name.clone()).collect() };
    let is_wanted = |case: &Case| wanted.is_none_or(|name| name == case.name);
    let case = match (cases.iter().position(is_wanted), wanted) {
        (Some(index), _) => cases.remove(index),
        (None, Some(case)) => {
            let (case, known) = (case.to_owned(), names(&cases).join(", "));
            return Err(MeasuredError::NoSuchCase { path, case, known });
        }
        (None, None) => {
            let missing = "the series has no case".to_owned();
            return Err(MeasuredError::Nothing { path, missing });
        }
    };
    let directory = path.parent().unwrap_or(Path::new(""));
    let mut sides = Vec::new();
    for Contender { name, reports } in case.contenders {
        if reports.is_empty() {
            let missing = format!("{name} completed no run of the case '{}'", case.name);
            return Err(MeasuredError::Nothing { path, missing });
        }
        let read = |run: &PathBuf| Ok(read_in(directory, &run.join(REPORT))?.whole()?);
        let runs: Result<Vec<_>, MeasuredError> = reports.iter().map(read).collect();
        sides.push((name, runs?));
    }
    Ok(match sides.len() {
        1 => Found::One(sides.remove(0).1),
        _ => Found::Sides {
            case: case.name,
            other_cases: names(&cases),
            sides,
        },
    })
}

/// Reads a file below `directory`, or if it is missing, the file of that name in the directory's archive.
fn read_in(directory: &Path, name: &Path) -> Result<StoredReport, MeasuredError> {
    let (path, archive) = (directory.join(name), directory.join(ARCHIVE));
    if path.exists() || !archive.is_file() {
        return Ok(StoredReport::read_one_of(&path, &SCHEMAS)?);
    }
    match extract(&archive, name) {
        Ok(text) => Ok(StoredReport::parse(path, &text, &SCHEMAS)?),
        Err(source) => Err(MeasuredError::Archive { archive, source }),
    }
}

fn extract(archive: &Path, name: &Path) -> io::Result<String> {
    let output = Command::new("tar")
        .args(["-xJOf", "-", "--"])
        .arg(name)
        .stdin(Stdio::from(fs::File::open(archive)?))
        .output()?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(
            said.lines().next().unwrap_or("tar failed").to_owned(),
        ));
    }
    String::from_utf8(output.stdout).map_err(io::Error::other)
}
