//! `corelog log verify`: checks logs and reports their problems.

use std::fmt::Write;
use std::path::Path;

use serde::Serialize;

use corelog_base::model::counted;
use corelog_storage::verify::{Problem, Verification, verify_partition, verify_segment};

use super::log_files::{LogFiles, LogFilesError};
use super::log_journal::LogJournal;

/// What `corelog log verify` found, over everything that it was pointed at.
#[derive(Debug, Default, Serialize)]
pub(super) struct VerifyReport {
    partitions: u64,
    segments: u64,
    batches: u64,
    /// Of those, the batches that are only in the journal.
    journal_batches: u64,
    records: u64,
    bytes: u64,
    problems: Vec<ReportedProblem>,
}

#[derive(Debug, Serialize)]
struct ReportedProblem {
    path: String,
    /// In bytes from the file's start.
    position: u64,
    /// `None` where the problem concerns no record.
    offset: Option<i64>,
    problem: String,
}

/// Verifies the partitions or the segment at `path`.
pub(super) fn verify(path: &Path, records: bool) -> Result<VerifyReport, LogFilesError> {
    let mut report = VerifyReport::default();
    let journal = match LogFiles::at(path)? {
        LogFiles::Partitions(dirs) => {
            let journal = LogJournal::around(path)?;
            for dir in journal.partitions(dirs)? {
                report.add(verify_partition(&dir, journal.overlay(&dir)?, records)?);
            }
            journal
        }
        LogFiles::Segment { dir, name } => {
            let journal = LogJournal::around(&dir)?;
            let overlay = journal.overlay(&dir)?;
            report.add(verify_segment(&dir, name.base_offset, overlay, records)?);
            journal
        }
    };
    let losses = journal.losses().map(|loss| ReportedProblem {
        path: loss.path.display().to_string(),
        position: 0,
        offset: None,
        problem: loss.damage.to_string(),
    });
    report.problems.extend(losses);
    Ok(report)
}

impl VerifyReport {
    pub(super) fn is_good(&self) -> bool {
        self.problems.is_empty()
    }

    /// The problems, a line each, and what was read.
    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        for ReportedProblem {
            path,
            position,
            offset,
            problem,
        } in &self.problems
        {
            let offset = offset.map_or(String::new(), |offset| format!(", offset {offset}"));
            writeln!(text, "{path}: position {position}{offset}: {problem}")
                .expect("writing to a String cannot fail");
        }
        let Self {
            partitions,
            segments,
            batches,
            journal_batches,
            records,
            bytes,
            problems,
        } = self;
        write!(
            text,
            "{} in {}, {}, {}, {}, {}",
            counted(problems.len(), "problem"),
            counted(partitions, "partition"),
            counted(segments, "segment"),
            counted(batches, "batch"),
            counted(records, "record"),
            counted(bytes, "byte")
        )
        .expect("writing to a String cannot fail");
        if *journal_batches > 0 {
            text += &format!(
                "; {} only in the journal",
                counted(journal_batches, "batch")
            );
        }
        text
    }

    fn add(&mut self, found: Verification) {
        self.partitions += 1;
        self.segments += found.segment_count;
        self.batches += found.batch_count;
        self.journal_batches += found.journal_batch_count;
        self.records += found.record_count;
        self.bytes += found.bytes;
        self.problems
            .extend(found.problems.iter().map(ReportedProblem::of));
    }
}

impl ReportedProblem {
    fn of(problem: &Problem) -> Self {
        Self {
            path: problem.path.display().to_string(),
            position: problem.position.0,
            offset: (problem.offset.0 >= 0).then_some(problem.offset.0),
            problem: problem.fault.to_string(),
        }
    }
}
