//! Turns a preallocated temporary file into the next segment of a log:
//!
//! ```text
//! next-segment.tmp                       opened and preallocated; a failure here leaves no segment
//!   -> renamed to <log end offset>.log   the commit point
//!     -> the log continues in it         changes memory only, and cannot fail
//! ```
//!
//! Recovery deletes `next-segment.tmp`. Recovery treats the renamed file as an empty segment at the end of the log. If a power failure
//! undid the rename, the log ends in the previous segment. That is safe, because no record of the new segment counts as synced until the
//! directory has been synced.

use std::path::{Path, PathBuf};

use crate::segment::segment_name::{SegmentFileKind, SegmentFileName, spare_file};
use corelog_base::model::Offset;
use corelog_io::atomic_file;
use corelog_io::fault_point;
use corelog_io::file_error::FileError;
use corelog_io::fs;

/// The temporary path and the final path of a log's next segment.
#[derive(Clone, Debug)]
pub struct NextSegment {
    spare: PathBuf,
    segment: PathBuf,
}

impl NextSegment {
    /// The segment that will start at `log_end`. No existing segment may have that base offset.
    pub fn new(dir: &Path, log_end: Offset) -> Self {
        let name = SegmentFileName::new(log_end, SegmentFileKind::Log);
        Self {
            spare: dir.join(spare_file()),
            segment: dir.join(name.to_string()),
        }
    }

    /// The path of the temporary file in which the space is preallocated.
    pub fn spare_path(&self) -> &Path {
        &self.spare
    }

    pub fn segment_path(&self) -> &Path {
        &self.segment
    }

    /// Renames the temporary file to the segment's name. After an error, tries to remove both names, because it is unknown which name a
    /// failed rename has left.
    pub fn put_in_place(&self) -> Result<(), FileError> {
        let renamed = fault_point::growth(|| fs::rename(&self.spare, &self.segment));
        renamed.map_err(|error| {
            self.give_up();
            FileError::of("rename", &self.spare)(error)
        })
    }

    /// Removes the file under both names. If an empty segment remains anyway, the next recovery detects it.
    pub fn give_up(&self) {
        for path in [&self.spare, &self.segment] {
            if let Err(error) = atomic_file::remove(path) {
                tracing::debug!(%error, "cannot remove an unused preallocated segment; it remains until the next start");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use corelog_io::fault_point::planned::{self, Fault};
    use std::io::ErrorKind;

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let name = |entry: std::io::Result<fs::DirEntry>| entry.unwrap().file_name();
        entries.map(|it| name(it).into_string().unwrap()).collect()
    }

    #[test]
    fn a_roll_that_fails_leaves_no_segment() {
        let faults = [
            Fault::Fails(ErrorKind::StorageFull),
            Fault::FailsAfter(ErrorKind::Other),
        ];
        for fault in faults {
            let changes = planned::for_each_change(|at| {
                let dir = tempfile::tempdir().unwrap();
                let next = NextSegment::new(dir.path(), Offset(7));
                fs::write(next.spare_path(), [0; 100]).unwrap();
                let (placed, has_met) = planned::with(at, fault, || next.put_in_place());
                if has_met {
                    placed.unwrap_err();
                    assert_eq!(names(dir.path()), Vec::<String>::new());
                } else {
                    assert_eq!(names(dir.path()), ["00000000000000000007.log"]);
                }
                has_met
            });
            assert_eq!(changes, 1, "the rename is all that a roll changes");
        }
    }

    #[test]
    fn a_crash_during_a_roll_leaves_a_file_that_is_not_a_segment() {
        let dir = tempfile::tempdir().unwrap();
        let next = NextSegment::new(dir.path(), Offset(7));
        fs::write(next.spare_path(), [0; 100]).unwrap();
        let (placed, _) = planned::with(0, Fault::Dies, || next.put_in_place());
        placed.unwrap_err();
        assert_eq!(names(dir.path()), [spare_file()]);
    }
}
