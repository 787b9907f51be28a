//! The broker's stderr: log lines, the progress bar of log recovery, panic messages and the final error.
//!
//! Every thread only appends to a bounded queue, and one thread writes the queue out. A full disk, a closed pipe or a reader that has
//! stopped reading therefore costs log lines, which are counted, and never ends or stalls a shard.

mod fields;
mod levels;
mod output;
mod queue;
mod rate_limit;
mod targets;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write};
use std::panic::{self, PanicHookInfo};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use signal_hook::consts::signal::SIGXFSZ;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use super::escape::printable_json;
use corelog_base::config::LogFormat;
use corelog_base::metrics::LOG_LINES_DROPPED;
use fields::EscapedFields;
use output::Output;
use queue::LineQueue;
use rate_limit::RateLimit;

/// The most bytes that may be queued for stderr. Further lines are dropped and counted.
const QUEUE_BYTES_MAX: usize = 1024 * 1024;

/// How long an exit or a panic waits for the queue to be written. Lines still queued then are lost.
const FLUSH_WAIT_MAX: Duration = Duration::from_secs(1);

static QUEUE: LineQueue = LineQueue::new(QUEUE_BYTES_MAX);

/// Set once the writer thread runs.
static RATE_LIMIT: OnceLock<RateLimit> = OnceLock::new();

/// Starts the thread that writes to stderr. From here on no other thread of the process may write there directly.
pub(super) fn start_writer() -> io::Result<()> {
    // Catch SIGXFSZ, so that a write to a file that has reached `ulimit -f` returns an error. By default the signal kills the process.
    signal_hook::flag::register(SIGXFSZ, Arc::default())?;
    let rate_limit = RateLimit::default();
    let of_writer = rate_limit.clone();
    thread::Builder::new()
        .name("log-writer".to_owned())
        .spawn(move || write_lines(&of_writer))?;
    RATE_LIMIT.get_or_init(|| rate_limit);
    panic::set_hook(Box::new(report_panic));
    Ok(())
}

/// Sends log events to the writer from here on. `RUST_LOG` chooses what is logged; without it, `info` and above. If it asks for
/// `debug` or `trace` anywhere, repeated warnings are not rate-limited.
pub(super) fn start(format: LogFormat) {
    let filter = levels::initial_filter();
    let is_debugging = filter.max_level_hint() >= Some(LevelFilter::DEBUG);
    let rate_limit = RATE_LIMIT.get().filter(|_| !is_debugging).cloned();
    let logs = tracing_subscriber::fmt()
        .with_env_filter(filter)
        // The subscriber would report its own errors with `eprintln!`, which can block or panic.
        .log_internal_errors(false)
        .with_writer(move || QueueWriter(format));
    match format {
        LogFormat::Human => {
            let logs = logs
                .with_target(false)
                .fmt_fields(EscapedFields)
                .with_ansi(io::stderr().is_terminal())
                .with_filter_reloading();
            levels::expose(logs.reload_handle());
            logs.finish().with(rate_limit).init();
        }
        LogFormat::Json => {
            let logs = logs.json().flatten_event(true).with_filter_reloading();
            levels::expose(logs.reload_handle());
            logs.finish().with(rate_limit).init();
        }
    }
}

/// Queues text for stderr as it is. Never waits; drops the text if the queue is full.
pub(super) fn print(text: &[u8]) {
    if !QUEUE.try_push(text) {
        LOG_LINES_DROPPED.increment();
    }
}

/// Flushes stderr and prints `error`, if any. Call this before the process exits. In a broker it waits at most `FLUSH_WAIT_MAX`.
pub(super) fn finish(error: Option<&str>) {
    let line = error.map(|error| format!("corelog: {error}\n"));
    let Some(rate_limit) = RATE_LIMIT.get() else {
        // A failure to write to stderr cannot be reported anywhere.
        let _ = io::stderr().write_all(line.unwrap_or_default().as_bytes());
        return;
    };
    rate_limit.report_suppressed();
    if let Some(line) = line {
        QUEUE.push_beyond_limit(line.as_bytes());
    }
    QUEUE.flush(FLUSH_WAIT_MAX);
}

/// Logs the counts of suppressed lines now, so that the caller's next line can be the last one.
pub(super) fn report_suppressed() {
    if let Some(rate_limit) = RATE_LIMIT.get() {
        rate_limit.report_suppressed();
    }
}

