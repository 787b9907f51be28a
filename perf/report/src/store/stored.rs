//! Reads one stored report.

use std::io;
use std::path::{Path, PathBuf};

use super::archive;
use crate::migrate::Json;
use crate::model::AnyReport;
use crate::model::run::Report;
use crate::model::schema::Schema;

pub(super) const REPORT: &str = "report.json";

#[derive(Debug, thiserror::Error)]
pub enum StoredError {
    #[error("{path}: {source}", path = path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{path}: not a JSON report: {source}", path = path.display())]
    Json {
        path: PathBuf,
        source: serde_json::Error,
    },
    #[error("{path}: the schema is {found}, expected {wanted}", path = path.display())]
    Schema {
        path: PathBuf,
        found: String,
        wanted: String,
    },
    #[error("{path}: the run is not valid: {reason}", path = path.display())]
    NotValid { path: PathBuf, reason: String },
}

#[derive(Clone, Debug)]
pub struct StoredReport {
    /// The JSON file.
    pub path: PathBuf,
    pub report: AnyReport,
}

impl StoredReport {
    /// Reads the report that `path` stands for: a JSON file, the text or page beside it, or its
    /// directory. The file may be in an archive.
    pub fn read(path: &Path) -> Result<Self, StoredError> {
        let path = file_of(path);
        let json = read_json(&path)?;
        let name = json.schema_name().unwrap_or("none").to_owned();
        let version = json
            .schema_version()
            .map_or("no version".to_owned(), |number| {
                format!("version {number}")
            });
        match json.into_report() {
            Ok(Some(report)) => Ok(Self { path, report }),
            Ok(None) => Err(StoredError::Schema {
                path,
                found: format!("{name}, {version}"),
                wanted: Schema::OWN.map(|schema| schema.to_string()).join(" or "),
            }),
            Err(source) => Err(StoredError::Json { path, source }),
        }
    }

    /// Fails unless the results can be used.
    pub fn whole(self) -> Result<Self, StoredError> {
        match self.report.why_not_whole() {
            None => Ok(self),
            Some(reason) => Err(StoredError::NotValid {
                path: self.path,
                reason,
            }),
        }
    }

    pub fn schema(&self) -> Schema {
        self.report.schema()
    }

    /// Fails for a report of another kind.
    pub fn into_run(self) -> Result<Report, StoredError> {
        match self.report {
            AnyReport::Run(run) => Ok(*run),
            _ => Err(self.is_not(Schema::Run)),
        }
    }

    /// The error for a report that is of another kind than `wanted`.
    pub fn is_not(&self, wanted: Schema) -> StoredError {
        StoredError::Schema {
            path: self.path.clone(),
            found: self.schema().to_string(),
            wanted: wanted.to_string(),
        }
    }
}

pub(super) fn read_json(file: &Path) -> Result<Json, StoredError> {
    let text = archive::read(file).map_err(io_error(file))?;
    Json::parse(&text).map_err(|source| StoredError::Json {
        path: file.to_owned(),
        source,
    })
}

/// The JSON file that `path` names: itself, or the `report.json` of a directory, which may be in an archive.
pub(super) fn file_of(path: &Path) -> PathBuf {
    if path.is_dir() || !path.exists() && path.extension().is_none_or(|suffix| suffix != "json") {
        return path.join(REPORT);
    }
    // A path to a report's HTML or text file means the JSON file beside it, or in the archive.
    let json = path.with_extension("json");
    let is_for_readers = path
        .extension()
        .is_some_and(|suffix| suffix == "html" || suffix == "txt");
    if is_for_readers && (json.is_file() || archive::read(&json).is_ok()) {
        json
    } else {
        path.to_owned()
    }
}

pub(super) fn io_error(path: &Path) -> impl Fn(io::Error) -> StoredError {
    move |source| StoredError::Io {
        path: path.to_owned(),
        source,
    }
}
