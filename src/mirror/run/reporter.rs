//! Writes what a running mirror knows to the state topic.

use std::thread;
use std::time::Duration;

use corelog_client::time::now;

use super::Shared;
use super::board::Board;
use crate::state::{self, Entry, Key, RunReport};
use crate::status::{Evidence, Status};
use crate::wire::{Failure, Link};
use crate::{lock, source};

/// The pause between two reports grows with their size.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(400);

/// A report expires after two pauses and this time, which allows for a leader election.
const GRACE: Duration = Duration::from_secs(13);

/// The most warnings, and the most topics without a mirror, in one report.
const WARNINGS_MAX: usize = 100;
const UNMIRRORED_MAX: usize = 1_000;

pub(super) fn run(shared: &Shared, mut target: Link) {
    loop {
        let is_last = shared.is_stopped();
        let board = shared.board().unwrap_or_default();
        let pause = PAUSE + PAUSE_PER_PARTITION * board.partition_count() as u32;
        let lifetime = if is_last {
            Duration::ZERO
        } else {
            pause * 2 + GRACE
        };
        let written = write(shared, &board, &mut target, lifetime);
        *lock(&shared.report_warning) = written
            .err()
            .map(|failure| format!("cannot store the status: {failure}"));
        if is_last {
            return;
        }
        thread::park_timeout(pause);
    }
}

fn write(
    shared: &Shared,
    board: &Board,
    target: &mut Link,
    lifetime: Duration,
) -> Result<(), Failure> {
    if target.layout_of(&[])?.cluster_id != shared.target_cluster {
        return Err(Failure::lasting(
            "the target's address leads to another cluster",
        ));
    }
    let run = run_report(shared, board, lifetime);
    let topics = board.topics.iter();
    let topics = topics.map(|(name, entry)| {
        Entry::new(
            &Key::Report(entry.topic.id),
            &entry.report(name, run.reported_ms, run.expires_ms),
        )
    });
    let own = Entry::new(&Key::Run(&run.source_cluster, &run.topics), &run);
    state::write(target, &Vec::from_iter(topics.chain([own])))
}

fn run_report(shared: &Shared, board: &Board, lifetime: Duration) -> RunReport {
    let (options, reported_ms) = (&shared.options, now().0);
    let mut source_addresses = board.source_addresses.clone();
    if source_addresses.is_empty() {
        source_addresses.clone_from(&options.source.addresses);
    }
    let unmirrored = board.unmirrored.iter().take(UNMIRRORED_MAX);
    RunReport {
        skips_acls: options.skips_acls,
        source_cluster: shared.source_cluster.clone(),
        source_addresses,
        is_secured: source::is_secured(&options.source),
        topics: options.topics.as_str().to_owned(),
        groups: options.groups.as_str().to_owned(),
        reported_ms,
        expires_ms: reported_ms + lifetime.as_millis() as i64,
        unmirrored: unmirrored
            .map(|(name, problem)| (name.clone(), problem.clone()))
            .collect(),
        warnings: lock(&shared.group_warnings)
            .iter()
            .chain(&board.warnings)
            .take(WARNINGS_MAX)
            .cloned()
            .collect(),
    }
}

pub(super) fn status(shared: &Shared) -> Option<Status> {
    let board = shared.board()?;
    let run = run_report(shared, &board, GRACE);
    let mut status = Status::default();
    for (name, entry) in &board.topics {
        status.add_topic(
            &entry.topic,
            &entry.report(name, run.reported_ms, run.expires_ms),
            &Evidence::default(),
        );
    }
    status.add_run(run, &shared.options.topics);
    status.warnings.extend(lock(&shared.report_warning).clone());
    Some(status)
}
