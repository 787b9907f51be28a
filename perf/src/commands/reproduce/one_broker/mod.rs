//! Renders the text and the page of `scripts/reproduce --one-broker` from the JSON that it stored.

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use corelog_report::document::View;
use corelog_report::document::columns::Columns;
use corelog_report::model::scripts::OneBroker;
use corelog_report::store::stored::StoredError;
use corelog_report::views::one_broker::OneBrokerView;
use corelog_report::write::{WriteError, write_text};

use super::sizings;
use crate::results::provenance::this_tool;

#[derive(Debug, thiserror::Error)]
pub enum OneBrokerError {
    #[error("{}: not a report of scripts/reproduce --one-broker", .0.display())]
    OtherReport(PathBuf),
    #[error(transparent)]
    Stored(#[from] StoredError),
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// Writes `report.txt` and `report.html` beside the report's JSON, and returns the text.
pub fn render(path: &Path) -> Result<String, OneBrokerError> {
    let view = view(path)?;
    let (text, json) = (view.text(Columns::OF_A_FILE), &view.stored.path);
    write_text(&text, &json.with_extension("txt"))?;
    write_text(
        &view.html(this_tool().label()),
        &json.with_extension("html"),
    )?;
    Ok(text)
}

fn view(path: &Path) -> Result<OneBrokerView, OneBrokerError> {
    let stored = OneBroker::open(path)?;
    let stored = stored.ok_or_else(|| OneBrokerError::OtherReport(path.to_owned()))?;
    let mut steady_runs = Vec::new();
    for topic in stored.runs.steady.acked_mb_per_s.keys() {
        if let Some(run) = stored.run("steady", topic)? {
            steady_runs.push((topic.clone(), run.into_run()?));
        }
    }
    let (advice, warnings) = sizings::measured_advice(&stored.path).unzip();
    Ok(OneBrokerView {
        stored,
        steady_runs,
        advice,
        warnings: warnings.unwrap_or_default(),
    })
}
