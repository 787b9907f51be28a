//! Limits how often one `warn!` or `error!` statement logs.
//!
//! Each statement may log a burst of lines. Further lines are suppressed, and once per `PERIOD` one line gives their count and the text
//! of the last. A period without suppressed lines gives the statement one line of its burst back.

use std::collections::HashMap;
use std::fmt::{self, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::callsite::Identifier;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use corelog_base::metrics::LOG_LINES_SUPPRESSED;

pub(super) const PERIOD: Duration = Duration::from_secs(10);

const WARNING_BURST: u32 = 10;

/// Errors get a larger burst than warnings, because they name the partitions and files that an operator must repair.
const ERROR_BURST: u32 = 50;

/// The `name:` of a statement whose lines are the only record of a loss. It must limit its own rate.
const NEVER_SUPPRESSED: &str = "never_suppressed";

/// The `tracing` layer that suppresses repeated lines. Clones share their state, which has at most one entry per logging statement in the program.
#[derive(Clone, Default)]
pub(super) struct RateLimit(Arc<Mutex<HashMap<Identifier, Statement>>>);

#[derive(Default)]
struct Statement {
    burst_used: u32,
    suppressed: Option<Suppressed>,
}

struct Suppressed {
    level: Level,
    count: u64,
    last: String,
}

impl RateLimit {
    /// Logs the suppressed counts. A statement with no suppressed line regains one line of its burst. Call this once per `PERIOD`.
    pub(super) fn end_period(&self) {
        self.lock().retain(|_, statement| {
            if statement.suppressed.is_none() {
                statement.burst_used -= 1;
            }
            statement.burst_used > 0
        });
        self.report_suppressed();
    }

    pub(super) fn report_suppressed(&self) {
        const MESSAGE: &str = "repeated log lines were suppressed";
        let all: Vec<Suppressed> = self
            .lock()
            .values_mut()
            .filter_map(|statement| statement.suppressed.take())
            .collect();
        for Suppressed { level, count, last } in all {
            if level == Level::ERROR {
                tracing::error!(suppressed = count, last, "{MESSAGE}");
            } else {
                tracing::warn!(suppressed = count, last, "{MESSAGE}");
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Identifier, Statement>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S: Subscriber> Layer<S> for RateLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        let level = *metadata.level();
        let burst = match level {
            _ if metadata.target() == module_path!() => return true,
            _ if metadata.name() == NEVER_SUPPRESSED => return true,
            Level::ERROR => ERROR_BURST,
            Level::WARN => WARNING_BURST,
            _ => return true,
        };
        // Format before taking the lock, because formatting runs the caller's code.
        let last = text_of(event);
        let mut statements = self.lock();
        let statement = statements.entry(metadata.callsite()).or_default();
        if statement.burst_used < burst {
            statement.burst_used += 1;
            return true;
        }
        let count = statement.suppressed.take().map_or(0, |so_far| so_far.count) + 1;
        statement.suppressed = Some(Suppressed { level, count, last });
        LOG_LINES_SUPPRESSED.increment();
        false
    }
}

fn text_of(event: &Event<'_>) -> String {
    let mut text = String::new();
    event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
        let space = if text.is_empty() { "" } else { " " };
        // Ignore formatting errors: the text then just lacks that field's value.
        let _ = match field.name() {
            "message" => write!(text, "{space}{value:?}"),
            name => write!(text, "{space}{name}={value:?}"),
        };
    });
    text
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<String>>>);

    impl<S: Subscriber> Layer<S> for Lines {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            let line = format!("{} {}", event.metadata().level(), text_of(event));
            self.0.lock().unwrap().push(line);
        }
    }

    fn logged_by(run: impl FnOnce(&RateLimit)) -> Vec<String> {
        let (lines, limit) = (Lines::default(), RateLimit::default());
        let subscriber = tracing_subscriber::registry().with(lines.clone());
        tracing::subscriber::with_default(subscriber.with(limit.clone()), || run(&limit));
        lines.0.lock().unwrap().clone()
    }

    fn warn_about(partitions: u32) {
        for partition in 0..partitions {
            tracing::warn!(partition, "no leader");
        }
    }

    #[test]
    fn a_flood_of_warnings_is_a_burst_and_one_summary_per_period() {
        let lines = logged_by(|limit| {
            for _ in 0..2 {
                warn_about(1_000);
                limit.end_period();
            }
            limit.end_period();
        });
        assert_eq!(lines[9], "WARN no leader partition=9");
        let summary = |count| {
            format!(
                "WARN repeated log lines were suppressed suppressed={count} last=\"no leader partition=999\""
            )
        };
        assert_eq!(lines[10..], [summary(990), summary(1_000)]);
    }

    #[test]
    fn every_line_of_an_exempt_statement_is_logged() {
        let lines = logged_by(|_| {
            for offset in 0..1_000 {
                tracing::error!(name: "never_suppressed", offset, "dropped");
            }
        });
        assert_eq!(lines.len(), 1_000);
    }

    #[test]
    fn quiet_periods_give_the_burst_back() {
        for (quiet_periods, logged_again) in [(0, 0), (3, 3), (100, 10)] {
            let lines = logged_by(|limit| {
                warn_about(10);
                (0..quiet_periods).for_each(|_| limit.end_period());
                warn_about(20);
            });
            assert_eq!(lines.len(), 10 + logged_again, "{quiet_periods}");
        }
    }

    #[test]
    fn a_flood_hides_neither_other_statements_nor_info_lines() {
        let lines = logged_by(|limit| {
            warn_about(100);
            tracing::warn!("another warning");
            for _ in 0..100 {
                tracing::info!("progress");
                tracing::error!("damage");
            }
            limit.report_suppressed();
        });
        let count = |start: &str| lines.iter().filter(|line| line.starts_with(start)).count();
        assert_eq!(count("WARN another warning"), 1);
        assert_eq!(count("INFO progress"), 100);
        assert_eq!(count("ERROR damage"), 50);
        let summary = "ERROR repeated log lines were suppressed suppressed=50";
        assert_eq!(count(summary), 1);
    }
}
