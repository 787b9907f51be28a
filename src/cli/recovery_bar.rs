//! Shows the progress of log recovery: a bar on an interactive terminal, and log lines otherwise. A summary line follows at the end.

use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use indicatif::{DecimalBytes, HumanDuration};

use super::logging;
use corelog_broker::Progress;
use corelog_storage::recovery::recover::Recovered;

/// Shown only once recovery has taken this long: a start after a clean stop should be quiet.
const SHOWN_AFTER: Duration = Duration::from_millis(500);

const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
const BAR_COLUMNS: usize = 16;

/// Moves the terminal's cursor to the start of the line and erases the line.
const ERASE_LINE: &str = "\r\x1b[2K";

/// Cut logs that the summary names.
const CUTS_SHOWN_MAX: usize = 3;

#[derive(Default)]
pub(super) struct RecoveryBar {
    drawn_at: Mutex<Option<Instant>>,
    started: OnceLock<Instant>,
    found: Found,
}

/// What was found over all partitions; each of them is told at the level debug.
#[derive(Default)]
struct Found {
    scanned_bytes: AtomicU64,
    /// Logs whose end was not whole, as a kill or a power cut leaves it, and the bytes there.
    cut_logs: AtomicU64,
    cut_bytes: AtomicU64,
    /// The first of these, up to `CUTS_SHOWN_MAX`.
    cuts_shown: Mutex<Vec<String>>,
    /// Segments whose indexes were made anew.
    rebuilt_indexes: AtomicU64,
    /// Logs without a checkpoint that could be believed.
    whole_logs: AtomicU64,
}

impl Found {
    fn add(&self, recovered: &Recovered) {
        let add = |to: &AtomicU64, count: u64| to.fetch_add(count, Ordering::Relaxed);
        add(&self.scanned_bytes, recovered.bytes_scanned);
        add(&self.cut_logs, u64::from(!recovered.cuts.is_empty()));
        let cut_bytes = recovered.cuts.iter().map(|cut| cut.dropped_bytes);
        add(&self.cut_bytes, cut_bytes.sum());
        if let Some(cut) = recovered.cuts.first() {
            let mut shown = self
                .cuts_shown
                .lock()
                .expect("no thread panics while holding the lock");
            if shown.len() < CUTS_SHOWN_MAX {
                shown.push(format!("{} at {}", cut.path.display(), cut.position));
            }
        }
        add(&self.rebuilt_indexes, recovered.indexes_rebuilt as u64);
        add(&self.whole_logs, u64::from(recovered.distrust.is_some()));
    }

    fn tell(&self, partition_count: usize, took: Duration) {
        let of = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let elapsed_ms = took.as_millis() as u64;
        let scanned_bytes = of(&self.scanned_bytes);
        let damage = of(&self.cut_logs) + of(&self.rebuilt_indexes) + of(&self.whole_logs);
        if damage == 0 {
            tracing::info!(
                partitions = partition_count,
                scanned_bytes,
                elapsed_ms,
                "opened partitions"
            );
        } else {
            let cuts = self
                .cuts_shown
                .lock()
                .expect("no thread panics while holding the lock");
            tracing::warn!(
                partitions = partition_count,
                scanned_bytes,
                elapsed_ms,
                cut_logs = of(&self.cut_logs),
                cut_bytes = of(&self.cut_bytes),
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
        // Through the log queue: a paused terminal must not stall recovery.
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
            self.found.tell(open_count, started.elapsed());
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
