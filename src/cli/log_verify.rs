//! `corelog log verify`: checks logs and reports their problems.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use serde::Serialize;

use corelog_base::model::counted;
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;
use corelog_shard::log_dirs::damaged_stamp;
use corelog_storage::directory::move_count;
use corelog_storage::directory::partition_dir::FutureDirName;
use corelog_storage::problem::Problem;
use corelog_storage::verify::{Verification, verify_partition, verify_segment};

use super::log_files::{LogFiles, LogFilesError};
use super::log_journal::LogJournal;

const DAMAGED: &str = "the file is damaged";

/// The totals and problems of one `corelog log verify` run.
#[derive(Debug, Default, Serialize)]
pub(super) struct VerifyReport {
    partitions: u64,
    segments: u64,
    batches: u64,
    /// How many of `batches` are only in the journal (the shards' write-ahead log), and not yet in a segment file.
    journal_batches: u64,
    records: u64,
    bytes: u64,
    /// The number of future replicas (`-future` directories of moves between log directories). They are incomplete, so they are not verified.
    skipped_future_replicas: usize,
    problems: Vec<ReportedProblem>,
}

#[derive(Debug, Serialize)]
struct ReportedProblem {
    path: String,
    /// The byte position of the problem in the file.
    position: u64,
    /// `None` where the problem concerns no record.
    offset: Option<i64>,
    problem: String,
}

/// Verifies the partitions or the segment at each path. If there are several paths, an unreadable path is listed in the report instead of
/// failing the command, so that a failed disk does not hide the state of the other disks.
pub(super) fn verify(paths: &[PathBuf], records: bool) -> Result<VerifyReport, LogFilesError> {
    let mut report = VerifyReport::default();
    for path in paths {
        match verify_into(&mut report, path, records) {
            Err(error) if paths.len() > 1 => report.add_file_problem(path, error.to_string()),
            verified => verified?,
        }
    }
    for (path, position) in bad_sectors::found() {
        report.problems.push(ReportedProblem {
            path: path.display().to_string(),
            position: position.0,
            offset: None,
            problem: "the disk cannot read this sector".to_owned(),
        });
    }
    Ok(report)
}

fn verify_into(report: &mut VerifyReport, path: &Path, records: bool) -> Result<(), LogFilesError> {
    let journal = match LogFiles::at(path)? {
        LogFiles::Partitions(dirs) => {
            let journal = LogJournal::around(path)?;
            for dir in journal.partitions(dirs)? {
                report.add(verify_partition(&dir, journal.overlay(&dir)?, records)?);
                let count = dir.join(move_count::FILE_NAME);
                if count.exists() && move_count::read(&dir)? == 0 {
                    report.add_file_problem(&count, DAMAGED.to_owned());
                }
            }
            if let Some(stamp) = damaged_stamp(path)? {
                report.add_file_problem(&stamp, DAMAGED.to_owned());
            }
            report.skipped_future_replicas += future_count(path)?;
            journal
        }
        LogFiles::Segment { dir, name } => {
            let journal = LogJournal::around(&dir)?;
            let overlay = journal.overlay(&dir)?;
            report.add(verify_segment(&dir, name.base_offset, overlay, records)?);
            journal
        }
    };
    for loss in journal.losses() {
        report.add_file_problem(&loss.path, loss.damage.to_string());
    }
    Ok(())
}

fn future_count(log_dir: &Path) -> Result<usize, FileError> {
    let entries = fs::read_dir(log_dir).map_err(FileError::of("list", log_dir))?;
    let names = entries.flatten().map(|entry| entry.file_name());
    let futures = names.filter_map(|name| FutureDirName::parse(name.to_str()?));
    Ok(futures.count())
}

impl VerifyReport {
    pub(super) fn is_good(&self) -> bool {
        self.problems.is_empty()
    }

    /// Formats one line per problem, and then the totals.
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
            skipped_future_replicas,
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
        if *skipped_future_replicas > 0 {
            let skipped = counted(skipped_future_replicas, "unfinished move");
            text += &format!("; skipped the -future directories of {skipped}");
        }
        text
    }

    fn add_file_problem(&mut self, path: &Path, problem: String) {
        self.problems.push(ReportedProblem {
            path: path.display().to_string(),
            position: 0,
            offset: None,
            problem,
        });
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
