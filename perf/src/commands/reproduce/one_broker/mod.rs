//! Renders the text and the page of `scripts/reproduce --one-broker` from the JSON that it stored.

mod hardware;
mod page;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use self::hardware::Hardware;
use super::sizings;
use crate::output::columns::Columns;
use crate::results::collection::one_broker::OneBroker;
use crate::results::report::{StoredError, StoredReport, WriteError, write_text};

/// The headings of the script's sentences, in the order of the text. The count follows the answer.
const OPENING: [&str; 2] = ["Question", "Answer"];
const RESULTS: [&str; 4] = ["Parts", "Probe", "Without replication", "Limit"];
const SET_UP: [&str; 2] = ["Real", "Not real"];

#[derive(Debug, thiserror::Error)]
pub enum OneBrokerError {
    #[error("{}: not a report of scripts/reproduce --one-broker", .0.display())]
    OtherReport(PathBuf),
    #[error(transparent)]
    Stored(#[from] StoredError),
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// The stored report, and what follows from it.
struct Rendering {
    stored: OneBroker,
    /// The steady phase's run of each topic. Empty if the runs are missing.
    steady_runs: Vec<(String, StoredReport)>,
    hardware: Hardware,
    /// The brokers for 1 GB/s, as a sentence. None if the report gives no plan, as after a failed
    /// audit.
    advice: Option<String>,
    /// What makes that count uncertain.
    warnings: Vec<String>,
}

/// Writes `report.txt` and `report.html` beside the report's JSON, and returns the text.
pub fn render(path: &Path) -> Result<String, OneBrokerError> {
    let rendering = Rendering::of(path)?;
    let (text, json) = (rendering.text(), &rendering.stored.path);
    write_text(&text, &json.with_extension("txt"))?;
    write_text(&page::of(&rendering), &json.with_extension("html"))?;
    Ok(text)
}

impl Rendering {
    fn of(path: &Path) -> Result<Self, OneBrokerError> {
        let stored = OneBroker::open(path)?;
        let stored = stored.ok_or_else(|| OneBrokerError::OtherReport(path.to_owned()))?;
        let mut steady_runs = Vec::new();
        for topic in stored.runs.steady.acked_mb_per_s.keys() {
            let run = stored.run("steady", topic)?;
            steady_runs.extend(run.map(|run| (topic.clone(), run)));
        }
        let led = steady_runs.iter().find(|(topic, _)| topic == "led");
        let (advice, warnings) = sizings::measured_advice(&stored.path).unzip();
        Ok(Self {
            hardware: Hardware::of(&stored.provenance, led.map(|(_, run)| run)),
            advice: advice.map(|advice| advice.sentence("With brokers like this one")),
            warnings: warnings.unwrap_or_default(),
            steady_runs,
            stored,
        })
    }

    fn sentence(&self, heading: &str) -> &str {
        self.stored.summary.get(heading).map_or("", String::as_str)
    }

    fn text(&self) -> String {
        let line = |heading: &&str| format!("{heading}: {}", self.sentence(heading));
        let mut lines = Vec::from_iter(OPENING.iter().map(line));
        lines.extend(
            self.advice
                .iter()
                .map(|advice| format!("Brokers: {advice}")),
        );
        let warnings = self.warnings.iter();
        lines.extend(warnings.map(|warning| format!("Warning: {warning}")));
        lines.extend(RESULTS.iter().chain(&SET_UP).map(line));
        let failures = self.stored.failures.iter();
        lines.extend(failures.map(|failure| format!("FAILED: {failure}")));
        lines.push(String::new());
        let hardware = self.hardware.rows.iter();
        lines.extend(hardware.map(|(name, value)| format!("{name}: {value}")));
        let fitted = |line: &String| Columns::OF_A_FILE.fit(line).trim_end().to_owned() + "\n";
        lines.iter().map(fitted).collect()
    }
}
