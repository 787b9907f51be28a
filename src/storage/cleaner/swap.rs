//! Replaces a group of segments with the cleaned segment that was built from them.
//!
//! ```text
//! cleaned, not yet in place     going into place                    in place
//! 0.log                         0.log                               0.log  (the cleaned one)
//! 7.log                         7.log, or removed already
//! 0.log.cleaned         --->    0.log.swap                  --->
//! 0.index.cleaned               0.index.cleaned, or 0.index         0.index
//! ```
//!
//! The rename to `.swap` is the commit point. After a crash before that rename, recovery deletes the cleaned files. After a crash that
//! follows it, recovery completes the remaining steps, which are idempotent. So whenever the process dies, the log is either the old
//! version or the cleaned version.

use std::io;
use std::path::{Path, PathBuf};

use tracing::{error, info};

use crate::directory::partition_files::PartitionFiles;
use crate::recovery::scan::{ScanStart, ScanStop, scan_cleaned_file};
use crate::segment::segment_name::{CLEANED_SUFFIX, SWAP_SUFFIX, SegmentFileKind, SegmentFileName};
use corelog_base::model::{LeaderEpoch, Offset};
use corelog_io::atomic_file;
use corelog_io::dir;
use corelog_io::fault_point;
use corelog_io::file_error::FileError;
use corelog_io::fs;

const KINDS: [SegmentFileKind; 3] = [
    SegmentFileKind::Log,
    SegmentFileKind::OffsetIndex,
    SegmentFileKind::TimeIndex,
];

/// One change to the partition's directory. Every step except `Decide` is idempotent, so recovery may repeat it after a crash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Syncs the directory, so that the earlier steps survive a power loss.
    SyncDir(PathBuf),
    /// The rename that commits the swap. The source file must exist.
    Decide { from: PathBuf, to: PathBuf },
    /// Renames the file if it exists, replacing any file with the target name.
    Rename { from: PathBuf, to: PathBuf },
    /// Renames an index file if it exists. If the disk has no room for the name, removes both files: missing indexes are rebuilt.
    PlaceIndex { from: PathBuf, to: PathBuf },
    /// Removes the file if it exists.
    Remove(PathBuf),
}

impl Step {
    pub fn take(&self) -> Result<(), FileError> {
        match self {
            Self::SyncDir(dir) => dir::sync_dir(dir),
            Self::Remove(path) => atomic_file::remove(path),
            Self::Decide { from, to } => {
                fault_point::growth(|| fs::rename(from, to)).map_err(FileError::of("rename", from))
            }
            Self::Rename { from, to } => {
                if_there(fault_point::change(|| fs::rename(from, to)), from)
            }
            Self::PlaceIndex { from, to } => {
                match if_there(fault_point::growth(|| fs::rename(from, to)), from) {
                    Err(error) if error.is_disk_full() => {
                        // The disk is full, so remove both indexes, the old one first. After a crash in between, recovery repeats this step.
                        atomic_file::remove(to)?;
                        atomic_file::remove(from)
                    }
                    placed => placed,
                }
            }
        }
    }
}

fn if_there(renamed: io::Result<()>, from: &Path) -> Result<(), FileError> {
    match renamed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(FileError::of("rename", from)(error))
        }
        _ => Ok(()),
    }
}

/// A cleaned segment, whose three files are written and synced, and the segments that it replaces.
#[derive(Clone, Debug)]
pub struct Swap {
    dir: PathBuf,
    base_offset: Offset,
    /// The replaced segments after the first. The first replaced segment has the same name as the cleaned segment.
    others: Vec<Offset>,
}

impl Swap {
    /// `replaced` holds the base offsets of consecutive segments, in order. The cleaned segment has the first of these base offsets.
    pub fn new(dir: &Path, replaced: &[Offset]) -> Self {
        let (&base_offset, others) = replaced
            .split_first()
            .expect("a swap replaces at least one segment");
        Self {
            dir: dir.to_owned(),
            base_offset,
            others: others.to_owned(),
        }
    }

    /// The number of steps that commit the swap. These steps do not touch the files that are replaced.
    pub const DECIDING_STEPS: usize = 3;

    /// Whether the swap has not reached its commit point after `taken` steps. If so, the cleaned files can be discarded when the disk is full.
    pub fn is_undecided(taken: usize) -> bool {
        taken < Self::DECIDING_STEPS - 1
    }

