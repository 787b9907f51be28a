use std::io;
use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

#[cfg(feature = "simulation")]
use crate::simulation;
use corelog_base::model::TimestampMs;

/// A file's metadata, as in `std::fs::Metadata`.
#[derive(Clone, Debug)]
pub struct Metadata(Source);

#[derive(Clone, Debug)]
enum Source {
    Real(std::fs::Metadata),
    #[cfg(feature = "simulation")]
    Simulated(simulation::Stat),
}

impl Metadata {
    pub(super) fn real(metadata: std::fs::Metadata) -> Self {
        Self(Source::Real(metadata))
    }

    #[cfg(feature = "simulation")]
    pub(super) fn simulated(stat: simulation::Stat) -> Self {
        Self(Source::Simulated(stat))
    }

    pub fn size_bytes(&self) -> u64 {
        match &self.0 {
            Source::Real(metadata) => metadata.len(),
            #[cfg(feature = "simulation")]
            Source::Simulated(stat) => stat.size_bytes,
        }
    }

    pub fn is_dir(&self) -> bool {
        match &self.0 {
            Source::Real(metadata) => metadata.is_dir(),
            #[cfg(feature = "simulation")]
            Source::Simulated(stat) => stat.is_directory,
        }
    }

    pub fn is_file(&self) -> bool {
        match &self.0 {
            Source::Real(metadata) => metadata.is_file(),
            #[cfg(feature = "simulation")]
            Source::Simulated(stat) => !stat.is_directory,
        }
    }

    /// The device number of the file system that holds the file.
    pub fn device(&self) -> u64 {
        match &self.0 {
            Source::Real(metadata) => metadata.dev(),
            #[cfg(feature = "simulation")]
            Source::Simulated(stat) => stat.device,
        }
    }

    /// A value that identifies this file, from its inode number and creation time. It stays the same across a rename, a reboot or a block-level
    /// disk snapshot, but differs in a copy of the file.
    pub fn creation_stamp(&self) -> u64 {
        match &self.0 {
            Source::Real(metadata) => {
                let created = metadata
                    .created()
                    .unwrap_or(UNIX_EPOCH)
                    .duration_since(UNIX_EPOCH);
                metadata.ino() ^ created.unwrap_or_default().as_nanos() as u64
            }
            #[cfg(feature = "simulation")]
            Source::Simulated(_) => 0,
        }
    }

    /// The number of hard links to the file.
    pub fn link_count(&self) -> u64 {
        match &self.0 {
            Source::Real(metadata) => metadata.nlink(),
            #[cfg(feature = "simulation")]
            Source::Simulated(stat) => stat.link_count,
        }
    }

    /// The wall clock time of the last change to the content. A time before 1970 is clamped to 1970.
    pub fn modified(&self) -> io::Result<TimestampMs> {
        let metadata = match &self.0 {
            Source::Real(metadata) => metadata,
            #[cfg(feature = "simulation")]
            Source::Simulated(stat) => return Ok(TimestampMs(stat.modified_ms)),
        };
        let since_epoch = metadata.modified()?.duration_since(UNIX_EPOCH);
        let since_epoch = since_epoch.unwrap_or_default();
        Ok(TimestampMs(
            i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX),
        ))
    }
}
