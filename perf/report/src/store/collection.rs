//! Finds the reports that a path stands for: a file, a directory, or a report that was made of several runs.
//!
//! Every command that takes a report opens it here, so that all accept the same paths.

use std::path::{Path, PathBuf};

use super::archive;
use super::stored::{REPORT, StoredError, StoredReport, file_of, io_error};
use crate::model::AnyReport;
use crate::model::schema::Schema;
use crate::model::series::{CaseReport, ContenderReport, SeriesReport};

const TEXT: &str = "report.txt";

/// The name of the case (sub-report) that holds the unit costs in a `reproduce` report.
pub const UNIT_COSTS_CASE: &str = "unit-costs";
/// The name prefix of a `reproduce` report's full-load cases (sub-reports). Full load is 167 MB/s per broker: 1 GB/s on six brokers.
pub const FULL_LOAD_CASES: &str = "full-load";

#[derive(Debug, thiserror::Error)]
pub enum CollectionError {
    #[error(transparent)]
    Report(#[from] StoredError),
    #[error("{path}: the directory contains no report of corelog-perf")]
    NoReport { path: PathBuf },
    #[error("{path}: {TEXT} is not enough, and {REPORT} is missing")]
    OnlyText { path: PathBuf },
    #[error(
        "{path}: the runs of this report are missing; keep it in the directory that it was written to"
    )]
    NoRuns { path: PathBuf },
    #[error("{path} has no {what} '{wanted}'; it has {known}")]
    NoSuch {
        path: PathBuf,
        what: &'static str,
        wanted: String,
        known: String,
    },
}

pub struct Collection {
    /// The report at the path. None for a directory without a `report.json` of a known schema.
    pub top: Option<StoredReport>,
    /// The workloads in the report; never empty. A report that is not divided into cases gets a single case with an empty name.
    pub cases: Vec<Case>,
    path: PathBuf,
}

/// One workload, with the reports of each cluster that ran it.
pub struct Case {
    pub name: String,
    /// The clusters that ran the case: two in a `versus` report, and otherwise one.
    pub contenders: Vec<Contender>,
}

pub struct Contender {
    pub name: String,
    /// The paths of this cluster's run reports. Open them with [`StoredReport::read`], because they may be inside an archive.
    pub reports: Vec<PathBuf>,
}

impl Case {
    fn of(name: &str, reports: Vec<PathBuf>) -> Self {
        let contender = Contender {
            name: String::new(),
            reports,
        };
        Self {
            name: name.to_owned(),
            contenders: vec![contender],
        }
    }

    /// A case that consists of one report and is named after that report's file or directory.
    fn of_one(report: PathBuf) -> Self {
        let name = report
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        Self::of(&name, vec![report])
    }
}

impl Collection {
    pub fn open(path: &Path) -> Result<Self, CollectionError> {
        let top = match StoredReport::read(path) {
            Ok(top) => Some(top),
            // Not an error: a benchmark script's directory has a `report.json` in its own format beside the run reports.
            Err(StoredError::Schema { .. }) if path.is_dir() => None,
            Err(StoredError::Io { .. }) if path.is_dir() && !path.join(REPORT).exists() => None,
            Err(StoredError::Json { path, .. }) if path.ends_with(TEXT) => {
                return Err(CollectionError::OnlyText { path });
            }
            Err(error) => return Err(error.into()),
        };
        let itself = || vec![Case::of("", vec![path.to_owned()])];
        let cases = match top.as_ref().map(|top| (directory_of(top), &top.report)) {
            Some((directory, AnyReport::Series(series))) => series_cases(series, directory),
            Some((directory, AnyReport::Reproduce(_))) => reproduce_cases(directory)?,
            _ if path.is_dir() => match directory_cases(path)? {
                // The directory's only report is in its archive.
                cases if cases.is_empty() && top.is_some() => itself(),
                cases => cases,
            },
            _ => itself(),
        };
        let path = path.to_owned();
        match (cases.is_empty(), &top) {
            (false, _) => Ok(Self { top, cases, path }),
            (true, Some(_)) => Err(CollectionError::NoRuns { path }),
            // The directory has an unusable `report.json`. Return that file's error, which says more than `NoReport`.
            (true, None) if path.join(REPORT).is_file() => Err(StoredReport::read(&path)
                .expect_err("it has no report")
                .into()),
            (true, None) if path.join(TEXT).is_file() => Err(CollectionError::OnlyText { path }),
            (true, None) => Err(CollectionError::NoReport { path }),
        }
    }

    pub fn is(&self, schema: Schema) -> bool {
        self.top.as_ref().is_some_and(|top| top.schema() == schema)
    }

