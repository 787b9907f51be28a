//! The disk usage metrics of the log directories.

use std::sync::{Arc, Mutex, PoisonError};

use super::single_writer::SingleWriterU64;

/// The last measured space of the fullest log directory's file system, and the status of each log directory. The values are only ever
/// overwritten, never incremented, so any shard may write them.
#[derive(Debug, Default)]
pub struct DirectoryMetrics {
    used_bytes: SingleWriterU64,
    free_bytes: SingleWriterU64,
    refused_from_bytes: SingleWriterU64,
    guard_level: SingleWriterU64,
    each: Mutex<Vec<LogDirStatus>>,
}

/// The most recently recorded status of one log directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogDirStatus {
    /// The directory's absolute path.
    pub path: String,
    /// Why the directory is offline, if it is.
    pub failure: Option<Arc<str>>,
    pub is_cordoned: bool,
    /// Whether the directory holds the metadata log.
    pub is_home: bool,
    /// The space of the directory's file system. All zero before the first measurement, and for a directory that was offline at startup.
    pub space: DirectorySpace,
    pub replica_count: usize,
    /// The replicas that are being moved into this directory.
    pub incoming_count: usize,
    /// The size of the deleted files that are still being removed.
    pub deleting_bytes: u64,
}

/// One measurement of a file system's space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectorySpace {
    pub used_bytes: u64,
    pub free_bytes: u64,
    /// The disk usage at which the broker starts to reject produce requests.
    pub refused_from_bytes: u64,
    /// Which appends the broker still accepts as the disk fills up. 0: all. 1: only those to internal topics. 2: none.
    pub guard_level: u64,
}

impl DirectoryMetrics {
    pub(super) fn record(&self, space: DirectorySpace) {
        self.used_bytes.set(space.used_bytes);
        self.free_bytes.set(space.free_bytes);
        self.refused_from_bytes.set(space.refused_from_bytes);
        self.guard_level.set(space.guard_level);
    }

    pub(super) fn record_each(&self, statuses: Vec<LogDirStatus>) {
        *self.each.lock().unwrap_or_else(PoisonError::into_inner) = statuses;
    }

    /// The status of each log directory, in the order of `log.dirs`. Empty until the shards run.
    pub fn each(&self) -> Vec<LogDirStatus> {
        let each = self.each.lock().unwrap_or_else(PoisonError::into_inner);
        each.clone()
    }

    /// The space of the fullest log directory's file system. All zero before the first measurement.
    pub fn space(&self) -> DirectorySpace {
        DirectorySpace {
            used_bytes: self.used_bytes.get(),
            free_bytes: self.free_bytes.get(),
            refused_from_bytes: self.refused_from_bytes.get(),
            guard_level: self.guard_level.get(),
        }
    }
}

impl DirectorySpace {
    /// The used fraction, from 0 to 1. It is 0 before the first measurement.
    pub fn used_ratio(self) -> f64 {
        match self.used_bytes.saturating_add(self.free_bytes) {
            0 => 0.0,
            total => self.used_bytes as f64 / total as f64,
        }
    }

    /// The seconds until produce requests are rejected, if usage grows by `bytes_per_second`. Infinite if usage does not grow.
    pub fn seconds_until_full(self, bytes_per_second: f64) -> f64 {
        let left_bytes = self.refused_from_bytes.saturating_sub(self.used_bytes);
        if self.guard_level > 0 {
            0.0
        } else if bytes_per_second > 0.0 {
            left_bytes as f64 / bytes_per_second
        } else {
            f64::INFINITY
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_until_full_ends_when_produce_is_rejected() {
        let mut space = DirectorySpace {
            used_bytes: 80,
            free_bytes: 20,
            refused_from_bytes: 95,
            guard_level: 0,
        };
        assert_eq!(space.used_ratio(), 0.8);
        assert_eq!(space.seconds_until_full(5.0), 3.0);
        assert_eq!(space.seconds_until_full(0.0), f64::INFINITY);
        assert_eq!(space.seconds_until_full(-5.0), f64::INFINITY);
        space.guard_level = 1;
        assert_eq!(space.seconds_until_full(5.0), 0.0);
    }
}
