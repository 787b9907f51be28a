//! Measures how full the log directory's file system is, and updates the disk guard, which refuses appends on a full disk. Any shard may do so.

use crate::context::WriterContext;
use crate::disk_guard::{DiskMarks, Room};
use crate::log_dir::LogDir;
use corelog_base::config::BrokerConfig;
use corelog_base::metrics::DirectorySpace;
use corelog_io::blocking;
use corelog_io::clock::Monotonic;
use corelog_io::disk::FileSystemSpace;

/// Measures the file system's usage and updates the disk guard. Returns `None` if the measurement failed.
pub async fn check_space(context: &WriterContext) -> Option<FileSystemSpace> {
    let directory = context.log_dir().path().to_owned();
    match blocking::run(move || FileSystemSpace::of(&directory)).await {
        Ok(space) => {
            let (log_dir, now) = (context.log_dir(), context.clock().monotonic());
            note_space(log_dir, space, &context.config(), now);
            if log_dir.is_only() {
                context.metrics().record_directory(log_dir.space());
            }
            Some(space)
        }
        Err(error) => {
            let directory = context.log_dir().path().display();
            tracing::warn!(%directory, %error, "cannot read the file system's usage");
            None
        }
    }
}

/// Updates the directory's disk guard with the measured `space`, and logs any change in which appends it accepts.
pub fn note_space(log_dir: &LogDir, space: FileSystemSpace, config: &BrokerConfig, now: Monotonic) {
    let marks = DiskMarks {
        high: config.disk_high_watermark,
        reserve: config.disk_reserve_watermark,
    };
    let (before, room) = log_dir.guard().on_measured(space, marks, now);
    log_dir.set_space(DirectorySpace {
        used_bytes: space.used_bytes,
        free_bytes: space.free_bytes,
        refused_from_bytes: (space.total_bytes() as f64 * marks.high) as u64,
        guard_level: room as u64,
    });
    if room == before {
        return;
    }
    let directory = log_dir.path().display();
    let used_percent = (space.used_ratio() * 1_000.0).round() / 10.0;
    match room {
        Room::Free => {
            tracing::info!(%directory, used_percent, "disk space is available again: accepting produce requests");
        }
        Room::Reserve => tracing::warn!(
            %directory,
            used_percent,
            "the disk is filling up: rejecting produce requests; reads, deletions and retention \
             continue"
        ),
        Room::Full => tracing::error!(
            %directory,
            used_percent,
            "the disk is nearly full: rejecting all writes, including offset commits; reads, \
             deletions and retention continue"
        ),
    }
}