    pub fn has_cases(&self) -> bool {
        !self.cases[0].name.is_empty()
    }

    /// The first case, unless `wanted` names another. A report without cases ignores `wanted`.
    pub fn case(&self, wanted: Option<&str>) -> Result<&Case, CollectionError> {
        match wanted.filter(|_| self.has_cases()) {
            Some(wanted) => self.named("case", wanted, &self.cases, |case| &case.name),
            None => Ok(&self.cases[0]),
        }
    }

    pub fn contender<'a>(
        &self,
        case: &'a Case,
        wanted: &str,
    ) -> Result<&'a Contender, CollectionError> {
        self.named("side", wanted, &case.contenders, |contender| {
            &contender.name
        })
    }

    fn named<'a, T>(
        &self,
        what: &'static str,
        wanted: &str,
        all: &'a [T],
        name: fn(&T) -> &str,
    ) -> Result<&'a T, CollectionError> {
        let found = all.iter().find(|item| name(item) == wanted);
        found.ok_or_else(|| CollectionError::NoSuch {
            path: self.path.clone(),
            what,
            wanted: wanted.to_owned(),
            known: all.iter().map(name).collect::<Vec<_>>().join(", "),
        })
    }
}

/// The text or Markdown version of a report, as stored beside its JSON file.
pub fn stored_text(path: &Path) -> Option<String> {
    let file = file_of(path);
    let beside = ["txt", "md"].map(|suffix| file.with_extension(suffix));
    let others = archive::entries(path).unwrap_or_default();
    let others = others.into_iter().filter(|other| {
        other.extension().is_some_and(|suffix| suffix == "txt")
            && other.with_extension("json").is_file()
    });
    beside
        .into_iter()
        .chain(others)
        .find_map(|text| archive::read(&text).ok())
}

fn directory_of(report: &StoredReport) -> &Path {
    report.path.parent().unwrap_or(Path::new(""))
}

fn series_cases(series: &SeriesReport, directory: &Path) -> Vec<Case> {
    let contender = |contender: &ContenderReport| Contender {
        name: contender.name.clone(),
        reports: contender
            .reports
            .iter()
            .map(|run| directory.join(run))
            .collect(),
    };
    let case = |case: &CaseReport| Case {
        name: case.name.clone(),
        contenders: case.contenders.iter().map(contender).collect(),
    };
    series.cases.iter().map(case).collect()
}

/// The cases of a `reproduce` report, in order: the runs at full load, the per-topic runs, and then the unit costs.
fn reproduce_cases(directory: &Path) -> Result<Vec<Case>, StoredError> {
    let files = loose_reports(directory)?;
    let parts = files
        .into_iter()
        .filter(|(_, schema)| *schema != Schema::Reproduce);
    let mut cases: Vec<Case> = parts.map(|(file, _)| Case::of_one(file)).collect();
    cases.sort_by_key(|case| {
        (
            !case.name.starts_with(FULL_LOAD_CASES),
            case.name.ends_with("java"),
            case.name == UNIT_COSTS_CASE,
        )
    });
    Ok(cases)
}

/// The cases of a plain directory. All unarchived reports together form one case. If there are none, each report in the archive is a case.
fn directory_cases(directory: &Path) -> Result<Vec<Case>, StoredError> {
    let loose = loose_reports(directory)?;
    if !loose.is_empty() {
        return Ok(vec![Case::of(
            "",
            loose.into_iter().map(|(file, _)| file).collect(),
        )]);
    }
    let members = archive::archived(directory).map_err(io_error(directory))?;
    let runs = members
        .iter()
        .filter(|member| member.ends_with(REPORT))
        .filter_map(|report| report.parent());
    Ok(runs
        .filter(|run| *run != directory)
        .map(|run| Case::of_one(run.to_owned()))
        .collect())
}

/// A directory's `*.json` and the `report.json` of each directory in it. JSON of another kind, such as a saved sizing, is left out.
fn loose_reports(directory: &Path) -> Result<Vec<(PathBuf, Schema)>, StoredError> {
    let mut found = Vec::new();
    for entry in archive::entries(directory).map_err(io_error(directory))? {
        let is_json = entry.is_file() && entry.extension().is_some_and(|suffix| suffix == "json");
        if !is_json && !entry.join(REPORT).is_file() {
            continue;
        }
        let is_known = |found: &str| {
            Schema::OWN
                .iter()
                .any(|schema| found.starts_with(&format!("{},", schema.name())))
        };
        match StoredReport::read(&entry) {
            Ok(report) => found.push((entry, report.schema())),
            Err(StoredError::Schema { found, .. }) if !is_known(&found) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}
