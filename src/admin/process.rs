//! Reads the CPU time, memory and file descriptors of this process.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::{Mutex, OnceLock, PoisonError};

use corelog_io::descriptors::{self, OpenDescriptors};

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
        let stat = sources.stat.as_ref().map(read_stat);
        let stat = stat.and_then(Result::ok).unwrap_or_default();
        let ticks_per_second = rustix::param::clock_ticks_per_second();
        Self {
            open_fds: open_fds.and_then(Result::ok).unwrap_or_default(),
            max_fds: descriptors::limit_in_force(),
            ..parse_stat(&stat, ticks_per_second, rustix::param::page_size() as u64)
                .unwrap_or_default()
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
fn read_stat(file: &File) -> io::Result<String> {
    let mut line = [0; STAT_BYTES_MAX];
    let length = file.read_at(&mut line, 0)?;
    Ok(String::from_utf8_lossy(&line[..length]).into_owned())
}

/// Parses `/proc/PID/stat` (proc(5)). Fields are counted from the parenthesis that closes the command name, because the name may itself
/// contain spaces and parentheses.
pub(super) fn parse_stat(
    stat: &str,
    ticks_per_second: u64,
    page_bytes: u64,
) -> Option<ProcessMetrics> {
    const UTIME: usize = 14;
    const STIME: usize = 15;
    const RSS_PAGES: usize = 24;
    const FIRST_BEHIND_COMMAND: usize = 3;
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let field = |number: usize| {
        fields
            .get(number - FIRST_BEHIND_COMMAND)?
            .parse::<u64>()
            .ok()
    };
    Some(ProcessMetrics {
        cpu_seconds: (field(UTIME)? + field(STIME)?) as f64 / ticks_per_second as f64,
        resident_memory_bytes: field(RSS_PAGES)? * page_bytes,
        open_fds: 0,
        max_fds: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_with_spaces_and_parentheses_does_not_shift_the_fields() {
        let stat = "42 (a) b (c) S 1 2 3 4 5 6 7 8 9 10 150 50 13 14 15 16 17 18 19 20 300 22";
        let metrics = parse_stat(stat, 100, 4096).unwrap();
        assert_eq!(metrics.cpu_seconds, 2.0);
        assert_eq!(metrics.resident_memory_bytes, 300 * 4096);
        assert_eq!(parse_stat("42 (x) S 1", 100, 4096), None);
        assert_eq!(parse_stat("", 100, 4096), None);
    }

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
