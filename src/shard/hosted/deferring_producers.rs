//! Chooses the producers whose transactional batches a replica syncs only at the commit.
//!
//! If every replica crashes, such a producer's commit may be refused, so it must be able to repeat
//! its transaction. A two-phase committer such as Flink cannot. It starts a new producer session
//! for each transaction, so only a producer that continues after its own marker is chosen.

use std::collections::BTreeSet;
use std::mem;
use std::time::Duration;

use corelog_base::model::ProducerId;
use corelog_base::record::RecordBatchHeader;
use corelog_io::clock::Monotonic;
use corelog_storage::transactions::transaction_state::TransactionState;

/// The most producers in each set of one replica. The batches of further producers are synced.
const DEFERRING_PRODUCERS_MAX: usize = 256;

/// A replica syncs each batch again once no second has reached the rate for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct DeferringProducers {
    /// The end of the current second, and its transactional bytes.
    second: (Monotonic, u64),
    busy_until: Monotonic,
    /// Producers whose newest transaction is not the first of their session.
    continuing: BTreeSet<ProducerId>,
    /// Producers that have sent a batch since the last review, and should have a mark.
    active: BTreeSet<ProducerId>,
    /// Producers whose marks are on disk, and stay there until their batches are synced.
    deferring: BTreeSet<ProducerId>,
}

impl DeferringProducers {
    /// Counts a transactional batch that is about to be appended. Returns whether its sync may wait.
    pub fn count(
        &mut self,
        header: &RecordBatchHeader,
        state: &TransactionState,
        bytes_per_s_min: u64,
        now: Monotonic,
    ) -> bool {
        if now >= self.second.0 {
            self.second = (now + Duration::from_secs(1), 0);
        }
        self.second.1 += header.size_bytes() as u64;
        if self.second.1 >= bytes_per_s_min {
            self.busy_until = now + QUIET_PERIOD;
        }
        let id = header.producer_id;
        let (continues, is_deferring) = (
            self.continues_session(header, state),
            self.deferring.contains(&id),
        );
        if (continues || is_deferring)
            && now < self.busy_until
            && self.active.len() < DEFERRING_PRODUCERS_MAX
        {
            self.active.insert(id);
        }
        is_deferring
    }

    /// In both protocols, a session's next transaction has the epoch of the previous marker, and
    /// InitProducerId raises that epoch.
    fn continues_session(&mut self, header: &RecordBatchHeader, state: &TransactionState) -> bool {
        let id = header.producer_id;
        if !state.is_open(id) {
            self.continuing.remove(&id);
            if self.continuing.len() >= DEFERRING_PRODUCERS_MAX {
                self.continuing.retain(|other| state.is_open(*other));
            }
            if state
                .producer(id)
                .is_some_and(|row| row.epoch == header.producer_epoch)
                && self.continuing.len() < DEFERRING_PRODUCERS_MAX
            {
                self.continuing.insert(id);
            }
        }
        self.continuing.contains(&id)
    }

    pub fn has_active(&self) -> bool {
        !self.active.is_empty()
    }

    /// Returns the producers that need a mark from now on. The others stop deferring at once.
    pub fn review(&mut self) -> BTreeSet<ProducerId> {
        let active = mem::take(&mut self.active);
        self.deferring.retain(|id| active.contains(id));
        active
    }

    /// Call this once the marks of `producers` are synced.
    pub fn on_marked(&mut self, producers: BTreeSet<ProducerId>) {
        self.deferring = producers;
    }
}
