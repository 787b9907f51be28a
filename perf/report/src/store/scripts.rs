//! Opens the reports of the benchmark scripts.

use std::io::ErrorKind;
use std::path::Path;

use super::stored::{REPORT, StoredError, StoredReport, file_of, read_json};
use crate::migrate::Json;
use crate::model::run::INTERRUPTED;
use crate::model::schema::Schema;
use crate::model::scripts::{ClientCases, OneBroker};

/// The directories of the runs that shared the brokers with other runs.
const SHARED_PHASES: [&str; 2] = ["probe", "steady"];

impl OneBroker {
    /// None if `path` is not such a report, as a directory or as one of its `report.*` files.
    pub fn open(path: &Path) -> Result<Option<Self>, StoredError> {
        let Some(report) = script_report(path).filter(Json::is_one_broker) else {
            return Ok(None);
        };
        let path = file_of(path);
        match report.into_model() {
            Ok(report) => Ok(Some(Self { path, ..report })),
            Err(source) => Err(StoredError::Json { path, source }),
        }
    }

    /// The directory of the report in which `path` is one of several concurrent runs, or all of
    /// them.
    pub fn around(path: &Path) -> Option<&Path> {
        let is_phase = |path: &&Path| SHARED_PHASES.iter().any(|name| path.ends_with(name));
        let directory = path.ancestors().take(2).find(is_phase)?.parent()?;
        let report = script_report(&directory.join(REPORT))?;
        report.is_one_broker().then_some(directory)
    }

    /// The run of one topic. None if `report.json` was copied without its runs.
    pub fn run(&self, phase: &str, topic: &str) -> Result<Option<StoredReport>, StoredError> {
        match StoredReport::read(&self.path.with_file_name(format!("{phase}/{topic}.json"))) {
            Err(StoredError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(None),
            report => report.map(Some),
        }
    }
}

impl ClientCases {
    /// None if `path` is neither such a file, nor its text, nor its directory.
    pub fn open(path: &Path) -> Result<Option<Self>, StoredError> {
        let path = if path.is_dir() {
            path.join("clients.json")
        } else {
            path.with_extension("json")
        };
        let Some(json) = read_json(&path)
            .ok()
            .filter(|json| json.is(Schema::ClientCases))
        else {
            return Ok(None);
        };
        match json.into_model::<Self>() {
            Ok(cases) if cases.complete => Ok(Some(Self { path, ..cases })),
            Ok(_) => Err(StoredError::NotValid {
                path,
                reason: INTERRUPTED.to_owned(),
            }),
            Err(source) => Err(StoredError::Json { path, source }),
        }
    }
}

/// The command line that is stored in a report of any kind.
pub fn command_line(path: &Path) -> Option<Vec<String>> {
    script_report(path)?.command_line()
}

/// Why the script that wrote this report stopped early.
pub fn early_stop(path: &Path) -> Option<String> {
    Some(script_report(path)?.early_stop_of_script()?.to_owned())
}

fn script_report(path: &Path) -> Option<Json> {
    read_json(&file_of(path)).ok()
}
