//! The requests that cursors need besides fetches and copies. They run while no other request is
//! in flight.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Instant;

use corelog_base::model::Offset;
use corelog_client::time::now;

use super::cursor::Cursor;
use super::outbox::CursorRun;
use crate::state::{self, Entry, Key, Problem};
use crate::wire::partitions::{self, Mark, Offsets, Results};
use crate::wire::{Failure, Link, Route};

/// The most suspected gaps that one pass checks. Under a backlog most suspicions are wrong.
const GAP_CHECKS_MAX: usize = 4;

fn source_route(cursor: &Cursor) -> Route {
    (
        cursor.task().name.clone(),
        cursor.task().source.address.clone(),
    )
}

fn target_route(cursor: &Cursor) -> Route {
    (
        cursor.task().name.clone(),
        cursor.task().target.address.clone(),
    )
}

fn probe(target: &mut Link, cursors: &[&mut Cursor]) -> Results<Range<Offset>> {
    let routes: Vec<_> = cursors.iter().map(|cursor| target_route(cursor)).collect();
    let tasks = cursors.iter().map(|cursor| cursor.task());
    let configs: BTreeMap<_, _> = tasks
        .map(|task| (task.name.topic.as_str(), &task.topic.config))
        .collect();
    partitions::probe(target, &routes, |topic| configs[topic].clone())
}

/// Finds the target's log end and last batch for the cursors that lack a position.
pub(super) fn place(target: &mut Link, cursors: &mut [Cursor]) {
    let now = Instant::now();
    let due: Vec<_> = cursors
        .iter_mut()
        .filter(|cursor| cursor.needs_placing(now))
        .collect();
    let mut routes: Vec<_> = due.iter().map(|cursor| target_route(cursor)).collect();
    let logs = probe(target, &due);
    let last_offsets: Offsets = logs
        .iter()
        .filter_map(|(name, log)| {
            Some((
                name.clone(),
                log.as_ref()
                    .ok()
                    .filter(|log| !log.is_empty())?
                    .end
                    .plus(-1),
            ))
        })
        .collect();
    routes.retain(|(name, _)| last_offsets.contains_key(name));
    let mut batches = partitions::batches_at(target, &routes, &last_offsets);
    for cursor in due {
        let name = &cursor.task().name;
        match (logs[name].clone(), batches.remove(name).unwrap_or(Ok(None))) {
            // A slow remote store must not spare the source its comparison.
            (Ok(log), Ok(None)) if !log.is_empty() => cursor.fail(Problem::at_target(
                &Failure::retriable("the last batch is not readable yet"),
            )),
            (Ok(log), Ok(last)) => {
                let last = last.filter(|header| header.next_offset() == log.end);
                cursor.place(log, last);
            }
            (Err(failure), _) | (_, Err(failure)) => cursor.fail(Problem::at_target(&failure)),
        }
    }
}

/// Finds the source's log start and end for the cursors whose fetch was out of range.
pub(super) fn resolve_ranges(source: &mut Link, target: &mut Link, cursors: &mut [Cursor]) {
    let mut due: Vec<_> = cursors
        .iter_mut()
        .filter(|cursor| cursor.is_out_of_range())
        .collect();
    let routes: Vec<_> = due.iter().map(|cursor| source_route(cursor)).collect();
    let starts = partitions::offsets(source, &routes, Mark::LogStart);
    let ends = partitions::offsets(source, &routes, Mark::HighWatermark);
    let overtaken = due.iter().filter(|cursor| {
        starts[&cursor.task().name]
            .as_ref()
            .is_ok_and(|start| cursor.is_overtaken_by(*start))
    });
    let mut aborts = partitions::abort_markers(
        target,
        &Vec::from_iter(overtaken.map(|cursor| target_route(cursor))),
    );
    for (cursor, (name, _)) in due.iter_mut().zip(&routes) {
        match (
            &starts[name],
            &ends[name],
            aborts.remove(name).unwrap_or(Ok(Vec::new())),
        ) {
            (Ok(start), Ok(end), Ok(aborts)) => cursor.resolve_range(*start..*end, aborts),
            (Err(failure), ..) | (_, Err(failure), _) => cursor.fail(Problem::at_source(failure)),
            (.., Err(failure)) => cursor.fail(Problem::at_target(&failure)),
        }
    }
    record_losses(target, due);
}

