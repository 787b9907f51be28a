//! Reads the results of the full-load runs (each broker at its share of 1 GB/s) from an earlier `reproduce` report, for `--full-load-from`.

use std::path::Path;

use serde::Deserialize;

use super::super::error::ReproduceError;
use super::report::FullLoad;
use crate::input::text_file;
use crate::results::report::{WriteError, write_text};

pub struct Earlier {
    full_load: FullLoad,
    /// The file name and the text of each run's report.
    run_reports: Vec<(String, String)>,
}

#[derive(Deserialize)]
struct StoredReport {
    partial: Option<String>,
    full_load: Option<FullLoad>,
}

impl Earlier {
    /// Reads the earlier results. `path` is a report's directory or its `report.json`.
    pub fn read(path: &Path) -> Result<Self, ReproduceError> {
        Self::load(path).map_err(|reason| ReproduceError::FullLoadFrom {
            path: path.to_owned(),
            reason,
        })
    }

    fn load(path: &Path) -> Result<Self, String> {
        let file = if path.is_dir() {
            path.join("report.json")
        } else {
            path.to_owned()
        };
        let text = text_file::read(&file).map_err(|error| error.to_string())?;
        let stored: StoredReport = serde_json::from_str(&text)
            .map_err(|error| format!("not a JSON report of reproduce: {error}"))?;
        if let Some(reason) = stored.partial {
            return Err(format!("that run stopped early: {reason}"));
        }
        let full_load = stored
            .full_load
            .filter(|full_load| !full_load.runs.is_empty())
            .ok_or("the report has no full-load runs; make them with --full-load only")?;
        let mut run_reports = Vec::new();
        for run in &full_load.runs {
            let name = format!("{}.json", run.batches.label());
            let text = text_file::read(&file.with_file_name(&name));
            let text = text.map_err(|error| format!("{name}: {error}"))?;
            run_reports.push((name, text));
        }
        Ok(Self {
            full_load,
            run_reports,
        })
    }

    /// Copies the earlier runs' reports into the new report's directory, so that it is self-contained.
    pub fn copy_to(self, directory: &Path) -> Result<FullLoad, WriteError> {
        for (name, text) in &self.run_reports {
            write_text(text, &directory.join(name))?;
        }
        Ok(self.full_load)
    }
}