/// The panic hook. It replaces the standard hook, which would block on a stalled stderr and so keep a broker with a dead shard alive.
fn report_panic(panic: &PanicHookInfo<'_>) {
    let thread = thread::current();
    let name = thread.name().unwrap_or("unnamed");
    QUEUE.push_beyond_limit(format!("thread '{name}' {panic}\n").as_bytes());
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        QUEUE.push_beyond_limit(format!("stack backtrace:\n{backtrace}").as_bytes());
    }
    QUEUE.flush(FLUSH_WAIT_MAX);
}

/// The writer thread. It runs until the process exits.
fn write_lines(rate_limit: &RateLimit) {
    let mut output = Output::new(io::stderr());
    let mut reported_drops = 0;
    let mut period_end = Instant::now() + rate_limit::PERIOD;
    loop {
        let wait = period_end.saturating_duration_since(Instant::now());
        QUEUE.write_next(wait, |line, is_last| {
            if output.write_line(line).is_err() {
                return LOG_LINES_DROPPED.increment();
            }
            // Report drops only once the output works and the queue has room. Otherwise the report would be dropped too.
            let drops = LOG_LINES_DROPPED.get();
            if is_last && drops > reported_drops {
                tracing::warn!(
                    dropped = drops - reported_drops,
                    "dropped log lines: stderr was too slow or not writable"
                );
                reported_drops = drops;
            }
        });
        if Instant::now() >= period_end {
            rate_limit.end_period();
            period_end = Instant::now() + rate_limit::PERIOD;
        }
    }
}

/// Queues each write as one log line. This relies on the formatter writing each event in a single call.
struct QueueWriter(LogFormat);

impl Write for QueueWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self.0 {
            LogFormat::Human => print(line),
            LogFormat::Json => {
                let line = printable_json(&String::from_utf8_lossy(line));
                print(targets::with_public_target(&line).as_bytes())
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::env;
    use std::io::{BufRead, BufReader};
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Child, Command, Stdio};

    use tracing_subscriber::EnvFilter;

    use super::*;
    use corelog_io::executor::{self, Core};

    /// Set in the processes that the tests below start: how many lines to log before the panic.
    const CHILD: &str = "CORELOG_TEST_LINES_BEFORE_PANIC";

    /// Not a real test: in this child process, a shard logs, prints the number of dropped lines, and panics when stdin is closed.
    #[test]
    fn a_shard_that_logs_and_panics() {
        let Ok(count) = env::var(CHILD) else {
            return;
        };
        start_writer().unwrap();
        start(LogFormat::Human);
        let shard = executor::spawn("shard-0", Core::Unpinned, move || async move {
            for number in 0..count.parse::<u32>().unwrap() {
                tracing::info!("line {number:01000}");
            }
            println!("\ndropped {}", LOG_LINES_DROPPED.get());
            assert_eq!(io::stdin().lines().count(), 1, "the shard fails");
        });
        shard.unwrap().join();
    }

    /// Returns once the child has logged all its lines, with the number that it dropped. Nothing has read its stderr.
    fn start_child(line_count: usize) -> (Child, usize) {
        let mut child = Command::new(env::current_exe().unwrap())
            .args(["--nocapture", "a_shard_that_logs_and_panics"])
            .env(CHILD, line_count.to_string())
            // Silence the shard watchdog. On a busy machine it would report the blocked shard, and that extra line would change the line counts.
            .env(EnvFilter::DEFAULT_ENV, "info,corelog::io=off")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let dropped = BufReader::new(child.stdout.as_mut().unwrap())
            .lines()
            .find_map(|line| line.unwrap().strip_prefix("dropped ")?.parse().ok());
        (child, dropped.unwrap())
    }

    #[test]
    fn a_stalled_reader_stalls_neither_a_shard_nor_the_abort_after_a_panic() {
        let (mut child, dropped) = start_child(3_000);
        assert!(dropped > 0);
        assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGABRT));
    }

    #[test]
    fn every_line_is_written_or_reported_as_dropped_and_a_panic_is_printed() {
        let (mut child, dropped) = start_child(3_000);
        let mut lines = BufReader::new(child.stderr.take().unwrap())
            .lines()
            .map(Result::unwrap);
        let report = format!("not writable dropped={dropped}");
        let before_report = lines.by_ref().take_while(|line| !line.ends_with(&report));
        let written = before_report.filter(|line| line.contains("INFO line "));
        assert_eq!(written.count() + dropped, 3_000);
        assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGABRT));
        let rest = lines.collect::<Vec<_>>().join("\n");
        assert!(rest.contains("thread 'shard-0' panicked at"), "{rest}");
        assert!(rest.contains("the shard fails"), "{rest}");
    }
}
