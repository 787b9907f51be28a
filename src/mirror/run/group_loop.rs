//! Copies the groups' offsets every few seconds.

use std::thread::sleep;
use std::time::{Duration, Instant};

use super::Shared;
use super::board::Board;
use crate::acls::Stage;
use crate::groups::{Destination, GroupCopy, Occasion};
use crate::inventory::MirrorTopics;
use crate::lock;
use crate::state::Store;
use crate::wire::{Failure, Link};

/// The pause after a pass is this many times as long as the pass, within the two limits.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);

pub(super) fn run(shared: &Shared, mut source: Link, mut target: Link) {
    let (mut store, mut has_failed) = (Store::default(), false);
    while !shared.is_stopped() {
        let began = Instant::now();
        if let Some(board) = shared.board() {
            let failures = pass(shared, &board, &mut source, &mut target, &mut store)
                .unwrap_or_else(|failure| vec![failure]);
            // One retriable failure is normal, for example while `__consumer_offsets` is created.
            let reported = failures
                .iter()
                .filter(|failure| has_failed || !failure.is_retriable);
            *lock(&shared.group_warnings) = reported
                .map(|failure| format!("cannot copy group offsets: {failure}"))
                .collect();
            has_failed = !failures.is_empty();
        }
        sleep((began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX));
    }
}

fn pass(
    shared: &Shared,
    board: &Board,
    source: &mut Link,
    target: &mut Link,
    store: &mut Store,
) -> Result<Vec<Failure>, Failure> {
    let copying = board.topics.iter().filter(|(_, entry)| entry.is_copying());
    let mut topics: MirrorTopics = copying
        .map(|(name, entry)| (name.clone(), entry.topic.clone()))
        .collect();
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    store.refresh(target)?;
    // Commits name their topic, and those of a recreated topic mean other records.
    let layout = source.layout()?;
    topics.retain(|name, topic| topic.original(name, &layout).is_ok());
    let acls = shared.acls(source, target, store);
    let copy = GroupCopy {
        acls: (&acls, Stage::Copying),
        occasion: Occasion::Mirroring,
        groups: &shared.options.groups,
        topics: &topics,
        store,
        locate: &|_, name, commit| Some(Destination::within(commit, board.copied_end(name)?)),
    };
    Ok(copy.run(source, target)?.failures)
}
