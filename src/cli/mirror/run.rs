//! `corelog mirror run`: starts the mirror, and prints its progress and problems.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::status::{count_in, summary, total_lag};
use super::{RunArguments, metrics};
use crate::cli::exit::{CliError, Outcome};
use crate::cli::migrate::survey::hidden_topics;
use crate::cli::{print, print_notice, signals};
use corelog_client::cluster::Topics;
use corelog_client::error::ClientError;
use corelog_client::time::now;
use corelog_mirror::run::{Mirror, Options};
use corelog_mirror::status::{State, Status};
use corelog_mirror::{Endpoint, Pattern};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// A progress line that says nothing new is repeated only this often.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// The most new problems that one poll prints.
const NOTICES_MAX: usize = 20;

/// A progress line, as `--json` prints it.
#[derive(Serialize)]
struct Progress {
    timestamp_ms: i64,
    partitions: BTreeMap<&'static str, usize>,
    lag: Option<i64>,
    copied_bytes: u64,
    bytes_per_second: f64,
}

pub(super) fn run(arguments: &RunArguments) -> Result<Outcome, CliError> {
    let common = &arguments.common;
    let (source, topics) = (common.source()?, common.topics());
    if source.addresses.is_empty() {
        return Err(CliError::Usage(
            "pass --source, or --source-config with bootstrap.servers".to_owned(),
        ));
    }
    let target = common.cluster.endpoint()?;
    let has_logins = source.security.has_credentials() || target.security.has_credentials();
    let serve = |address| metrics::serve(address, has_logins);
    let page = arguments.metrics.as_ref().map(serve).transpose()?;
    let mirror = Mirror::start(Options {
        source: source.clone(),
        target,
        topics: topics.clone(),
        groups: arguments.groups.clone().unwrap_or_default(),
        bytes_per_s: arguments.rate,
        skips_acls: arguments.skip_acls,
        replication_factor: arguments.replication_factor,
    })?;
    // Until here a signal ends the process at once, since there is nothing to report yet.
    let (stop, stopped) = sync_channel::<()>(0);
    signals::on_first_signal(|_| drop(stop)).map_err(CliError::Signals)?;
    print_notice(&format!("mirroring from {}", source.addresses.join(",")));
    let warn = move || {
        if let Some(warning) = hidden_warning(&source, &topics) {
            print_notice(&format!("warning: {warning}"));
        }
    };
    thread::Builder::new()
        .spawn(warn)
        .map_err(CliError::Thread)?;
    let mut printer = Printer {
        as_json: common.json,
        shown_at: Instant::now(),
        shown_bytes: 0,
        shown_line: String::new(),
        problems: BTreeSet::new(),
    };
    while stopped.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let Some(status) = mirror.status()? else {
            continue;
        };
        if let Some(page) = &page {
            page.set(metrics::render(&status, mirror.copied_bytes()));
        }
        printer.print_problems(&status);
        printer.print_progress(&status, mirror.copied_bytes())?;
    }
    Ok(Outcome::Done)
}

/// Brokers silently leave out the topics and groups that a user may not describe.
pub(super) fn hidden_warning(source: &Endpoint, pattern: &Pattern) -> Option<String> {
    let find = || -> Result<_, ClientError> {
        let mut cluster = source.client()?;
        let metadata = cluster.metadata(Topics::All)?;
        hidden_topics(&mut cluster, &metadata)
    };
    match find() {
        Ok(mut hidden) => {
            hidden.retain(|name| pattern.matches(name) && !name.starts_with("__"));
            (!hidden.is_empty()).then(|| {
                format!(
                    "not mirrored, because the source's user may not describe them: {}",
                    hidden.join(", ")
                )
            })
        }
        Err(error) => error.code().map(|_| {
            "the source's user lacks Describe on the cluster, so topics and groups that it may \
             not describe are left out unnoticed"
                .to_owned()
        }),
    }
}

struct Printer {
    as_json: bool,
    shown_at: Instant,
    shown_bytes: u64,
    shown_line: String,
    problems: BTreeSet<String>,
}

impl Printer {
    /// Prints each problem when it appears, and once for all partitions that share it.
    fn print_problems(&mut self, status: &Status) {
        let mut subjects: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for row in status
            .partitions
            .iter()
            .filter(|row| row.problem.is_some() || row.lost_range.is_some())
        {
            subjects
                .entry(format!("{}: {}", row.state.name(), row.explanation()))
                .or_default()
                .push(format!("{}-{}", row.topic, row.partition));
        }
        for row in &status.unmirrored_topics {
            subjects
                .entry(format!("not mirrored: {}", row.problem.message))
                .or_default()
                .push(row.topic.clone());
        }
        let problems = subjects
            .into_iter()
            .map(|(problem, names)| match names.len() - 1 {
                0 => format!("{}: {problem}", names[0]),
                more => format!("{} and {more} more: {problem}", names[0]),
            });
        let problems: BTreeSet<_> = problems
            .chain(
                status
                    .warnings
                    .iter()
                    .map(|warning| format!("warning: {warning}")),
            )
            .collect();
        let mut new = problems.difference(&self.problems);
        new.by_ref()
            .take(NOTICES_MAX)
            .for_each(|problem| print_notice(problem));
        if new.next().is_some() {
            print_notice("`corelog mirror status` shows more problems");
        }
        self.problems = problems;
    }

    fn print_progress(&mut self, status: &Status, copied_bytes: u64) -> Result<(), CliError> {
        let elapsed = self.shown_at.elapsed();
        let bytes_per_second = (copied_bytes - self.shown_bytes) as f64 / elapsed.as_secs_f64();
        let line = format!(
            "{}, copied {:.1} MB, {:.1} MB/s",
            summary(status),
            copied_bytes as f64 / 1e6,
            bytes_per_second / 1e6
        );
        let interval = if line == self.shown_line {
            IDLE_INTERVAL
        } else {
            PROGRESS_INTERVAL
        };
        if elapsed < interval && !self.shown_line.is_empty() {
            return Ok(());
        }
        if self.as_json {
            let partitions = State::ALL
                .map(|state| (state.name(), count_in(status, state)))
                .into();
            let progress = Progress {
                timestamp_ms: now().0,
                partitions,
                lag: total_lag(status),
                copied_bytes,
                bytes_per_second,
            };
            print(&serde_json::to_string(&progress).expect("progress has only string keys"))?;
        } else {
            print(&line)?;
        }
        (self.shown_at, self.shown_bytes, self.shown_line) = (Instant::now(), copied_bytes, line);
        Ok(())
    }
}
