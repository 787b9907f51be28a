//! Shows the progress of log recovery: a bar on an interactive terminal, and log lines otherwise. A summary line follows at the end.

use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use indicatif::{DecimalBytes, HumanDuration};

use super::logging;
use corelog_broker::Progress;
use corelog_storage::recovery::recover::Recovered;

/// Progress is shown only once recovery has taken this long, so that a start after a clean shutdown is quiet.
const SHOWN_AFTER: Duration = Duration::from_millis(500);

const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
const BAR_COLUMNS: usize = 16;

/// Moves the terminal's cursor to the start of the line and erases the line.
const ERASE_LINE: &str = "\r\x1b[2K";

/// The most truncated logs that the summary names.
const TRUNCATIONS_SHOWN_MAX: usize = 3;

#[derive(Default)]
pub(super) struct RecoveryBar {
    drawn_at: Mutex<Option<Instant>>,
    started: OnceLock<Instant>,
    found: Found,
}

/// The recovery totals over all partitions. Each partition's own result is logged at debug level.
#[derive(Default)]
struct Found {
    scanned_bytes: AtomicU64,
    /// The number of logs truncated because a kill or power failure left an incomplete tail, and the bytes dropped from them.
    truncated_logs: AtomicU64,
    truncated_bytes: AtomicU64,
    /// The file and position of the first truncations, up to `TRUNCATIONS_SHOWN_MAX`.
    truncations_shown: Mutex<Vec<String>>,
    /// The number of segments whose indexes were rebuilt.
    rebuilt_indexes: AtomicU64,
    /// The number of logs that were scanned in full because they had no trustworthy checkpoint.
    whole_logs: AtomicU64,
}

impl Found {
    fn add(&self, recovered: &Recovered) {
        let add = |to: &AtomicU64, count: u64| to.fetch_add(count, Ordering::Relaxed);
        add(&self.scanned_bytes, recovered.bytes_scanned);
        add(
            &self.truncated_logs,
            u64::from(!recovered.truncations.is_empty()),
        );
        let dropped_bytes = recovered.truncations.iter().map(|cut| cut.dropped_bytes);
        add(&self.truncated_bytes, dropped_bytes.sum());
        if let Some(cut) = recovered.truncations.first() {
            let mut shown = self
                .truncations_shown
                .lock()
                .expect("no thread panics while holding the lock");
            if shown.len() < TRUNCATIONS_SHOWN_MAX {
                shown.push(format!("{} at {}", cut.path.display(), cut.position));
            }
        }
        add(&self.rebuilt_indexes, recovered.indexes_rebuilt as u64);
        add(&self.whole_logs, u64::from(recovered.distrust.is_some()));
    }

    fn log_summary(&self, partition_count: usize, took: Duration) {
        let of = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let elapsed_ms = took.as_millis() as u64;
        let scanned_bytes = of(&self.scanned_bytes);
        let damage = of(&self.truncated_logs) + of(&self.rebuilt_indexes) + of(&self.whole_logs);
        if damage == 0 {
            tracing::info!(
                partitions = partition_count,
                scanned_bytes,
                elapsed_ms,
                "opened partitions"
            );
        } else {
            let cuts = self
                .truncations_shown
                .lock()
                .expect("no thread panics while holding the lock");
            tracing::warn!(
                partitions = partition_count,
                scanned_bytes,
                elapsed_ms,
                cut_logs = of(&self.truncated_logs),
                cut_bytes = of(&self.truncated_bytes),
                cuts = %cuts.join(", "),
                rebuilt_indexes = of(&self.rebuilt_indexes),
                logs_read_whole = of(&self.whole_logs),
                "opened partitions after an unclean shutdown (RUST_LOG=corelog::storage=debug \
                 lists each one)"
            );
        }
    }
}

impl Progress for RecoveryBar {
    fn partition_done(&self, done_count: usize, all_count: usize, recovered: Option<&Recovered>) {
        if let Some(recovered) = recovered {
            self.found.add(recovered);
        }
        let started = *self.started.get_or_init(Instant::now);
        if started.elapsed() < SHOWN_AFTER {
            return;
        }
        let mut drawn_at = self
            .drawn_at
            .lock()
            .expect("no thread panics while holding the lock");
        if drawn_at.is_some_and(|at| at.elapsed() < REDRAW_INTERVAL) || !io::stderr().is_terminal()
        {
            return;
        }
        *drawn_at = Some(Instant::now());
        let scanned_bytes = self.found.scanned_bytes.load(Ordering::Relaxed);
        let bar = bar(done_count, all_count, scanned_bytes, started.elapsed());
        // Print through the queue of log lines, not directly to stderr: a paused terminal must not stall recovery.
        logging::print(format!("{ERASE_LINE}{bar}").as_bytes());
    }

    fn all_done(&self, open_count: usize) {
        let drawn_at = *self
            .drawn_at
            .lock()
            .expect("no thread panics while holding the lock");
        if drawn_at.is_some() {
            logging::print(ERASE_LINE.as_bytes());
        }
        if let Some(started) = self.started.get() {
            self.found.log_summary(open_count, started.elapsed());
        }
    }
}

fn bar(done_count: usize, all_count: usize, scanned_bytes: u64, elapsed: Duration) -> String {
    let filled = "#".repeat(BAR_COLUMNS * done_count / all_count.max(1));
    let left_count = all_count.saturating_sub(done_count);
    let left = elapsed.mul_f64(left_count as f64 / done_count.max(1) as f64);
    format!(
        "recovering {filled:-<BAR_COLUMNS$} {done_count}/{all_count} partitions, {} read, {:#} left",
        DecimalBytes(scanned_bytes),
        HumanDuration(left)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_shows_progress_and_estimates_the_time_left() {
        assert_eq!(
            bar(25, 100, 2_000_000, Duration::from_secs(10)),
            "recovering ####------------ 25/100 partitions, 2.00 MB read, 30s left"
        );
    }
}
