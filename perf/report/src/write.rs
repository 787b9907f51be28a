//! Writes a report to disk: JSON for programs, text and HTML for people, and raw histograms for checking the percentiles.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use hdrhistogram::serialization::V2Serializer;
use hdrhistogram::serialization::interval_log::{IntervalLogWriterBuilder, Tag};

use crate::document::View;
use crate::document::columns::Columns;
use crate::model::run::{RawHistogram, Report, Tool};
use crate::views::run::RunView;

const TEXT_FILE: &str = "report.txt";

/// HdrHistogram's log shows maxima in this unit: milliseconds.
const NS_PER_MS: f64 = 1e6;

#[derive(Debug, thiserror::Error)]
#[error("cannot write the report to {path}: {source}")]
pub struct WriteError {
    path: PathBuf,
    source: io::Error,
}

pub fn write_json(report: &impl serde::Serialize, path: &Path) -> Result<(), WriteError> {
    let write = || -> io::Result<()> {
        let mut file = BufWriter::new(File::create(path)?);
        serde_json::to_writer_pretty(&mut file, report)?;
        writeln!(file)?;
        file.flush()
    };
    write().map_err(|source| WriteError {
        path: path.to_owned(),
        source,
    })
}

pub fn write_text(text: &str, path: &Path) -> Result<(), WriteError> {
    fs::write(path, text).map_err(|source| WriteError {
        path: path.to_owned(),
        source,
    })
}

#[derive(Debug, thiserror::Error)]
pub enum OccupiedError {
    #[error("--out {}: the directory is not empty, and reports are never overwritten; choose a new directory", .0.display())]
    Occupied(PathBuf),
    #[error("--out {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// Checks that the directory is missing or empty, so that the report overwrites nothing.
pub fn check_free(directory: &Path) -> Result<(), OccupiedError> {
    match fs::read_dir(directory).map(|mut entries| entries.next().is_some()) {
        Ok(false) => Ok(()),
        Ok(true) => Err(OccupiedError::Occupied(directory.to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(OccupiedError::Io {
            path: directory.to_owned(),
            source,
        }),
    }
}

/// `results/<UTC date>-<name>` in the working directory, with a number suffix if that already exists.
pub fn default_directory(name: &str) -> PathBuf {
    let date = jiff::Timestamp::now().strftime("%Y-%m-%d");
    let first = format!("results/{date}-{name}");
    let numbered = (2..).map(|number| PathBuf::from(format!("{first}-{number}")));
    std::iter::once(PathBuf::from(&first))
        .chain(numbered)
        .find(|directory| !directory.exists())
        .expect("one of so many is free")
}

/// Writes `report.json`, `report.txt`, `report.html` and `latency.hlog`.
pub fn write_directory(
    report: &Report,
    histograms: &[RawHistogram],
    directory: &Path,
) -> Result<(), WriteError> {
    write_files(
        report,
        &RunView { report, histograms },
        &report.provenance.tool,
        directory,
    )?;
    let path = directory.join("latency.hlog");
    write_histograms(report, histograms, &path).map_err(|source| WriteError { path, source })
}

pub fn make_directory(directory: &Path) -> Result<(), WriteError> {
    fs::create_dir_all(directory).map_err(|source| WriteError {
        path: directory.to_owned(),
        source,
    })
}

/// Writes `report.json`, `report.txt` and `report.html` for any kind of report.
pub fn write_files(
    report: &impl serde::Serialize,
    view: &impl View,
    tool: &Tool,
    directory: &Path,
) -> Result<(), WriteError> {
    make_directory(directory)?;
    write_json(report, &directory.join("report.json"))?;
    write_text(&view.text(Columns::OF_A_FILE), &directory.join(TEXT_FILE))?;
    write_text(&view.html(tool.label()), &directory.join("report.html"))
}

fn write_histograms(report: &Report, histograms: &[RawHistogram], path: &Path) -> io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    let mut serializer = V2Serializer::new();
    let start = UNIX_EPOCH + Duration::from_millis(report.provenance.started_unix_ms);
    let mut log = IntervalLogWriterBuilder::new()
        .add_comment("latencies in nanoseconds, maxima in milliseconds")
        .with_start_time(start)
        .with_base_time(start)
        .with_max_value_divisor(NS_PER_MS)
        .begin_log_with(&mut file, &mut serializer)?;
    for RawHistogram {
        tag,
        seconds,
        histogram,
    } in histograms
    {
        let length = Duration::from_secs_f64(*seconds);
        log.write_histogram(histogram.inner(), Duration::ZERO, length, Tag::new(tag))
            .map_err(|error| io::Error::other(format!("{error:?}")))?;
    }
    file.flush()
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_report_is_written_only_to_a_new_or_empty_directory() {
        let folder = tempfile::tempdir().expect("a directory");
        assert!(check_free(folder.path()).is_ok());
        assert!(check_free(&folder.path().join("new")).is_ok());
        let file = folder.path().join("report.json");
        fs::write(&file, "old").expect("it is written");
        let refused = check_free(folder.path()).expect_err("occupied");
        assert!(
            refused.to_string().contains("never overwritten"),
            "{refused}"
        );
        assert!(check_free(&file).is_err());
    }
}
