//! Shows the progress of moves on stderr: a bar on a terminal, and a line every few seconds otherwise.

use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use indicatif::{DecimalBytes, HumanDuration};

use super::node_list;
use crate::cli::print_notice;
use corelog_base::model::NodeId;

const LINE_INTERVAL: Duration = Duration::from_secs(10);
const BAR_COLUMNS: usize = 16;

/// Moves the cursor to the start of the line and erases the line.
const ERASE_LINE: &str = "\r\x1b[2K";

#[derive(Debug, Default)]
pub(super) struct Progress {
    pub ended_count: usize,
    pub move_count: usize,
    pub copied_bytes: u64,
    pub copy_bytes: u64,
    /// The brokers that are down although a move needs them.
    pub awaited: Vec<NodeId>,
}

pub(super) struct ProgressBar {
    is_terminal: bool,
    /// The time and the copied bytes of the first update, from which the rate is measured.
    first: Option<(Instant, u64)>,
    reported_at: Instant,
}

impl ProgressBar {
    pub fn new() -> Self {
        Self {
            is_terminal: io::stderr().is_terminal(),
            first: None,
            reported_at: Instant::now(),
        }
    }

    pub fn update(&mut self, progress: &Progress) {
        let (since, first_bytes) = *self
            .first
            .get_or_insert((Instant::now(), progress.copied_bytes));
        let rate = progress.copied_bytes.saturating_sub(first_bytes) as f64
            / since.elapsed().as_secs_f64();
        if self.is_terminal {
            self.draw(&line(progress, rate));
        } else if self.reported_at.elapsed() >= LINE_INTERVAL {
            self.reported_at = Instant::now();
            print_notice(&line(progress, rate));
        }
    }

    fn draw(&self, line: &str) {
        // Ignore write errors: a broken stderr must not stop the moves.
        let _ = write!(io::stderr(), "{ERASE_LINE}{line}");
    }
}

impl Drop for ProgressBar {
    fn drop(&mut self) {
        if self.is_terminal {
            self.draw("");
        }
    }
}

fn line(progress: &Progress, bytes_per_second: f64) -> String {
    let share = match progress.copy_bytes {
        0 => progress.ended_count as f64 / progress.move_count.max(1) as f64,
        total => progress.copied_bytes as f64 / total as f64,
    };
    let filled = "#".repeat((BAR_COLUMNS as f64 * share.min(1.0)) as usize);
    let mut line = format!(
        "{filled:-<BAR_COLUMNS$} {}/{} moves, {} of {}",
        progress.ended_count,
        progress.move_count,
        DecimalBytes(progress.copied_bytes),
        DecimalBytes(progress.copy_bytes)
    );
    let left_bytes = progress.copy_bytes.saturating_sub(progress.copied_bytes);
    if !progress.awaited.is_empty() {
        let _ = write!(line, ", broker {} is down", node_list(&progress.awaited));
    } else if let Ok(left) = Duration::try_from_secs_f64(left_bytes as f64 / bytes_per_second) {
        let _ = write!(line, ", {:#} left", HumanDuration(left));
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_shows_the_time_left_or_the_broker_that_holds_the_moves_up() {
        let mut progress = Progress {
            ended_count: 1,
            move_count: 8,
            copied_bytes: 1_000_000,
            copy_bytes: 4_000_000,
            awaited: Vec::new(),
        };
        let start = "####------------ 1/8 moves, 1.00 MB of 4.00 MB";
        assert_eq!(line(&progress, 0.0), start);
        assert_eq!(line(&progress, 100_000.0), format!("{start}, 30s left"));
        progress.awaited.push(NodeId(4));
        assert_eq!(line(&progress, 1.0), format!("{start}, broker 4 is down"));
    }
}