    /// All steps of the swap, in order.
    pub fn steps(&self) -> Vec<Step> {
        let decision = Step::Decide {
            from: self.path(SegmentFileKind::Log, CLEANED_SUFFIX),
            to: self.path(SegmentFileKind::Log, SWAP_SUFFIX),
        };
        let sync = Step::SyncDir(self.dir.clone());
        let mut steps = vec![sync.clone(), decision, sync];
        steps.extend(self.steps_after_commit());
        steps
    }

    fn steps_after_commit(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for &other in &self.others {
            let files = KINDS.map(|kind| SegmentFileName::new(other, kind).to_string());
            steps.extend(files.map(|name| Step::Remove(self.dir.join(name))));
        }
        for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
            steps.push(Step::PlaceIndex {
                from: self.path(kind, CLEANED_SUFFIX),
                to: self.path(kind, ""),
            });
        }
        // Rename the log file last, after a directory sync: as long as the `.swap` file exists, recovery repeats all of these steps.
        steps.push(Step::SyncDir(self.dir.clone()));
        steps.push(Step::Rename {
            from: self.path(SegmentFileKind::Log, SWAP_SUFFIX),
            to: self.path(SegmentFileKind::Log, ""),
        });
        steps.push(Step::SyncDir(self.dir.clone()));
        steps
    }

    /// Runs all steps. Does blocking I/O. After an error it is unknown how far the swap got, until recovery finds out.
    pub fn run(&self) -> Result<(), FileError> {
        self.run_on(&mut 0, self.steps().len())
    }

    /// Runs the steps from index `taken` up to `until`, and increments `taken` after each. Does blocking I/O. A step that failed for lack of a
    /// file descriptor has changed nothing, and may be retried.
    pub fn run_on(&self, taken: &mut usize, until: usize) -> Result<(), FileError> {
        for step in self.steps()[..until].iter().skip(*taken) {
            step.take()?;
            *taken += 1;
        }
        Ok(())
    }

    fn path(&self, kind: SegmentFileKind, suffix: &str) -> PathBuf {
        cleaned_path(&self.dir, self.base_offset, kind, suffix)
    }
}

/// Removes the files of a cleaned segment that will not be swapped in. Does blocking I/O.
pub fn remove_cleaned(dir: &Path, base_offset: Offset) -> Result<(), FileError> {
    KINDS.iter().try_for_each(|&kind| {
        atomic_file::remove(&cleaned_path(dir, base_offset, kind, CLEANED_SUFFIX))
    })
}

/// Where a cleaned segment's records are written.
pub fn cleaned_log_path(dir: &Path, base_offset: Offset) -> PathBuf {
    cleaned_path(dir, base_offset, SegmentFileKind::Log, CLEANED_SUFFIX)
}

fn cleaned_path(dir: &Path, base_offset: Offset, kind: SegmentFileKind, suffix: &str) -> PathBuf {
    let name = SegmentFileName::new(base_offset, kind);
    dir.join(format!("{name}{suffix}"))
}

/// Completes, during recovery, any swap that a crash interrupted after its commit point.
pub fn finish_interrupted(dir: &Path) -> Result<(), FileError> {
    for entry in fs::read_dir(dir).map_err(FileError::of("list", dir))? {
        let entry = entry.map_err(FileError::of("list", dir))?;
        let name = entry.file_name();
        let segment = name
            .to_str()
            .and_then(|name| name.strip_suffix(SWAP_SUFFIX))
            .and_then(SegmentFileName::parse)
            .filter(|name| name.kind == SegmentFileKind::Log);
        if let Some(segment) = segment {
            finish(dir, segment.base_offset, &entry.path())?;
        }
    }
    Ok(())
}

fn finish(dir: &Path, base_offset: Offset, path: &Path) -> Result<(), FileError> {
    // Compaction keeps the last batch of each group of segments, so the cleaned segment's end offset shows which segments it replaces.
    let start = ScanStart::of_segment(base_offset, LeaderEpoch::UNKNOWN);
    let end = scan_cleaned_file(path, start, None, |_, _| {})?;
    if end.stop != ScanStop::EndOfFile {
        error!(path = %path.display(), position = %end.position, stop = ?end.stop, "a compacted segment is damaged");
    }
    let files = PartitionFiles::list_names(dir)?;
    let mut replaced = vec![base_offset];
    let others = files.segments.range(base_offset.plus(1)..);
    replaced.extend(
        others
            .map(|(&other, _)| other)
            .take_while(|&other| other < end.next_offset),
    );
    info!(path = %path.display(), replaced = replaced.len(), "moving a compacted segment into place");
    let swap = Swap::new(dir, &replaced);
    swap.steps_after_commit().iter().try_for_each(Step::take)
}
