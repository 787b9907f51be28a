//! Reads the results of the full-load runs (each broker at its share of 1 GB/s) from an earlier `reproduce` report, for `--full-load-from`.

use std::path::Path;

use corelog_report::model::AnyReport;
use corelog_report::model::reproduce::FullLoad;
use corelog_report::store::stored::StoredReport;
use corelog_report::write::{WriteError, write_text};

use super::super::error::ReproduceError;
use crate::input::text_file;

pub struct Earlier {
    full_load: FullLoad,
    /// The file name and the text of each run's report.
    run_reports: Vec<(String, String)>,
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
        let StoredReport { path: file, report } =
            StoredReport::read(path).map_err(|error| error.to_string())?;
        let AnyReport::Reproduce(stored) = report else {
            return Err("not a JSON report of reproduce".to_owned());
        };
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
