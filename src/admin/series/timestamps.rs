//! Keeps the timestamps of the batches at which groups stand, so that a group that does not move
//! costs no fetch.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustc_hash::FxHashMap;
use tokio::time::Instant;

use super::leaders::Leaders;
use corelog_base::config::BrokerConfig;
use corelog_base::model::{Offset, TopicPartition};
use corelog_client::lag::{FetchAllowance, Oldest, oldest_unread};
use corelog_metadata::MetadataImage;

/// The lag in time at further positions is unknown.
const POSITIONS_MAX: usize = 100_000;

pub(super) type Position = (TopicPartition, Offset);

/// The positions of the latest collection. `None`: not fetched yet.
type Known = FxHashMap<Position, Option<Oldest>>;

pub(super) struct Timestamps {
    /// Not shared with the lookups of offsets, which a slow disk must not hold up.
    leaders: Leaders,
    known: Arc<Mutex<Known>>,
}

fn lock(known: &Mutex<Known>) -> MutexGuard<'_, Known> {
    known.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Timestamps {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        Self {
            leaders: Leaders::new(config),
            known: Arc::default(),
        }
    }

    pub(super) fn known(&self) -> MutexGuard<'_, Known> {
        lock(&self.known)
    }

    /// Forgets all other positions, and returns those to fetch. Positions that have not moved come
    /// first, so that busy groups cannot use up every allowance before a stuck one is measured.
    pub(super) fn keep_only(&self, positions: impl Iterator<Item = Position>) -> Vec<Position> {
        let mut known = self.known();
        let before = std::mem::take(&mut *known);
        let mut wanted = Vec::new();
        for position in positions.take(POSITIONS_MAX) {
            // Records may have been written after the markers since.
            let oldest = before.get(&position).copied().flatten();
            let oldest = oldest.filter(|oldest| *oldest != Oldest::OnlyMarkers);
            if known.insert(position, oldest).is_none() && oldest.is_none() {
                wanted.push(position);
            }
        }
        wanted.sort_by_key(|position| before.get(position) != Some(&None));
        wanted
    }

    /// Completes at the deadline at the latest. The fetches continue within their allowance.
    pub(super) async fn fetch(
        &mut self,
        image: &MetadataImage,
        wanted: Vec<Position>,
        deadline: Instant,
    ) {
        let (known, allowance) = (self.known.clone(), Arc::new(FetchAllowance::default()));
        let items = wanted.into_iter().map(|at| (at.0, at)).collect();
        let fetched = (self.leaders).ask(image, items, deadline, move |cluster, leader, items| {
            for (name, position) in items {
                let oldest = oldest_unread(cluster, leader, &(name, position.1), &allowance)?;
                if let Some(entry) = lock(&known).get_mut(&position) {
                    *entry = oldest;
                }
            }
            Ok(())
        });
        fetched.await;
    }
}
