//! Resolves the path argument of `corelog log` to a segment or to partition directories.

use std::fs;
use std::path::{Path, PathBuf};

use corelog_io::file_error::FileError;
use corelog_storage::directory::partition_dir::{FutureDirName, PartitionDirName};
use corelog_storage::directory::partition_files::PartitionFiles;
use corelog_storage::journal::guard::META_PROPERTIES;
use corelog_storage::journal::stored::JournalError;
use corelog_storage::segment::segment_name::{SegmentFileKind, SegmentFileName};

/// The files that a path on the command line refers to.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LogFiles {
    /// One partition directory, or all partition directories of a data directory, sorted by name.
    Partitions(Vec<PathBuf>),
    /// One file of a segment, and its partition directory.
    Segment { dir: PathBuf, name: SegmentFileName },
}

#[derive(Debug, thiserror::Error)]
pub(super) enum LogFilesError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error(
        "{} is not a .log, .index or .timeindex file, a partition directory or a data directory",
        .0.display()
    )]
    Unknown(PathBuf),
}

/// Splits each comma-separated argument into several paths, as in `log.dirs`. An argument that names an existing file is not split.
pub(super) fn split_lists(paths: Vec<PathBuf>) -> Vec<PathBuf> {
    let split = |path: PathBuf| {
        let list = path.to_str().filter(|_| !path.exists()).unwrap_or_default();
        let parts = list.split(',').filter(|part| !part.is_empty());
        let parts: Vec<_> = parts.map(PathBuf::from).collect();
        if parts.len() > 1 { parts } else { vec![path] }
    };
    paths.into_iter().flat_map(split).collect()
}

impl LogFiles {
    pub(super) fn at(path: &Path) -> Result<Self, LogFilesError> {
        let metadata = fs::metadata(path).map_err(FileError::of("look up", path))?;
        if metadata.is_dir() {
            return Self::in_dir(path);
        }
        let name = path.file_name().and_then(|name| name.to_str());
        match name.and_then(SegmentFileName::parse) {
            Some(name) if name.kind != SegmentFileKind::Producers => Ok(Self::Segment {
                dir: path.parent().unwrap_or(Path::new("")).to_owned(),
                name,
            }),
            _ => Err(LogFilesError::Unknown(path.to_owned())),
        }
    }

    fn in_dir(dir: &Path) -> Result<Self, LogFilesError> {
        if !PartitionFiles::list(dir)?.segments.is_empty() {
            return Ok(Self::Partitions(vec![dir.to_owned()]));
        }
        let mut partitions = Vec::new();
        for entry in fs::read_dir(dir).map_err(FileError::of("list", dir))? {
            let entry = entry.map_err(FileError::of("list", dir))?;
            let name = entry.file_name();
            if name.to_str().and_then(PartitionDirName::parse).is_some() && entry.path().is_dir() {
                partitions.push(entry.path());
            }
        }
        partitions.sort();
        // An empty result can be valid: a data directory may have no partitions yet, and a partition no segments.
        let name = dir.file_name().and_then(|name| name.to_str());
        let is_ours = name.and_then(PartitionDirName::parse).is_some()
            || name.and_then(FutureDirName::parse).is_some()
            || dir.join(META_PROPERTIES).is_file();
        if partitions.is_empty() && !is_ours {
            return Err(LogFilesError::Unknown(dir.to_owned()));
        }
        Ok(Self::Partitions(partitions))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::Offset;

    #[test]
    fn a_path_is_a_segment_a_partition_or_a_brokers_data() {
        let data = tempfile::tempdir().unwrap();
        let partitions = ["a-0", "b-x-11"].map(|name| data.path().join(name));
        for dir in &partitions {
            fs::create_dir(dir).unwrap();
        }
        fs::create_dir(data.path().join("metadata")).unwrap();
        let log = partitions[0].join("00000000000000000042.log");
        fs::write(&log, "").unwrap();
        fs::write(partitions[0].join("notes"), "").unwrap();

        let at = |path: &Path| LogFiles::at(path).unwrap();
        assert_eq!(at(data.path()), LogFiles::Partitions(partitions.to_vec()));
        assert_eq!(
            at(&partitions[0]),
            LogFiles::Partitions(vec![partitions[0].clone()])
        );
        assert_eq!(
            at(&log),
            LogFiles::Segment {
                dir: partitions[0].clone(),
                name: SegmentFileName::new(Offset(42), SegmentFileKind::Log),
            }
        );
        assert_eq!(
            at(&partitions[1]),
            LogFiles::Partitions(vec![]),
            "a partition that nothing was written to"
        );
        let empty = tempfile::tempdir().unwrap();
        fs::write(empty.path().join(META_PROPERTIES), "").unwrap();
        assert_eq!(at(empty.path()), LogFiles::Partitions(vec![]));
        for other in [data.path().join("metadata"), partitions[0].join("notes")] {
            assert!(
                matches!(LogFiles::at(&other), Err(LogFilesError::Unknown(path)) if path == other)
            );
        }
        assert!(matches!(
            LogFiles::at(&data.path().join("absent")),
            Err(LogFilesError::File(_))
        ));
    }
}