/// A range is skipped only once its loss is stored, because a filler leaves no evidence of it.
fn record_losses(target: &mut Link, cursors: Vec<&mut Cursor>) {
    let losses = cursors.into_iter().filter_map(|cursor| {
        let key = Key::Lost(cursor.task().topic.target_id, cursor.task().name.partition);
        Some((Entry::new(&key, &cursor.pending_loss()?), cursor))
    });
    let (entries, cursors): (Vec<_>, Vec<_>) = losses.unzip();
    if let Err(failure) = state::write(target, &entries) {
        for cursor in cursors {
            cursor.fail(Problem::at_target(&failure));
        }
    }
}

/// Returns fillers for gaps at the end of the source. An empty part of a shared response proves
/// nothing, but a broker always returns the first batch of a fetch for one partition.
pub(super) fn close_gaps(source: &mut Link, cursors: &mut [Cursor]) -> Vec<CursorRun> {
    let (time, mut runs, mut wrong_count) = (Instant::now(), Vec::new(), 0);
    for (index, cursor) in cursors.iter_mut().enumerate() {
        let Some(offset) = cursor.suspected_gap(time) else {
            continue;
        };
        let route = source_route(cursor);
        let wanted = Offsets::from([(route.0.clone(), offset)]);
        if let Some((_, Ok(None))) = partitions::batches_at(source, &[route], &wanted).pop_first() {
            runs.extend(cursor.close_gap(now()).map(|run| (index, run)));
        } else {
            cursor.dismiss_gap();
            wrong_count += 1;
        }
        if wrong_count == GAP_CHECKS_MAX {
            break;
        }
    }
    runs
}

/// Deletes what the source has deleted. A refusal stops no copy, and is returned as a warning.
pub(super) fn follow_log_starts(
    source: &mut Link,
    target: &mut Link,
    cursors: &mut [Cursor],
) -> Option<String> {
    let mut behind: Vec<_> = cursors
        .iter_mut()
        .filter(|cursor| cursor.wanted_start().is_some())
        .collect();
    if behind.is_empty() {
        return None;
    }
    // Before Kafka 3.1 a fetch names no topic id, so only a later look shows whose log start it had.
    let mut names = Vec::from_iter(behind.iter().map(|cursor| &*cursor.task().name.topic));
    names.dedup();
    let layout = source.layout_of(&names).ok()?;
    behind.retain(|cursor| {
        let task = cursor.task();
        let found = layout.topics.get(&task.name.topic);
        found.is_some_and(|topic| topic.id == task.topic.source_id)
    });
    // The fence does not stop DeleteRecords, and the planner may not have seen a promotion yet.
    let logs = probe(target, &behind);
    let due: Vec<_> = behind
        .into_iter()
        .filter(|cursor| logs[&cursor.task().name].is_ok())
        .filter_map(|cursor| Some((cursor.wanted_start()?, cursor)))
        .collect();
    let routes: Vec<_> = due.iter().map(|(_, cursor)| target_route(cursor)).collect();
    let starts = due
        .iter()
        .map(|(start, cursor)| (cursor.task().name.clone(), *start))
        .collect();
    let results = partitions::delete_records(target, &routes, &starts);
    let mut warning = None;
    for ((start, cursor), (name, _)) in due.into_iter().zip(&routes) {
        match &results[name] {
            Ok(_) => cursor.set_start(start),
            Err(failure) if failure.is_retriable => {}
            Err(failure) => {
                warning = Some(format!(
                    "{name}: cannot follow the source's log start: {failure}"
                ))
            }
        }
    }
    warning
}
