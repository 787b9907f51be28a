//! Reads the CPU time, memory and file descriptors of this process.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::{Mutex, OnceLock, PoisonError};

use corelog_io::descriptors::{self, OpenDescriptors};
use procfs::FromRead;
use procfs::process::Stat;

/// The `/proc` handles. They stay open, because these metrics matter most when the process has run out of file descriptors.
static SOURCES: OnceLock<Mutex<Sources>> = OnceLock::new();

#[derive(Debug, Default)]
struct Sources {
    descriptors: Option<OpenDescriptors>,
    stat: Option<File>,
}

/// An upper bound on the length of `/proc/PID/stat`.
const STAT_BYTES_MAX: usize = 4096;

/// The process metrics from the kernel, under the standard names of the Prometheus client libraries.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct ProcessMetrics {
    pub(super) cpu_seconds: f64,
    pub(super) resident_memory_bytes: u64,
    pub(super) open_fds: u64,
    /// The limit on open file descriptors.
    pub(super) max_fds: u64,
}

impl ProcessMetrics {
    /// A value that cannot be read from `/proc` is 0, so that the scrape still returns the other metrics.
    pub(super) fn read() -> Self {
        let sources = SOURCES.get_or_init(|| Mutex::new(Sources::open()));
        let sources = sources.lock().unwrap_or_else(PoisonError::into_inner);
        let open_fds = sources.descriptors.as_ref().map(OpenDescriptors::count);
        let stat = sources.stat.as_ref().and_then(read_stat);
        Self {
            cpu_seconds: stat.as_ref().map_or_default(cpu_seconds),
            resident_memory_bytes: stat.map_or_default(|stat| stat.rss * procfs::page_size()),
            open_fds: open_fds.and_then(Result::ok).unwrap_or_default(),
            max_fds: descriptors::limit_in_force(),
        }
    }
}

impl Sources {
    fn open() -> Self {
        Self {
            descriptors: OpenDescriptors::new().ok(),
            stat: File::open("/proc/self/stat").ok(),
        }
    }
}

/// Reads the current `/proc/PID/stat` line from the open file. The kernel regenerates the line for each read at offset 0.
fn read_stat(file: &File) -> Option<Stat> {
    let mut line = [0; STAT_BYTES_MAX];
    let length = file.read_at(&mut line, 0).ok()?;
    Stat::from_read(&line[..length]).ok()
}

pub(super) fn cpu_seconds(stat: &Stat) -> f64 {
    (stat.utime + stat.stime) as f64 / procfs::ticks_per_second() as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_has_memory_and_open_files() {
        let metrics = ProcessMetrics::read();
        assert!(metrics.max_fds > metrics.open_fds, "{metrics:?}");
        assert!(ProcessMetrics::read().cpu_seconds >= metrics.cpu_seconds);
        assert!(
            metrics.resident_memory_bytes > 0 && metrics.open_fds > 0,
            "{metrics:?}"
        );
    }
}
